"""Warns the creator of a public link about who else can read uploaded files.

An upload link shows its visitors no files. However, uploaded files are ordinary files. API keys
can read them, and so can a download link to a parent folder, whichever link was created first.
"""

from collections.abc import Sequence
from typing import Final

from aeorsync.core.labels import ROOT_NAME
from aeorsync.core.paths import TreePath, is_inside
from aeorsync.core.plurals import join_first
from aeorsync.node.api.accounts.folder_access import describe_access
from aeorsync.node.api.accounts.key_visibility import manager_of
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.wire.shares import FolderAccessItem

_MAX_LISTED_NAMES: Final = 10


def link_warnings(
    node: Node, caller: Caller, path: TreePath, *, is_upload: bool
) -> tuple[str, ...]:
    """Return the warnings for a new link. Blocking."""
    manager = manager_of(node, caller)
    inboxes = []
    links_above = []
    readers = []
    for item in describe_access(node, manager, path):
        folder = TreePath(item.folder or path)
        if item.through != "link":
            if item.may_read and not item.is_current:
                readers.append(_display_name(item))
        elif item.may_write and is_inside(folder, path):
            inboxes.append(folder)
        elif item.may_read and is_inside(path, folder):
            links_above.append(folder)
    if not is_upload:
        text = "This link also shows the files that visitors upload to"
        return (f"{text} {_format_names(inboxes)}.",) if inboxes else ()
    warnings = []
    if links_above:
        warnings.append(
            f"Anyone with the download link to {_format_names(links_above)} can read the uploads."
        )
    if readers:
        warnings.append(
            f"These users and API keys can read the uploads: {_format_names(readers)}."
        )
    if not manager.owns(path):
        warnings.append("Administrators, and others with access to this folder, can read them.")
    return tuple(warnings)


def _display_name(item: FolderAccessItem) -> str:
    if item.username and item.username != ROOT_NAME and item.through != "guest":
        return item.username
    return item.label or str(item.key_id)


def _format_names(names: Sequence[str]) -> str:
    return join_first(sorted(set(names)), _MAX_LISTED_NAMES)
