"""``aeorsync check-system``: runs the platform layer's contract checks, and prints a report."""

import shutil
import textwrap
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Final

import typer

from aeorsync import __version__
from aeorsync.cli.commands import Commands, argument
from aeorsync.cli.node_requests import JsonOption
from aeorsync.cli.output.text import print_json
from aeorsync.config.values import CommandError, Exit
from aeorsync.device.folder.disk.temp_names import PREFIX
from aeorsync.runtime import randomness
from aeorsync.system import checking, fallbacks, files
from aeorsync.system.checking import Outcome, Result

EPILOG: Final = """\
Examples:

aeorsync check-system Documents

aeorsync check-system --json Documents > report.json
"""

_WIDTH: Final = 79
_LABEL_WIDTH: Final = 17
_LABELS: Final = {
    Outcome.PASSED: "passed",
    Outcome.FAILED: "FAILED",
    Outcome.NOT_SUPPORTED: "not supported",
}

commands = Commands()


@commands.command("check-system", epilog=EPILOG)
def check_system(
    folder: Annotated[Path, argument("FOLDER", "A writable folder on the disk to test.")],
    *,
    as_json: JsonOption = False,
) -> None:
    """Test whether this system and a disk behave as aeorsync expects.

    The checks run in a temporary subfolder, which is then removed. They change no settings and
    contact no server. The report contains no paths or user names, so you can paste it into a
    public bug report.

    "not supported" means that aeorsync works without that feature. The exit code is 1 if a check
    failed.
    """
    results: list[Result] = []
    with _temporary_subfolder(folder) as scratch:
        facts = {"aeorsync": __version__, **checking.describe_system(scratch)}
        if not as_json:
            for name, value in facts.items():
                _print_row(name.replace("_", " "), value)
        for result in checking.run_checks(scratch):
            if not as_json:
                _print_result(result, results[-1] if results else None)
            results.append(result)
    if as_json:
        items = [_to_json(result) for result in results]
        print_json({**facts, "items": items, "fallbacks": fallbacks.recorded()})
    else:
        _print_summary(results)
    if any(result.outcome is Outcome.FAILED for result in results):
        raise typer.Exit(Exit.FAILED)


@contextmanager
def _temporary_subfolder(folder: Path) -> Iterator[Path]:
    """Create a subfolder that a running sync ignores, and remove it after the block."""
    scratch = folder.absolute() / f"{PREFIX}check-{randomness.token_hex(4)}"
    try:
        files.make_directory(scratch, mode=0o700)
    except (FileNotFoundError, NotADirectoryError) as error:
        raise CommandError(f"{folder}: no such local folder", Exit.NOT_FOUND) from error
    except OSError as error:
        raise CommandError(
            f"cannot write to {folder}: {error.strerror}; choose another folder on that disk"
        ) from error
    try:
        yield scratch
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
        if scratch.exists():
            typer.echo(f"Could not remove {scratch.name}; please delete it.", err=True)


def _print_result(result: Result, previous: Result | None) -> None:
    if previous is None or previous.check.part != result.check.part:
        typer.echo(f"\n{result.check.part.capitalize()}")
    _print_row(f"  {_LABELS[result.outcome]}", result.check.guarantee)
    if result.reason:
        _print_row("", f"({result.reason})")


def _print_summary(results: list[Result]) -> None:
    if recorded := fallbacks.recorded():
        typer.echo("\nNative calls that were replaced by a portable fallback")
        for call, reason in recorded.items():
            _print_row(f"  {call}", reason)
    counts = Counter(result.outcome for result in results)
    totals = (f"{counts[outcome]} {_LABELS[outcome].lower()}" for outcome in Outcome)
    typer.echo(f"\n{', '.join(totals)}.")
    if counts[Outcome.FAILED]:
        typer.echo("Syncing here may be unsafe. Please include this report in a bug report.")


def _print_row(label: str, text: str) -> None:
    first = f"{label} ".ljust(_LABEL_WIDTH)
    indent = " " * _LABEL_WIDTH
    typer.echo(textwrap.fill(text, _WIDTH, initial_indent=first, subsequent_indent=indent))


def _to_json(result: Result) -> dict[str, str]:
    check = result.check
    return {
        "part": check.part,
        "name": check.name,
        "guarantee": check.guarantee,
        "outcome": result.outcome,
        "reason": result.reason,
    }
