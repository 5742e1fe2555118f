"""``aeorsync invite``: creates an invitation code for a computer, a phone or a node."""

import asyncio
import io
import re
import sys
from contextlib import aclosing
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, cast

import typer
from rich.text import Text

from aeorsync.cli.admin.rules import follows_items
from aeorsync.cli.commands import Commands
from aeorsync.cli.devices.accept import NoServiceOption
from aeorsync.cli.file_client import (
    ServerPath,
    is_folder,
    parse_server_path,
    run_with_client,
)
from aeorsync.cli.node_requests import CommandError, send_request
from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.output.text import print_json, print_lines
from aeorsync.cli.path_syntax import is_local_spelling
from aeorsync.cli.private.opening import require_unencrypted_path
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import node_command
from aeorsync.cli.synced_paths import find_local_path
from aeorsync.config.folders import RemoteLocation, parse_local
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.target import resolve_folder_target
from aeorsync.config.values import RawValue
from aeorsync.core.paths import ROOT, TreePath, is_inside, parse
from aeorsync.errors import AeorError, BadRequestError, DeniedError, NotFoundError, ReadOnlyError
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.api.accounts.invitations import InvitationMade, InvitationState
    from aeorsync.api.accounts.replies import UserReply
    from aeorsync.client.base import BaseClient
    from aeorsync.remote.admin import JsonOf
    from aeorsync.runtime.system.interface.services import ServiceManager
    from aeorsync.wire.devices import DeviceItem, DevicesReply

EPILOG: Final = """\
Examples:

aeorsync invite ~/notes

aeorsync invite /photos --read --user bo

aeorsync invite --node

A local folder that is not synced yet is synced first (~/notes as /notes).
"./notes" always means a local folder, and a URL always means one on a node.
"""
_POLL_INTERVAL_S: Final = 1.0
_URL_SCHEMES: Final = ("http://", "https://")
_USER_ID_PATTERN: Final = r"[0-9a-fA-F-]{36}"

commands = Commands()


@commands.command("invite", epilog=EPILOG)
def invite(  # noqa: PLR0913  # its options
    path: Annotated[
        str | None,
        typer.Argument(metavar="PATH", help="A local folder, or a path on the node."),
    ] = None,
    *,
    read: Annotated[bool, typer.Option("--read", help="Grant read-only access.")] = False,
    with_history: Annotated[
        bool,
        typer.Option("--with-history", help="Also share earlier versions and deleted files."),
    ] = False,
    user: Annotated[
        str | None,
        typer.Option(
            metavar="USER",
            help="Name or id of the user to invite. A new name adds a user. (default: you)",
        ),
    ] = None,
    node: Annotated[
        bool, typer.Option("--node", help="Invite a node instead. It receives all files and keys.")
    ] = False,
    address: Annotated[
        str | None,
        typer.Option(
            metavar="ADDRESS",
            help="The address at which the other machine reaches the node, if different from "
            "yours.",
        ),
    ] = None,
    no_service: NoServiceOption = False,
    yes: Annotated[
        bool,
        typer.Option(
            "-y",
            "--yes",
            help="Merge the local folder into an existing folder of the same name on the node.",
        ),
    ] = False,
    caller: RequestOptions,
) -> None:
    """Invite another computer, a phone or a node with a single-use code.

    The other computer gets access to this folder only, in addition to those that it has accepted
    before. If no node is running yet, one is started as a service.
    """
    if (path is None) == (not node) or (node and (read or with_history or user is not None)):
        raise CommandError("specify either PATH, or --node on its own", Exit.USAGE)
    body: dict[str, object] = {"is_for_node": node, "may_write": not read, "address": address}
    from aeorsync.cli.devices.local_node import ensure_node_running  # noqa: PLC0415  # loads HTTP
    from aeorsync.cli.devices.service import warn_of_installation  # noqa: PLC0415

    warn_of_installation()
    # Do not start a node for a folder that does not exist.
    may_start = node or parse_local(RawValue(path or "", "PATH")).is_dir()
    is_named = caller.url is not None
    first = (
        parse_server_path(path, caller).node
        if path and path.startswith(_URL_SCHEMES)
        else caller.node
    )
    with ensure_node_running(
        first, may_start=may_start, is_named=is_named, has_service=not no_service
    ):
        caller = RequestOptions(caller.url, caller.key, caller.profile, caller.as_json)
        target = caller.node  # which may be a new one
        if path is not None:
            target, body["path"] = _resolve_invited_folder(
                path, caller, has_service=not no_service, may_merge=yes
            )
        target = target.at_named_node()  # only the node that issues a code knows it
        if user is not None:
            body["user_id"] = _find_or_add_user(target, user)
        if with_history and follows_items(target):  # older nodes always share the history
            body["with_history"] = True
        invitation = _create_invitation(target, body)
        if caller.as_json:
            print_json(invitation)
            return
        _print_invitation(invitation)
        sys.stdout.flush()  # in a pipe, as under ssh, the code would come when it has ended
        _wait_for_redemption(target, invitation, may_write=not read)
        sys.stdout.flush()  # a foreground node keeps the command running


def _find_or_add_user(target: TargetNode, name: str) -> str:
    """Return the id of a user. A new user has no key but the one that the invitation grants."""
    from aeorsync.cli.admin.users import find_user_id  # noqa: PLC0415

    try:
        return find_user_id(target, name)
    except CommandError as error:
        if error.exit_code != Exit.NOT_FOUND or re.fullmatch(_USER_ID_PATTERN, name):
            raise
    user = cast(
        "JsonOf[UserReply]", send_request(target, "POST", "/system/users", {"username": name})
    )
    print_lines(Text(f"Added the user {escape_unprintable(name)}."), err=True)
    return str(user["user_id"])


def _create_invitation(target: TargetNode, body: dict[str, object]) -> "JsonOf[InvitationMade]":
    from aeorsync.remote.invitations import is_unsupported_by_node  # noqa: PLC0415

    try:
        return cast("JsonOf[InvitationMade]", send_request(target, "POST", "/invitations", body))
    except CommandError as error:
        if not (
            isinstance(error.__cause__, AeorError) and is_unsupported_by_node(error.__cause__)
        ):
            raise
        text = (
            f"{target.url} runs an older version that does not support invitation codes. "
            "Upgrade it first"
        )
        raise CommandError(text, Exit.NOT_FOUND) from error


def _resolve_invited_folder(
    text: str, caller: RequestOptions, *, has_service: bool, may_merge: bool
) -> tuple[TargetNode, TreePath]:
    """Resolve a folder argument to a node and a path on it."""
    is_url = text.startswith(_URL_SCHEMES)
    local = None if is_url else parse_local(RawValue(text, "PATH"))
    is_local = local is not None and local.is_dir()
    found = find_local_path(text) if is_local else None
    is_only_local = is_local_spelling(text) or text.startswith("~")
    remote = None if is_only_local else parse_server_path(text, caller)
    if found is not None and remote is not None and remote.path == found.path:
        remote = None
    if remote is not None:
        _reject_private_folder(remote.node, remote.path)
    exists_remotely = remote is not None and (
        remote.path == ROOT
        or run_with_client(remote.node, lambda client: is_folder(client, remote.path))
    )
    if is_local and exists_remotely and not _ask_if_local(text):
        is_local = False
    if not is_local:
        if remote is not None and exists_remotely:
            return remote.node, remote.path
        if local is not None and local.exists():
            raise CommandError(
                f"{local} is a file; specify the folder that contains it", Exit.USAGE
            )
        where = "" if is_url else " here, nor on the node"
        raise CommandError(f"there is no folder {escape_unprintable(text)}{where}", Exit.NOT_FOUND)
    if found is not None:
        node = resolve_folder_target((found.status.url,), caller.key, found.status.profile)
        _reject_private_folder(node, parse(found.path))
        _finish_setup(Path(found.status.local), has_service=has_service, quiet=caller.as_json)
        return node, parse(found.path)
    return _set_up_sync(local or Path(), caller, has_service=has_service, may_merge=may_merge)


def _reject_private_folder(node: TargetNode, path: TreePath) -> None:
    """Reject a private folder, since an invitation's key would reach only its marker file."""
    reason = (
        "an invitation code cannot unlock it. For a passphrase and an API key: aeorsync "
        "private invite"
    )
    require_unencrypted_path(ServerPath(node, path, is_folder=False), reason)


def _ask_if_local(text: str) -> bool:
    """Ask whether the local folder or the remote folder of the same name is meant."""
    if not sys.stdin.isatty():
        raise CommandError(
            f"{text} exists both locally and on the node: write ./{text} for the local "
            "folder, or the URL of the remote one",
            Exit.USAGE,
        )
    return ask_yes_no(f"{text} exists both locally and on the node. Use the local folder?")


def _finish_setup(local: Path, *, has_service: bool, quiet: bool) -> None:
    """Finish the set-up of a listed folder, unless a process is syncing it already."""
    from aeorsync.cli.devices.folder_setup import (  # noqa: PLC0415
        configured_folders,
        is_actively_syncing,
        start_syncing,
    )
    from aeorsync.cli.devices.service import sync_service, update_restart_rules  # noqa: PLC0415

    for folder in (one for one in configured_folders() if one.local == local):
        if not is_actively_syncing(folder):
            _warn_of_service_limits(
                local, start_syncing(folder, has_service=has_service, quiet=quiet)
            )
        elif has_service:
            update_restart_rules(sync_service())


def _set_up_sync(
    local: Path, caller: RequestOptions, *, has_service: bool, may_merge: bool
) -> tuple[TargetNode, TreePath]:
    """Set up the sync of a local folder with the folder of the same name on the node."""
    from aeorsync.cli.devices.folder_setup import (  # noqa: PLC0415
        configured_folders,
        require_valid_location,
        set_up_folder,
    )

    try:
        path = parse(f"/{local.name}")
    except BadRequestError as error:
        raise CommandError(f"{local}: {error.message}", Exit.USAGE) from error
    node = caller.node.at_named_node()  # which must have the folder when it issues the code
    _reject_private_folder(node, path)
    for other in configured_folders():
        if other.remote == RemoteLocation(node.url, path) and other.local != local:
            text = (
                f"{path} on the node is already synced with {other.local}, and the two would "
                "be mixed"
            )
            raise CommandError(f"{text}; nothing was sent. Rename {local} first", Exit.USAGE)
    is_listed = any(other.local == local for other in configured_folders())
    if not is_listed:
        require_valid_location(local)
        if not run_with_client(node, lambda client: is_folder(client, path)):
            _create_remote_folder(node, path, local)
        elif not may_merge:
            _confirm_merge(node, path, local)
    setup = set_up_folder(
        node, path, local, may_write=True, has_service=has_service, quiet=caller.as_json
    )
    _warn_of_service_limits(local, setup.stays)
    return node, path


def _create_remote_folder(node: TargetNode, path: TreePath, local: Path) -> None:
    """Create the folder on the node. This shows that the key may, before the folder is listed."""
    try:
        run_with_client(node, lambda client: client.mkdir(path))
    except CommandError as error:
        cause = error.__cause__
        if isinstance(cause, ReadOnlyError) or not isinstance(cause, NotFoundError | DeniedError):
            raise
        raise CommandError(
            f"this computer's key may not create {path} on the node, so {local} cannot be shared"
            f" from here; nothing was changed. Create {path} on the computer that invited you,"
            " invite this one to it, and accept that invitation into this folder",
            Exit.NODE_REFUSED,
        ) from error


def _confirm_merge(node: TargetNode, path: TreePath, local: Path) -> None:
    """Ask before a local folder is merged into one of the node that is public or not empty."""
    from aeorsync.cli.admin.key_names import list_visible_keys  # noqa: PLC0415

    links = (
        key["public_link"] for key in list_visible_keys(node)["items"] if "public_link" in key
    )
    is_public = any(
        link["state"] == "open" and not link["hand_in"] and is_inside(path, TreePath(link["path"]))
        for link in links
    )
    if not is_public and run_with_client(node, lambda client: _is_empty(client, path)):
        return
    readers = "anyone with its public link" if is_public else f"everyone with access to {path}"
    text = escape_unprintable(
        f"{path} exists on the node already. {local} would be merged with it, and {readers}"
        " could read your files."
    )
    if not (sys.stdin.isatty() and ask_yes_no(f"{text} Merge them?")):
        advice = "To keep them apart, rename the folder here first. To merge them, add --yes"
        raise CommandError(f"{text} Nothing was sent. {advice}", Exit.USAGE)


async def _is_empty(client: "BaseClient", path: TreePath) -> bool:
    async with aclosing(client.list(path, after="")) as entries:
        return await anext(entries, None) is None


def _warn_of_service_limits(local: Path, manager: "ServiceManager | None") -> None:
    from aeorsync.cli.devices.folder_setup import describe_missing_service  # noqa: PLC0415
    from aeorsync.cli.devices.service import print_service_limits  # noqa: PLC0415

    if manager is None:
        print_lines(Text(describe_missing_service(local), "yellow"), err=True)
    print_service_limits(manager)


def _print_invitation(invitation: "JsonOf[InvitationMade]") -> None:
    until = datetime.fromtimestamp(invitation["expires_at"] / 1000, UTC).astimezone()
    print_lines(
        Text.assemble(
            "On the other computer:  ", (escape_unprintable(invitation["command"]), "bold")
        )
    )
    if outside := invitation.get("outside_command"):
        print_lines(
            Text.assemble("From another network:   ", (escape_unprintable(outside), "bold"))
        )
    if invitation["url"].startswith("http:"):
        from aeorsync.cli.admin.trust import UNENCRYPTED_WARNING  # noqa: PLC0415  # loads HTTP

        print_lines(
            Text(UNENCRYPTED_WARNING.format(escape_unprintable(invitation["url"])), "yellow"),
            err=True,
        )
    text = f"The code works once, until {until:%H:%M}."
    if invitation["path"] is None or not sys.stdout.isatty():
        print_lines(Text(text))
        return
    print_lines(Text(f"{text} Or scan this with a phone:"))
    print_lines(
        Text(
            _render_qr_code(f"{invitation['url']}/console/#sign-in={invitation['code']}"),
            "bright_white on black",
        )
    )


def _render_qr_code(link: str) -> str:
    """Return a QR code as lines of text."""
    import segno  # noqa: PLC0415  # for this alone

    drawn = io.StringIO()
    segno.make(link, error="l", micro=False).terminal(drawn, border=2, compact=True)
    return drawn.getvalue().rstrip("\n")


def _wait_for_redemption(
    node: TargetNode, invitation: "JsonOf[InvitationMade]", *, may_write: bool
) -> None:
    """Wait until the code is redeemed, and report who redeemed it."""
    url_path = f"/invitations/{invitation['code'].partition('-')[0]}"

    async def poll_until_closed(client: "BaseClient") -> "JsonOf[InvitationState]":
        while True:
            state: JsonOf[InvitationState] = await client.call("GET", url_path)
            if state["state"] != "open":
                return state
            await asyncio.sleep(_POLL_INTERVAL_S)

    state = run_with_client(node, poll_until_closed)
    name = escape_unprintable(state["label"] or "")
    if state["state"] == "ended":
        reason = "after three wrong attempts" if not state["tries_left"] else "unused"
        raise CommandError(f"The code has expired {reason}. Run this command again for a new one")
    if invitation["path"] is None:
        print_lines(Text(f"{name} joins the cluster."))
        return
    try:
        devices = cast("JsonOf[DevicesReply]", send_request(node, "GET", "/devices"))["items"]
    except CommandError:  # an older node has no devices
        devices = []
    key_id, path = state["key_id"] or "", invitation["path"]
    folders = (folder for one in devices if one["id"] == key_id for folder in one["folders"])
    can_write = next((one["may_write"] for one in folders if one["path"] == path), may_write)
    what = f"It may {'read and change' if can_write else 'read'} {escape_unprintable(path)}"
    if can_write and not may_write:
        what += ", because of an earlier invitation"
    undo = _revoke_command(node, devices, key_id, name, path)
    print_lines(Text(f"{name} is connected. {what}; to revoke its access: {undo}"))


def _revoke_command(
    node: TargetNode, devices: "list[JsonOf[DeviceItem]]", key_id: str, name: str, path: str
) -> str:
    """Return the command that undoes an invitation, and leaves the guest's other folders."""
    guest = next((one for one in devices if one["id"] == key_id), None)
    if guest is None or (guest["may_revoke"] and len(guest["folders"]) <= 1):
        return node_command(node, "keys", "revoke", name)
    is_unique = sum(one["name"] == name for one in devices) == 1
    return node_command(node, "devices", "revoke", name if is_unique else key_id, "--folder", path)
