"""Warns the creator of a public link about who else can read uploaded files.

An upload link shows its visitors no files. However, uploaded files are ordinary files. API keys
can read them, and so can a download link to a parent folder, whichever link was created first.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from aeorsync.api.accounts.public_links import is_link_path_hidden, link_state
from aeorsync.api.state.node import Caller, Node
from aeorsync.core.auth.access import Op
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.paths import TreePath, is_inside
from aeorsync.errors import BadRequestError

_MAX_LISTED_NAMES: Final = 10


def link_warnings(
    node: Node, caller: Caller, known: Sequence[KeyRecord], path: TreePath, *, is_upload: bool
) -> tuple[str, ...]:
    """Return the warnings for a new link; ``known`` are the keys the caller may see. Blocking."""
    now = node.wall.now_ms()
    others = [one for one in known if one.is_usable(now) and one.key_id != caller.key_id]
    links = list(_active_links(node, caller, others))
    if not is_upload:
        inboxes = [at for at, takes_uploads in links if takes_uploads and is_inside(at, path)]
        text = "This link also shows the files that visitors upload to"
        return (f"{text} {_format_names(inboxes)}.",) if inboxes else ()
    found = []
    if above := [at for at, takes_uploads in links if not takes_uploads and is_inside(path, at)]:
        found.append(
            f"Anyone with the download link to {_format_names(above)} can read the uploads."
        )
    readers = [_key_display_name(node, key) for key in others if _may_read(node, key, path)]
    if readers:
        found.append(f"These users and API keys can read the uploads: {_format_names(readers)}.")
    if not caller.is_root:
        found.append("Administrators, and others with access to this folder, can read them.")
    return tuple(found)


def _active_links(
    node: Node, caller: Caller, keys: Sequence[KeyRecord]
) -> Iterator[tuple[TreePath, bool]]:
    """Yield the path of each link that works now, and whether it is an upload link."""
    with node.repository.view() as view:
        for key in keys:
            if (link := key.public_link) is not None and not is_link_path_hidden(
                key, caller.access
            ):
                use = node.accounts.public_links.total_usage(key.key_id)
                if link_state(node, view, key, link, use) == "open":
                    yield TreePath(link.path), link.hand_in


def _may_read(node: Node, key: KeyRecord, folder: TreePath) -> bool:
    with suppress(BadRequestError):  # a key whose rules cannot be read is refused everywhere
        access = node.accounts.access(key) if key.public_link is None else None
        return access is not None and access.may_inside(folder, Op.READ)
    return False


def _key_display_name(node: Node, key: KeyRecord) -> str:
    user = None if key.user_id == ROOT else node.accounts.users.get(key.user_id)
    return user.username if user is not None else key.label or str(key.key_id)


def _format_names(names: Sequence[str]) -> str:
    distinct = sorted(set(names))
    more = len(distinct) - _MAX_LISTED_NAMES
    return ", ".join(distinct[:_MAX_LISTED_NAMES]) + (f" and {more} more" if more > 0 else "")
