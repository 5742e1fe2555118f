"""``aeorsync gc``, ``verify``, ``export``, ``import``: maintain a stopped node's data.

Each command locks the data folder, so it cannot run while a node does. Progress goes to standard
error if that is a terminal. The result goes to standard output, as text or, with ``--json``, as
one object.
"""

from pathlib import Path
from types import ModuleType
from typing import Annotated, Final

import typer

from aeorsync.cli.commands import Commands, argument, flag, option
from aeorsync.cli.node_requests import JsonOption
from aeorsync.config.settings import SETTINGS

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
    _import_work_module().gc(data, dry_run=dry_run, deleted=deleted, as_json=as_json)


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
    _import_work_module().verify(data, repair=repair, as_json=as_json)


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
    _import_work_module().export(file, data, snapshot=snapshot, base=base, as_json=as_json)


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
    _import_work_module().import_(file, data, system=system, as_json=as_json)


def _import_work_module() -> ModuleType:
    # Imported here: help and usage errors do not need the store.
    from aeorsync.node.operations import maintenance as maintenance_work  # noqa: PLC0415

    return maintenance_work
