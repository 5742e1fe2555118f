"""Tells the build which version it makes: 0.1.1516 is the 1516th commit since the beginning.

So each commit is newer than the one before, for ``pipx upgrade`` and people. The first two numbers
are those of ``aeorsync/__init__.py``, whose third one only stands where nobody can count: in a
folder that is no clone, or a shallow one. An sdist keeps the version that it was made with.

Run as a program, it records the version in ``aeorsync/version.txt``. A checkout reports that one,
and so does a build from a copy without ``.git``, as in the container.
"""

import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[3]
RECORDED = ROOT / "aeorsync/version.txt"


def version() -> str:
    """Return the version of this folder."""
    text = (ROOT / "aeorsync/__init__.py").read_text("utf-8")
    stated = re.findall(r'^__version__ = "(\d+\.\d+)(\.\d+)"$', text, re.MULTILINE)[0]
    if count := commits():
        return f"{stated[0]}.{count}"
    return _recorded() or "".join(stated)


def _recorded() -> str:
    return RECORDED.read_text("ascii").strip() if RECORDED.exists() else ""


def commits() -> str | None:
    """Return the number of commits up to this one; None if it is not known."""
    if not (ROOT / ".git").exists():  # else the folder may lie in somebody else's repository
        return None
    # As root one installs from the folder of another user, whom git would not trust.
    git = ["git", "-c", "safe.directory=*", "-C", str(ROOT)]
    try:
        if _output([*git, "rev-parse", "--is-shallow-repository"]) != "false":
            return None
        return _output([*git, "rev-list", "--count", "HEAD"])
    except (OSError, subprocess.CalledProcessError):
        return None


def _output(command: list[str]) -> str:
    done = subprocess.run(command, check=True, capture_output=True, text=True)
    return done.stdout.strip()


if __name__ == "__main__" and (current := version()) != _recorded():
    RECORDED.write_text(f"{current}\n", "ascii")
