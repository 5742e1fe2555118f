"""Prints the result of ``aeorsync verify``."""

import re
from pathlib import Path
from typing import Final

from rich.text import Text

from aeorsync.cli.output.text import aligned_lines, print_lines, printable_text
from aeorsync.cli.printing import print_text
from aeorsync.core.paths import SYSTEM
from aeorsync.core.plurals import format_size
from aeorsync.errors import CorruptError
from aeorsync.node.operations.maintenance import KEEP_OLD_BACKUP, Verification
from aeorsync.node.storage.backup.state import describe_lacking, read_state
from aeorsync.node.storage.maintenance.verify import CURRENT, Finding, VerificationResult
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import escape_unprintable, redact

_MAX_SHOWN: Final = 100
_HASH_PATTERN: Final = re.compile(r"\b([0-9a-f]{8})[0-9a-f]{56}\b")
"""Matches a hash, which is abbreviated in text output."""


def print_verification(data: Path, verification: Verification, *, repair: bool) -> None:
    """Print the damage in a data folder or a backup, and what to do about it."""
    result, is_backup, is_database_damaged = verification
    _print_verify_result(result, repair=repair, is_backup=is_backup)
    if is_backup:
        if result.count:
            print_text(_advise_on_backup(repair=repair, is_database_damaged=is_database_damaged))
        return
    if result.count:
        print_text(_advise_on_node(result, repair=repair))
    _recommend_backup(data, result)


def _print_verify_result(found: VerificationResult, *, repair: bool, is_backup: bool) -> None:
    size = format_size(found.chunk_bytes)
    print_text(
        f"{found.chunks} chunks ({size}), {found.nodes} tree nodes, {found.files} files read"
    )
    if repair:
        print_text(f"{found.recovered} chunks recovered, {found.quarantined} quarantined")
    for name in found.awaited:
        print_text(
            f"{redact(name)} is not fully downloaded yet; a running node will fetch it", "yellow"
        )
    if found.elsewhere and is_backup:
        print_text(f"this backup lacks {describe_lacking(found.elsewhere)}", "yellow")
    elif found.elsewhere:
        print_text(f"not checked, because only other nodes have them: {found.elsewhere} files")
    if not found.count:
        print_text("no damage", "green")
        return
    rows = [
        (
            one.kind,
            _HASH_PATTERN.sub(r"\1…", redact(one.text)),
            printable_text(one.path or "-") + _tree_label(one),
        )
        for one in found.findings[:_MAX_SHOWN]
    ]
    print_lines(*aligned_lines(("KIND", "PROBLEM", "PATH"), rows))
    rest = found.count - min(len(found.findings), _MAX_SHOWN)
    if rest:
        print_text(f"... and {rest} more; --json lists up to {len(found.findings)}")
    print_text(f"{found.count} damaged", "bold red")


def _advise_on_backup(*, repair: bool, is_database_damaged: bool) -> str:
    if is_database_damaged:
        return (
            "Update the backup, and verify it again. If the update fails, make a backup in a new "
            f"folder. {KEEP_OLD_BACKUP}."
        )
    if repair:
        return "Update the backup to copy the damaged data from the node again."
    return "Repeat this with --repair and then update the backup, or make a new one."


def _advise_on_node(result: VerificationResult, *, repair: bool) -> str:
    if repair or result.quarantined:
        advice = (
            "Start the node. It replaces damaged data from its peers, its backup or a synced "
            "folder. If none has a good copy, upload the files again."
        )
        return advice if repair else f"{advice} --repair also fixes what it can locally."
    return "--repair fixes what it can locally. Once it runs, the node fetches the missing data."


def _recommend_backup(data: Path, result: VerificationResult) -> None:
    """Say how to get a damaged file from the node's backup, if it has one."""
    try:
        state = read_state(data)
    except CorruptError as error:
        print_text(f"{error.message}, so the node's backup is unknown.", "yellow")
        return
    paths = [
        finding.path
        for finding in result.findings
        if finding.kind == "file" and finding.tree == CURRENT
        if finding.path and not finding.path.startswith(SYSTEM)
    ]
    if state and paths:
        command = command_line("backup", "get", state.destination, paths[0], "-o", "recovered/")
        print_text("The backup may have good copies, which you can upload again. For the first:")
        print_text(f"  {escape_unprintable(command)}")


def _tree_label(finding: Finding) -> Text:
    """Return a label for the tree that has the damaged path. Empty for the main tree."""
    return Text("" if finding.tree == CURRENT else f" ({redact(finding.tree)})", "dim")
