"""Lists the ways in which people reach a folder, each with the command that ends it."""

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Final
from urllib.parse import urlencode

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.people.requests import fetch_person, send_person_request
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.settings import TargetNode
from aeorsync.core.paths import TreePath, is_inside

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.shares import FolderAccess, FolderAccessItem

_SENTENCES: Final = {
    "administrator": "{user} is an administrator",
    "ownership": "{user} owns {folder}",
    "share": "{user} can {right} {folder}",
    "group": "{user} can {right} {folder} as a member of a group",
    "rules": "{user} can {right} files by permissions that an administrator has set",
    "guest": 'the invited device "{label}" ({user}) can {right} {folder}',
    "key": 'the key "{label}" ({user}) can {right} files',
    "link": 'anyone with the link "{label}" ({user}) can {right} {folder}',
}


def list_other_access(
    node: TargetNode, listed_ids: Collection[str]
) -> dict[str, list[JsonOf[FolderAccessItem]]]:
    """Return the other ways of access to each folder that the caller owns.

    These are omitted: the shares of the folder or of a path inside it, the caller's current key,
    and the keys in ``listed_ids``.
    """
    by_folder: dict[str, list[JsonOf[FolderAccessItem]]] = {}
    for folder in fetch_person(node)["owned"]:
        url_path = f"/auth/access?{urlencode({'path': folder})}"
        reply: JsonOf[FolderAccess] = send_person_request(node, "GET", url_path)
        for item in (*reply["items"], *reply["links"]):
            item_folder = TreePath(item["folder"] or "")
            is_inner_share = item["role"] and is_inside(item_folder, TreePath(folder))
            if not (is_inner_share or item["is_current"] or item["key_id"] in listed_ids):
                by_folder.setdefault(folder, []).append(item)
    return by_folder


def render_access(
    node: TargetNode, items: Sequence[JsonOf[FolderAccessItem]]
) -> list[RenderableType]:
    """Return a line for each way of access, and its command if the caller may end it."""
    lines: list[RenderableType] = []
    for item in items:
        sentence = _SENTENCES.get(item["through"], _SENTENCES["key"]).format(
            user=item["username"],
            right=_describe_right(item),
            folder=item["folder"],
            label=item["label"] or item["key_id"][:8],
        )
        lines.append(Text(f"  {sentence}"))
        if item["may_revoke"] and item["through"] not in {"administrator", "ownership"}:
            lines.append(Text(f"    to end this: {_ending_command(node, item)}", "dim"))
    return lines


def _describe_right(item: JsonOf[FolderAccessItem]) -> str:
    if not item["may_read"]:
        return "add to"
    return "edit" if item["may_write"] else "view"


def _ending_command(node: TargetNode, item: JsonOf[FolderAccessItem]) -> str:
    folder = item["folder"] or "/"
    if item["role"]:
        return node_command(node, "share", folder, "--with", item["username"] or "", "--stop")
    if item["is_device"]:
        return node_command(node, "devices", "revoke", item["key_id"][:8], "--folder", folder)
    return node_command(node, "keys", "revoke", item["key_id"][:8])
