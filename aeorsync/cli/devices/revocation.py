"""Revokes a device or one of its folders, for ``devices revoke`` and ``keys revoke``."""

from collections.abc import Callable
from typing import TYPE_CHECKING
from urllib.parse import urlencode

from aeorsync.cli.admin.key_names import warn_of_numbered_keys
from aeorsync.cli.admin.unconfirmed_nodes import warn_of_unconfirmed_nodes
from aeorsync.cli.output.text import join_printable, print_json, print_lines, printable_text
from aeorsync.cli.printing import print_warning
from aeorsync.config.requests import send_request
from aeorsync.config.settings import TargetNode
from aeorsync.core.paths import TreePath, are_nested, parse
from aeorsync.core.plurals import format_count
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.devices import DeviceFolder, DeviceRevoked, Ending, RevokedItem


def revoke_device(
    node: TargetNode,
    device_id: str,
    ask: Callable[[str], None],
    *,
    folder: TreePath | None = None,
    keep_made: bool = False,
    has_ended: bool = False,
    as_json: bool,
) -> None:
    """List what would end, get confirmation, then revoke it and print the result.

    ``ask`` receives the question, and raises unless the user agrees. ``has_ended`` says that the
    device is already revoked or expired; what it made may still work.
    """

    def send(*, dry_run: bool) -> JsonOf[DeviceRevoked]:
        query = {"keep_made": str(keep_made).lower(), "dry_run": str(dry_run).lower()}
        query |= {} if folder is None else {"folder": folder}
        url_path = f"/devices/{device_id}?{urlencode(query)}"
        return send_request(node, "DELETE", url_path, limits_access=not dry_run)

    plan = send(dry_run=True)
    print_lines(*map(printable_text, _describe_plan(plan, has_ended=has_ended)), err=as_json)
    ask("Revoke it permanently?")
    result = send(dry_run=False)
    if as_json:
        ended = 0 if result["keeps_made"] else len(result["made"]) + result["hidden"]
        print_json({**result, "key_id": result["id"], "others": ended})
    else:
        print_lines(*map(printable_text, _describe_result(plan, result, folder)))
    if result["ends_key"]:
        warn_of_numbered_keys(node, result["id"], result["name"])
    _warn_of_covering_folders(result)
    warn_of_unconfirmed_nodes(result)


def has_left_access(node: TargetNode, device_id: str) -> bool:
    """Whether any link, key, device or password that a device made still works."""
    url_path = f"/devices/{device_id}?dry_run=true"
    plan: JsonOf[DeviceRevoked] = send_request(node, "DELETE", url_path)
    return bool(plan["made"] or plan["hidden"] or plan["ends_password"])


def format_access(folder: JsonOf[DeviceFolder]) -> str:
    """Return what a device may do in a folder."""
    return "read-write" if folder["may_write"] else "read-only"


def _describe_plan(plan: JsonOf[DeviceRevoked], *, has_ended: bool) -> list[str]:
    lost = (
        ["  its key" if plan["folders"] else "  its access"]
        if plan["ends_key"] and not has_ended
        else []
    )
    lost += [f"  {one['path']} ({format_access(one)})" for one in plan["folders"]]
    lines = [f"{plan['name']} {'loses:' if lost else 'has already lost this access.'}", *lost]
    fate = "stays valid" if plan["keeps_made"] else "is revoked too"
    lines += describe_ending(plan, f"What it made {fate}:")
    if plan["ends_password"]:
        lines.append(
            "The account's password was set on it, and ends too. Set a new one on another"
        )
        lines.append("device: aeorsync password. Without one, ask an administrator for a code.")
    elif plan["has_password"] and plan["ends_key"]:
        lines.append("The password stays valid. To change it: aeorsync password --sign-out-others")
    return lines


def describe_ending(ending: JsonOf[Ending] | JsonOf[DeviceRevoked], heading: str) -> list[str]:
    """Return printable lines about what ends, below a heading, and about what is kept."""
    # `PasswordSet` omits these fields if they are empty.
    lines = list(map(_describe_made, ending.get("made", ())))
    if hidden := ending.get("hidden"):
        lines.append(f"  {format_count(hidden, 'item')} that your key may not see")
    if lines:
        lines.insert(0, heading)
    if kept := ending.get("kept"):
        lines.append("Added with this access, and kept; remove any that you do not know:")
        lines += map(_describe_made, kept)
    return list(map(escape_unprintable, lines))


def _describe_made(item: JsonOf[RevokedItem]) -> str:
    name = item["name"] or item["id"]
    if item["kind"] == "folder":
        return f"  access of the device {name} to {item['path'] or 'a folder'}"
    if item["kind"] == "share":
        return f"  access of {name} to {item['path']}"
    return f"  {item['kind']} {name}" + (f" ({item['path']})" if item["path"] else "")


def _describe_result(
    plan: JsonOf[DeviceRevoked], result: JsonOf[DeviceRevoked], folder: TreePath | None
) -> list[str]:
    lines = []
    late = [one for one in result["made"] if one not in plan["made"]]
    if late and not result["keeps_made"]:
        lines += ["Made in the meantime, and revoked too:", *map(_describe_made, late)]
    if kept := [item for item in result["kept"] if item not in plan["kept"]]:
        lines += ["Added in the meantime, and kept:", *map(_describe_made, kept)]
    if result["ends_key"]:
        lines.append(f"{result['name']} is revoked. The files on it are not deleted.")
    else:
        lost = ", ".join(one["path"] for one in result["folders"]) or folder
        lines.append(f"{lost} is revoked for {result['name']}. The files on it are not deleted.")
    return lines


def _warn_of_covering_folders(result: JsonOf[DeviceRevoked]) -> None:
    """Name the remaining folders through which a device still reaches revoked files."""
    lost = [parse(one["path"]) for one in result["folders"]]
    remaining = (parse(one["path"]) for one in result["remaining"])
    overlapping = [kept for kept in remaining if any(are_nested(path, kept) for path in lost)]
    if overlapping:
        name = escape_unprintable(result["name"])
        text = f"warning: {name} keeps its access to {join_printable(overlapping)}"
        print_warning(f"{text}, which overlaps the revoked folder")
