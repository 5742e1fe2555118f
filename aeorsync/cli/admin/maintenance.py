"""``aeorsync gc``, ``verify``, ``export``, ``import``: maintain a stopped node's data.

Each command locks the data folder, so it cannot run while a node does. Progress goes to standard
error if that is a terminal. The result goes to standard output, as text or, with ``--json``, as
one object.
"""

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import msgspec
import typer

from aeorsync.cli.commands import Commands, argument, flag, option
from aeorsync.cli.node_requests import JsonOption
from aeorsync.cli.output.text import print_json
from aeorsync.cli.printing import print_text, print_warning
from aeorsync.config.settings import SETTINGS, Exit
from aeorsync.core.plurals import format_size

if TYPE_CHECKING:
    from aeorsync.node.storage.maintenance.collector import CollectionResult

GC_EPILOG: Final = """\
Examples:

aeorsync gc -D nodeA.aeorsync --dry-run

aeorsync gc -D nodeA.aeorsync --deleted

A running node collects garbage automatically, and on POST /system/gc.

If the default data folder does not exist, gc, verify and export use that of
the node that aeorsync invite set up.
"""
VERIFY_EPILOG: Final = """\
Examples:

aeorsync verify -D nodeA.aeorsync

aeorsync verify -D nodeA.aeorsync --repair --json
"""
EXPORT_EPILOG: Final = """\
Examples:

aeorsync export -D nodeA.aeorsync all.aeorsync-export

aeorsync export -D nodeA.aeorsync --snapshot monday monday.aeorsync-export

aeorsync export -D nodeA.aeorsync --from monday since-monday.aeorsync-export
"""
IMPORT_EPILOG: Final = """\
Examples:

aeorsync import -D nodeB.aeorsync all.aeorsync-export
"""

_DATA_SETTING: Final = next(setting for setting in SETTINGS if setting.name == "data")
DataOption = Annotated[
    str | None,
    typer.Option(
        *_DATA_SETTING.flags,
        metavar=_DATA_SETTING.metavar,
        help=f"The data folder. ({_DATA_SETTING.env}, default {_DATA_SETTING.default})",
        show_default=False,
    ),
]
FileArgument = Annotated[Path, argument("FILE", "The export file.")]

commands = Commands()


@commands.command("gc", epilog=GC_EPILOG)
def gc(
    *,
    data: DataOption = None,
    dry_run: Annotated[bool, flag("--dry-run", "Only report what would be collected.")] = False,
    deleted: Annotated[
        bool, flag("--deleted", "Also remove the content of deleted files, to free space.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Collect garbage: remove unreferenced chunks and tree nodes to free disk space.

    Data written in the last 36 hours is kept even if unreferenced, unless the disk is full. After
    --deleted, deleted files and old versions are lost, unless another node or a snapshot has them.
    """
    from aeorsync.cli.admin import data_folders  # noqa: PLC0415  # the store loads slowly
    from aeorsync.node.operations.maintenance import collect_garbage  # noqa: PLC0415

    folder = data_folders.find_data_folder(data)
    with data_folders.show_progress(as_json=as_json) as progress:
        result = collect_garbage(folder, progress, dry_run=dry_run, deleted=deleted)
    if as_json:
        print_json({**asdict(result), "dry_run": dry_run})
    else:
        _print_gc_result(result, dry_run=dry_run)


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


@commands.command("verify", epilog=VERIFY_EPILOG)
def verify(
    *,
    data: DataOption = None,
    repair: Annotated[
        bool, flag("--repair", "Repair what can be repaired. No version is removed.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Check every chunk, tree node and file, and list any damage by path.

    Exit code 20 means that damage was found.
    """
    from aeorsync.cli.admin import data_folders  # noqa: PLC0415  # the store loads slowly
    from aeorsync.cli.admin.verification import print_verification  # noqa: PLC0415
    from aeorsync.node.operations.maintenance import verify_folder  # noqa: PLC0415

    folder = data_folders.find_data_folder(data)
    with data_folders.show_progress(as_json=as_json) as progress:
        verification = verify_folder(folder, progress, repair=repair)
    result = verification.result
    if as_json:
        print_json(asdict(result) | {"findings": msgspec.to_builtins(result.findings)})
    else:
        print_verification(folder.path, verification, repair=repair)
    if result.count:
        raise typer.Exit(Exit.DAMAGED)


@commands.command("export", epilog=EXPORT_EPILOG)
def export(
    file: FileArgument,
    *,
    data: DataOption = None,
    snapshot: Annotated[
        str | None, option("--snapshot NAME", "Export this snapshot instead of the current state.")
    ] = None,
    base: Annotated[
        str | None, option("--from SNAPSHOT", "Export only the changes since this snapshot.")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Export the current files or a snapshot, including conflict history, to a new file.

    Protect the export like the data folder: it contains all files and the hashes of API keys.
    """
    from aeorsync.cli.admin import data_folders  # noqa: PLC0415  # the store loads slowly
    from aeorsync.node.operations.maintenance import export_folder  # noqa: PLC0415

    folder = data_folders.find_data_folder(data)
    with data_folders.show_progress(as_json=as_json) as progress:
        done, is_partial = export_folder(folder, file, progress, snapshot=snapshot, base=base)
    if is_partial:
        print_warning("this node has not caught up with its cluster, so the export may lack files")
    if as_json:
        print_json({**asdict(done), "file": str(file)})
        return
    print_text(f"{file}: {done.entries} entries, {done.chunks} chunks, {format_size(done.size)}")


@commands.command("import", epilog=IMPORT_EPILOG)
def import_(
    file: FileArgument,
    *,
    data: DataOption = None,
    system: Annotated[
        bool,
        flag("--system", "Also import API keys, users and snapshot records, for a full restore."),
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Merge an export into a data folder, creating the folder if needed.

    Files changed on both sides become conflicts, so nothing is lost. Exit code 21 means that the
    export is truncated, altered or incomplete, and that nothing was changed.
    """
    from aeorsync.cli.admin import data_folders  # noqa: PLC0415  # the store loads slowly
    from aeorsync.node.operations.maintenance import import_file  # noqa: PLC0415

    folder = data_folders.find_data_folder(data, importing=True)
    with data_folders.show_progress(as_json=as_json) as progress:
        done = import_file(folder, file, progress, system=system)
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
