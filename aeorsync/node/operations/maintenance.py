"""Implements `cli.admin.maintenance`.

This module loads slowly, so it is separate to keep ``--help`` fast.
"""

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import asdict
from pathlib import Path
from typing import Final

import msgspec
import typer
from rich.console import Console
from rich.progress import BarColumn, Progress, SpinnerColumn, TextColumn, TimeElapsedColumn
from rich.text import Text

from aeorsync.cli.output.text import aligned_lines, print_json, print_lines, printable_text
from aeorsync.cli.printing import print_remark, print_text, print_warning
from aeorsync.config.settings import Exit, load
from aeorsync.config.xdg import app_directory
from aeorsync.core.paths import SYSTEM
from aeorsync.core.plurals import format_count, format_size
from aeorsync.errors import BadRequestError, CorruptError, NotFoundError, StartupError
from aeorsync.node.storage.backup.destination import is_backup, refusal, repair_marker
from aeorsync.node.storage.backup.inspection import (
    OpenedBackup,
    explain_read_errors,
    inspect_backup,
    read_origin,
    reword_for_backup,
)
from aeorsync.node.storage.backup.state import describe_lacking, read_state
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.maintenance.collector import CollectionResult, GarbageCollector
from aeorsync.node.storage.maintenance.verify import CURRENT, Finding, VerificationResult
from aeorsync.node.storage.maintenance.verify import verify as verify_store
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.records.members import is_catching_up
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.transfer.exporting import export as export_tree
from aeorsync.node.storage.transfer.importing import import_archive
from aeorsync.runtime import log, presence
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.progress import Progress as Tell
from aeorsync.runtime.redact import escape_unprintable, redact

_MAX_SHOWN: Final = 100
_HASH_PATTERN: Final = re.compile(r"\b([0-9a-f]{8})[0-9a-f]{56}\b")
"""Matches a hash, which is abbreviated in text output."""
_KEEP_OLD_BACKUP: Final = "Until then keep this one, since a restore saves all that is readable"


def gc(data: str | None, *, dry_run: bool, deleted: bool, as_json: bool) -> None:
    """Remove unreferenced chunks and tree nodes to free disk space."""
    folder = find_data_folder(data)
    with _open_repository(folder) as repository, show_progress(as_json=as_json) as report_progress:
        collector = GarbageCollector(repository, SystemClock())
        found = collector.run(dry_run=dry_run, deleted=deleted, progress=report_progress)
    if as_json:
        print_json({**asdict(found), "dry_run": dry_run})
    else:
        _print_gc_result(found, dry_run=dry_run)


def verify(data: str | None, *, repair: bool, as_json: bool) -> None:
    """Check every chunk, every tree node and every file; list damage path by path."""
    folder = find_data_folder(data)
    is_of_backup = is_backup(folder.path)
    is_database_damaged = False
    if is_of_backup and not repair:
        found, is_database_damaged = _verify_backup(folder.path, as_json=as_json)
    else:
        with (
            _open_repository(folder) as repository,
            show_progress(as_json=as_json) as report_progress,
        ):
            found = verify_store(repository, report_progress, repair=repair)
    if is_of_backup and repair:
        with inspect_backup(folder.path) as backup:
            _add_backup_damage(found, backup)
            is_database_damaged = backup.salvage.is_needed
    if as_json:
        print_json(asdict(found) | {"findings": msgspec.to_builtins(found.findings)})
    else:
        _print_verify_result(found, repair=repair, is_backup=is_of_backup)
        if found.count:
            print_text(
                _advise_on_backup(repair=repair, is_database_damaged=is_database_damaged)
                if is_of_backup
                else _advise_on_node(repair=repair)
            )
        if not is_of_backup:
            _recommend_backup(folder.path, found)
    if found.count:
        raise typer.Exit(Exit.DAMAGED)


def _verify_backup(folder: Path, *, as_json: bool) -> tuple[VerificationResult, bool]:
    """Verify a backup without writing to it. Also return whether its database is damaged."""
    with (
        inspect_backup(folder) as backup,
        explain_read_errors(folder),
        show_progress(as_json=as_json) as report_progress,
    ):
        result = verify_store(backup.repository, report_progress, repair=False)
        _add_backup_damage(result, backup)
        if result.count:
            backup.require_unchanged()
    return result, backup.salvage.is_needed


def _add_backup_damage(result: VerificationResult, backup: OpenedBackup) -> None:
    """Word the findings for a backup, and add the damage that was found when it was opened."""
    result.findings = [
        msgspec.structs.replace(one, text=reword_for_backup(one.text)) for one in result.findings
    ]
    for sentence in backup.damage:
        result.add("database", None, sentence)
    for description in backup.salvage.lost_records:
        result.add("database", None, f"lost: {description}")


def export(
    file: Path, data: str | None, *, snapshot: str | None, base: str | None, as_json: bool
) -> None:
    """Write everything, or a snapshot, with the history of conflicts into one new file."""
    folder = find_data_folder(data)
    with _open_repository(folder) as repository, show_progress(as_json=as_json) as report_progress:
        done = export_tree(
            repository,
            file,
            now_ms=SystemClock().now_ms(),
            snapshot=snapshot,
            base=base,
            progress=report_progress,
        )
        is_partial = is_catching_up(repository)
    if is_partial:
        print_warning("this node has not caught up with its cluster, so the export may lack files")
    if as_json:
        print_json({**asdict(done), "file": str(file)})
        return
    print_text(f"{file}: {done.entries} entries, {done.chunks} chunks, {format_size(done.size)}")
    if done.forgotten:
        print_text(
            "The export omits "
            f"{format_count(done.forgotten, 'deletion')} that this node "
            "no longer "
            "records, so importing it will not delete those files. Import a full export into "
            "a new folder instead."
        )


def import_(file: Path, data: str | None, *, system: bool, as_json: bool) -> None:
    """Merge an export into a data folder, creating the folder if needed."""
    try:
        file.open("rb").close()
    except OSError as error:
        raise StartupError(f"{file} cannot be read: {error.strerror}", Exit.USAGE) from error
    with (
        _open_repository(find_data_folder(data, importing=True), importing=True) as repository,
        show_progress(as_json=as_json) as report_progress,
    ):
        done = import_archive(repository, file, system=system, progress=report_progress)
    if as_json:
        counts = {"entries": done.entries, "skipped": done.skipped, "changed": done.changed}
        print_json({**counts, "conflicts": done.conflicts, "file": str(file)})
        return
    print_text(f"{done.entries} entries in the file, {done.changed} of them new to this node")
    if done.conflicts:
        print_text(
            f"{done.conflicts} are in conflict; start the node, then run: aeorsync conflicts list"
        )
    if done.skipped:
        print_text(
            f"{done.skipped} system entries (API keys, snapshots) skipped; --system imports them"
        )


@contextmanager
def _open_repository(folder: DataFolder, *, importing: bool = False) -> Iterator[Repository]:
    """Open the repository in a data folder, which an import may create."""
    if importing:
        folder.check_usable()
    elif os.access(folder.path, os.W_OK) and is_backup(folder.path):
        read_origin(folder.path)  # refuses an unfinished backup and a newer format
        repair_marker(folder.path)
    else:
        folder.check_initialized()
    was_there = presence.exists(folder.path)
    folder.create()
    try:
        with closing(_open_unlocked_repository(folder)) as repository:
            yield repository
    except NotFoundError as error:
        raise StartupError(error.message, Exit.NOT_FOUND) from error
    except (BadRequestError, CorruptError) as error:
        if not was_there:
            # This command created the folder for a file that cannot be imported, so it is empty.
            shutil.rmtree(folder.path)
        is_damage = isinstance(error, CorruptError)
        code = Exit.DAMAGED if is_damage else Exit.FAILED
        raise StartupError(error.message, Exit.BAD_ARCHIVE if importing else code) from error


def find_data_folder(data: str | None, *, importing: bool = False) -> DataFolder:
    """Return the folder that ``-D`` means, and set up logging for work on it."""
    log.set_up("pretty")  # else warnings of the store would go to standard output
    settings = load({"data": data})
    folder = DataFolder(settings.data)
    if not (importing or settings.shared or os.path.lexists(folder.path)) and (
        own := _find_service_data()
    ):
        folder = DataFolder(load({"data": data}, default_data=own).data)
        if folder.path != settings.data:
            print_remark(f"Using the data folder {escape_unprintable(str(own))}")
    if settings.shared is not None and folder.is_new:
        raise folder.shared_store_error()
    return folder


def _find_service_data() -> Path | None:
    """Return the data folder of the node that ``aeorsync invite`` has set up, if there is one."""
    with suppress(StartupError, OSError):  # a system user may have no home directory
        if not DataFolder(path := app_directory("XDG_DATA_HOME")).is_new:
            return path
    return None


def _open_unlocked_repository(folder: DataFolder) -> Repository:
    try:
        return open_repository(folder, new_node_id())
    except StartupError as error:
        if error.exit_code == Exit.DATA_UNUSABLE and is_backup(folder.path):
            _reject_damaged_backup(folder.path)  # the store's own advice is for a node
        if error.exit_code != Exit.DATA_LOCKED:
            raise
        how = ": aeorsync service stop node" if folder.path == _find_service_data() else ""
        text = (
            f"a node or another command is using {folder.path}; stop it first{how}. To collect "
            "garbage on a running node: POST /system/gc"
        )
        raise StartupError(text, Exit.DATA_LOCKED) from error


def _reject_damaged_backup(folder: Path) -> None:
    with inspect_backup(folder) as backup:
        if backup.salvage.is_needed:
            reason = f"the database in {folder} is damaged, and cannot be repaired"
            raise refusal(reason, f"Make a backup in a new folder. {_KEEP_OLD_BACKUP}")


@contextmanager
def show_progress(*, as_json: bool) -> Iterator[Tell]:
    """Show the progress at a terminal."""
    terminal = Console(stderr=True)
    columns = (
        SpinnerColumn(),
        TextColumn("{task.description}"),
        BarColumn(),
        TextColumn("{task.completed:,.0f}"),
        TimeElapsedColumn(),
    )
    is_shown = terminal.is_terminal and not as_json
    with Progress(*columns, console=terminal, transient=True, disable=not is_shown) as progress:
        task = progress.add_task("", total=None)

        def report_progress(what: str, done: int, total: int) -> None:
            progress.update(task, description=what, completed=done, total=total or None)

        yield report_progress


def _print_gc_result(found: CollectionResult, *, dry_run: bool) -> None:
    size, freed = format_size(found.chunk_bytes), format_size(found.freed_bytes)
    would = "would be " if dry_run else ""
    print_text(f"{found.live_entries} entries, {found.versions} versions examined")
    print_text(f"{found.chunks} chunks ({size}) and {found.nodes} tree nodes {would}collected")
    if dry_run:
        limit = "up to " if found.has_clones and found.freed_bytes else ""
        print_text(f"{limit}{freed} in {found.packs} packs could be freed without collecting them")
    else:
        print_text(f"{freed} freed on disk, {found.packs} packs rewritten or removed")
    if found.has_clones and found.chunks:
        print_text("data that a file in a synced folder still shares frees no space")
    if found.held_back:
        print_text(f"some data was not collected: {found.held_back}", "yellow")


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
        print_text(f"not checked, because they belong on other nodes: {found.elsewhere} files")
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
            f"folder. {_KEEP_OLD_BACKUP}."
        )
    if repair:
        return "Update the backup to copy the damaged data from the node again."
    return "Repeat this with --repair and then update the backup, or make a new one."


def _advise_on_node(*, repair: bool) -> str:
    if repair:
        return (
            "Start the node to fetch the damaged data from its peers, or upload the files again."
        )
    return "--repair fixes what it can locally and lets the node fetch the rest from its peers."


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
