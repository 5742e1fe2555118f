"""Asks at the terminal what becomes of the leftovers that a first pass has withheld."""

import sys
from typing import Final

import typer

from aeorsync.cli.printing import print_notice
from aeorsync.cli.sync.release_withheld import warn_of_kept
from aeorsync.config.folders import SyncFolder
from aeorsync.core.plurals import format_count
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.plan import leftover_answers
from aeorsync.device.service.user_records import find_folder_record
from aeorsync.runtime.redact import escape_unprintable

_MAX_SHOWN: Final = 10
_ANSWERS: Final = ("upload", "delete", "later")


def ask_about_leftovers(folder: SyncFolder) -> bool:
    """Upload or delete the leftovers as the user says. Return whether to sync again."""
    record = find_folder_record(folder)
    if not (sys.stdin.isatty() and record.has_ledger):
        return False
    with Ledger(record.ledger, read_only=True) as ledger:
        paths = withheld_paths.find_leftovers(ledger)
    if not paths:
        return False
    count = format_count(len(paths), "path")
    print_notice(f"{count} in this folder may have been deleted or renamed on the server:")
    for path in paths[:_MAX_SHOWN]:
        print_notice(f"  {escape_unprintable(path)}")
    if len(paths) > _MAX_SHOWN:
        print_notice(f"  and {len(paths) - _MAX_SHOWN} more; see aeorsync sync status")
    print_notice("If you delete them here, files that the server cannot restore are kept.")
    answer = ""
    while answer not in _ANSWERS:
        question = "Upload them, delete them here, or decide later? (upload/delete/later)"
        answer = typer.prompt(question, default="later", err=True).strip().lower()
    if answer == "later":
        return False
    with Ledger(record.ledger) as ledger:
        if answer == "upload":
            leftover_answers.upload_leftovers(ledger)
        else:
            result = leftover_answers.delete_leftovers(folder.local, ledger)
            warn_of_kept(
                [folder.local / path for path in result.kept],
                [folder.local / path for path in result.unrestorable],
            )
    return True
