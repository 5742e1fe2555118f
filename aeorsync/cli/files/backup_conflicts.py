"""Names the versions that ``backup get`` leaves out, because they have lost a conflict."""

from collections.abc import Sequence

from aeorsync.cli.file_client import InProcessNode, ServerPath
from aeorsync.cli.printing import print_warning
from aeorsync.client.base import BaseClient
from aeorsync.core.paths import TreePath, is_inside, is_system
from aeorsync.errors import CorruptError
from aeorsync.runtime.redact import escape_unprintable


async def warn_of_omitted_versions(client: BaseClient, paths: Sequence[ServerPath]) -> None:
    """Say how to get the other versions of the conflicts at or below some paths of a backup."""
    if not isinstance(paths[0].node, InProcessNode):
        return
    try:
        conflicts = await client.conflicts()
    except CorruptError:
        print_warning("note: conflicts cannot be listed, so their other versions were not fetched")
        return
    for conflict in conflicts:
        path = TreePath(conflict.path)
        if is_system(path) or not any(is_inside(path, TreePath(one.path)) for one in paths):
            continue
        for version in conflict.versions:
            if version.is_winner or version.deleted or version.kind == "directory":
                continue
            print_warning(
                f"note: {escape_unprintable(path)} is in conflict, and a version of it was not "
                f"fetched. To get that, name the file and add: --version {version.id}"
            )
