"""Offers to take over the ignore files of other sync tools (`setup.other_ignore_files`)."""

import sys
from pathlib import Path

from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.printing import print_escaped_warning
from aeorsync.config.values import CommandError
from aeorsync.device.setup.other_ignore_files import OtherIgnoreFile, find_other_ignore_files
from aeorsync.errors import BadRequestError


def offer_ignore_rules(folder: Path, *, assume_yes: bool) -> None:
    """Ask about each ignore file in a folder that has not been taken over yet."""
    for file in find_other_ignore_files(folder):
        try:
            _offer(file, assume_yes=assume_yes)
        except (OSError, BadRequestError) as error:
            raise CommandError(
                f"the rules of {file.source} cannot be taken over: {error}. Nothing was uploaded. "
                "Correct or rename that file, then add the folder again"
            ) from error


def _offer(file: OtherIgnoreFile, *, assume_yes: bool) -> None:
    rules = file.translate()
    for source, line in file.untranslatable:
        print_escaped_warning(
            f"{source}: this line cannot be translated, and has no effect: {line}"
        )
    if not rules:
        return
    print_escaped_warning(f"{file.source} excludes files from another sync tool.")
    if any(rule.startswith("!") for rule in rules):
        print_escaped_warning(
            "Here, a line like !*.jpg also uploads the names of directories without such files. "
            "A line like !NAME includes nothing inside an excluded directory; use !/PATH/NAME."
        )
    if not (assume_yes or sys.stdin.isatty()):
        print_escaped_warning(
            "There is no terminal to ask, so these files are uploaded. --yes excludes them."
        )
    elif assume_yes or ask_yes_no("Exclude them here too?", default=True):
        file.take_over(rules)
        print_escaped_warning(
            f"The rules are now in {file.target}, for everyone who syncs this folder."
        )
