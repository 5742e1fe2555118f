"""The programs that benchmarks compare with, and the choice between the two Syncthings.

rclone and both major versions of Syncthing are installed from conda-forge into `.venv` when a
benchmark first needs them. All other programs must be on PATH.
"""

import re
import shutil
import statistics
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from pathlib import Path

from benchmarks.measuring import Figures
from benchmarks.recording import ROOT

SYNCTHINGS = ("syncthing1", "syncthing2")
_INSTALLERS = {
    "rclone": ("install-rclone",),
    "syncthing1": ("install-from-conda-forge", "syncthing1", "syncthing=1"),
    "syncthing2": ("install-from-conda-forge", "syncthing2", "syncthing=2"),
}


def executable(program: str) -> Path:
    """Return the path of a program from conda-forge. Both Syncthings are named ``syncthing``."""
    return ROOT / ".venv" / program / "bin" / program.rstrip("12")


def prepare(program: str, figures: Figures) -> bool:
    """Install a program if it comes from conda-forge, and return whether it can run.

    Adds a note with the installed version, or with the reason why the program is left out.
    """
    if program not in _INSTALLERS:
        is_installed = shutil.which(program) is not None
        if not is_installed:
            figures.note(f"{program} is left out: install it with your system's package manager")
        return is_installed
    script, *arguments = _INSTALLERS[program]
    command = [ROOT / "tests/support/programs" / script, *arguments]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        print(result.stderr, end="", file=sys.stderr)
        figures.note(f"{program} is left out: {result.stderr.splitlines()[-1]}")
        return False
    figures.note(f"Compared with {_name_and_version(program)}")
    return True


def prepare_syncthings(figures: Figures) -> list[str]:
    """Return the Syncthings that can run, or none if `--tools` excludes Syncthing."""
    if not figures.wanted.includes("syncthing"):
        return []
    return [program for program in SYNCTHINGS if prepare(program, figures)]


def faster_syncthing[T](
    row: str, results: Mapping[str, T], seconds: Callable[[T], Iterable[float]], figures: Figures
) -> T:
    """Return the result with the lower median of ``seconds``, and note which Syncthing had it.

    ``results`` has the result of each Syncthing that ran, and is not empty.
    """
    medians = {program: statistics.median(seconds(result)) for program, result in results.items()}
    ranking = sorted(medians, key=medians.__getitem__)
    times = [f"{_name_and_version(program)} ({medians[program]:.3f} s)" for program in ranking]
    verdict = " was faster than ".join(times) if len(times) > 1 else f"only {times[0]} ran"
    figures.note(f"{row}: {verdict}")
    return results[ranking[0]]


@cache
def _name_and_version(program: str) -> str:
    output = subprocess.check_output([executable(program), "--version"], text=True)
    name = "Syncthing" if program in SYNCTHINGS else program
    return f"{name} {re.findall(r'\d+\.\d+\.\d+', output)[0]}"
