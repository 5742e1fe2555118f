"""Shows and releases the paths that a node holds for a Nextcloud desktop app."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from aeorsync.cli.admin.key_names import ambiguous_name_error, is_id_prefix
from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.output.text import print_lines, printable_text
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.requests import send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.dicts import group_pairs
from aeorsync.core.paths import TreePath, is_inside
from aeorsync.core.plurals import format_count

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.app_holds import AppHolds, HeldPath, HoldsReply, ReleaseReply

_HEADINGS: Final = {  # the console has the same texts
    "deleted": "These files were deleted on the server, but are still on the computer.",
    "refused": "The server refused these files. The computer may have the only copy.",
    "no-access": "The app has no access to these paths. The computer may have the only copy.",
    "returned": "The app may not delete or move files in these shares, because its copy may be\n"
    "incomplete.",
}


def release_holds(
    caller: RequestOptions, name: str | None, where: ServerPath, *, delete: bool, assume_yes: bool
) -> None:
    """List an app's held paths in a folder, get confirmation, and release them."""
    app, folder = _find_app(where.node, name), where.path
    held = [one for one in app["paths"] if is_inside(TreePath(one["path"]), folder)]
    if not held:
        raise CommandError(f"nothing is held in {folder} for {app['name']}", Exit.NOT_FOUND)
    print_lines(*map(printable_text, _describe(held, delete=delete)), err=caller.as_json)
    confirm(f"Release them for {app['name']}?", assume_yes=assume_yes)
    body = {"paths": [one["path"] for one in held], "delete": delete}
    url_path = f"/devices/holds/{app['id']}"
    reply: JsonOf[ReleaseReply] = send_request(where.node, "POST", url_path, body)
    count = format_count(len(reply["released"]), "path")
    caller.report(reply, f"released {count}; this takes effect at the app's next sync")


def _find_app(node: TargetNode, name: str | None) -> JsonOf[AppHolds]:
    reply: JsonOf[HoldsReply] = send_request(node, "GET", "/devices/holds")
    apps = [
        app
        for app in reply["items"]
        if name is None or app["name"] == name or is_id_prefix(name, app["id"])
    ]
    if not apps:
        raise CommandError(f"this node holds nothing for {name or 'your apps'}", Exit.NOT_FOUND)
    if len(apps) > 1:
        choices = [f"{app['id']} ({app['name']})" for app in apps]
        raise ambiguous_name_error(name or "the command", choices, "apps")
    return apps[0]


def _describe(held: list[JsonOf[HeldPath]], *, delete: bool) -> Iterator[str]:
    paths_by_reason = group_pairs((one["reason"], one["path"]) for one in held)
    for reason, paths in paths_by_reason.items():
        yield from _HEADINGS[reason].splitlines()
        yield from (f"  {path}" for path in paths)
    if "returned" in paths_by_reason:
        yield "Let the app sync first."
        yield "Files that are then missing on the computer are deleted for everyone."
    if paths_by_reason.keys() - {"returned"}:
        yield (
            "The app will delete its files at these paths."
            if delete
            else "The app will upload its files at these paths. To delete them, pass --delete."
        )
