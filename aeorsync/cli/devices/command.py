"""``aeorsync devices``: lists computers, browsers and apps, revokes them, and releases holds."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated, Final, NamedTuple, cast

from rich.console import RenderableType
from rich.padding import Padding
from rich.text import Text

from aeorsync.cli.admin.key_names import ambiguous_name_error, is_id_prefix, list_visible_keys
from aeorsync.cli.commands import Commands, argument, flag, option
from aeorsync.cli.devices.holds import release_holds
from aeorsync.cli.devices.revocation import format_access, has_left_access, revoke_device
from aeorsync.cli.file_client import parse_server_path
from aeorsync.cli.output.confirm import YesOption, confirm
from aeorsync.cli.output.tables import format_time_ago
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.requests import send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.device_reports import ClientStatus
    from aeorsync.wire.devices import DeviceFolder, DeviceItem, DevicesReply

EPILOG: Final = """\
Examples:

aeorsync devices list

aeorsync devices revoke laptop

aeorsync devices revoke laptop --folder /photos

aeorsync devices revoke old-laptop --keep-made

To add a device, or a folder to a device, use aeorsync invite.
"""
_STATE_STYLES: Final = {
    "in-sync": "green",
    "syncing": "cyan",
    "paused": "yellow",
    "held": "yellow",
    "stopped": "red",
}

commands = Commands()


@commands.group("devices", EPILOG)
def devices() -> None:
    """List your computers, phones and apps, and revoke lost ones."""


@devices.command("list")
def list_devices(*, caller: RequestOptions) -> None:
    """List the devices with their folders, and whether each folder is in sync.

    An administrator sees those of everyone. Computers that sync with an ordinary key are listed
    after the devices.
    """
    reply: JsonOf[DevicesReply] = caller.request("GET", "/devices")
    caller.show(reply, _render_devices)


@devices.command("revoke", epilog=EPILOG)
def revoke(
    name: Annotated[str, argument("NAME", "Device name, id or id prefix.")],
    *,
    folder: Annotated[
        str | None, option("--folder PATH", "Revoke only this folder of the device.")
    ] = None,
    keep_made: Annotated[
        bool, flag("--keep-made", "Keep the links, keys and devices that it made.")
    ] = False,
    yes: YesOption = False,
    caller: RequestOptions,
) -> None:
    """Revoke a device permanently, with the links, keys and devices that it made.

    The command lists all of these first and asks for confirmation. The files on the device are not
    deleted. This node rejects the device immediately, and other nodes do so after they sync.
    """
    where = None if folder is None else parse_server_path(folder, caller)
    node = caller.node if where is None else where.node
    device = _find_device(node, name)
    notice = "This is the device you are using. " if device.is_current else ""
    revoke_device(
        node,
        device.id,
        lambda question: confirm(notice + question, assume_yes=yes),
        folder=None if where is None else where.path,
        keep_made=keep_made,
        has_ended=device.has_ended,
        as_json=caller.as_json,
    )


@devices.command("release")
def release(
    name: Annotated[
        str | None, argument("[NAME]", "App name or id. Needed if several apps have held files.")
    ] = None,
    *,
    folder: Annotated[str, option("--folder PATH", "Release only this folder or file.")] = "/",
    delete: Annotated[
        bool, flag("--delete", "Let the app delete its held files, instead of uploading them.")
    ] = False,
    yes: YesOption = False,
    caller: RequestOptions,
) -> None:
    """Release the files and shares that this node holds for a Nextcloud desktop app.

    The node holds a file if its upload was refused, or would undo a deletion. It holds the app's
    deletions in a share that has returned. The command lists these first and asks for
    confirmation.
    """
    release_holds(caller, name, parse_server_path(folder, caller), delete=delete, assume_yes=yes)


class _NamedDevice(NamedTuple):
    id: str
    person: str | None
    is_current: bool = False
    has_ended: bool = False


def _find_device(node: TargetNode, name: str) -> _NamedDevice:
    matches = _find_listed_devices(node, name) or _find_ended_devices(node, name)
    if len(matches) > 1:
        choices = [f"{device.id} ({device.person or 'deleted user'})" for device in matches]
        raise ambiguous_name_error(name, choices, "devices")
    return matches[0]


def _find_listed_devices(node: TargetNode, name: str) -> list[_NamedDevice]:
    reply: JsonOf[DevicesReply] = send_request(node, "GET", "/devices")
    known = reply["items"]
    listed = [item for item in known if item["id"] == name.lower()]
    if not listed:
        listed = [item for item in known if item["name"] == name or is_id_prefix(name, item["id"])]
    return [_NamedDevice(item["id"], item["username"], item["is_current"]) for item in listed]


def _find_ended_devices(node: TargetNode, name: str) -> list[_NamedDevice]:
    """Return the retired or expired devices that have left access behind, or raise."""
    keys = list_visible_keys(node)["items"]
    matches = [
        _NamedDevice(key["key_id"], key["username"], has_ended=True)
        for key in keys
        if key.get("is_device")
        and (key["label"] == name or is_id_prefix(name, key["key_id"]))
        and has_left_access(node, key["key_id"])
    ]
    if matches:
        return matches
    if any(one["label"] == name and not (one["is_revoked"] or "is_device" in one) for one in keys):
        command = node_command(node, "keys", "revoke", name, "--with-descendants")
        text = f"{name} is an ordinary key, not a device; nothing was changed. To revoke it:"
        raise CommandError(f"{text} {command}", Exit.NOT_FOUND)
    text = f"there is no device {name}; see {node_command(node, 'devices', 'list')}"
    raise CommandError(text, Exit.NOT_FOUND)


def _render_devices(reply: JsonOf[DevicesReply]) -> Iterator[RenderableType]:
    if not reply["items"]:
        yield Text("no devices. To add one: aeorsync invite PATH", "dim")
    for number, device in enumerate(reply["items"]):
        if number:
            yield Text()
        yield Text.assemble(
            (device["name"], "bold"),
            (" (this one)" if device["is_current"] else "", "green"),
            (f"  {device['id']}", "dim"),
        )
        owner = f"user {device['username'] or '(deleted)'}"
        if (kind := device["kind"]) == "computer":
            yield from _render_status(device, owner)
        else:  # it reports nothing
            folders = (
                f"{folder['path']} ({format_access(folder)})" for folder in device["folders"]
            )
            yield _indented(Text(", ".join((owner, kind, *folders))))
            if contact := device["last_contact"]:
                yield _indented(Text(f"last contact {format_time_ago(contact)}"))
        if refusal := device["refused_upload"]:
            when, path = format_time_ago(refusal["refused_at"]), refusal["path"] or "a file"
            yield _indented(Text(f"upload of {path} refused {when}: {refusal['reason']}", "red"))
    for client in reply["clients"]:
        yield Text()
        yield Text.assemble((client["name"], "bold"), ("  not a device", "dim"))
        key = client["key_label"] or client["key_id"]
        yield from _render_status(client, f"key {key}" if key else "no key")


def _render_status(
    computer: JsonOf[DeviceItem] | JsonOf[ClientStatus], owner: str
) -> Iterator[RenderableType]:
    """Yield the lines about a device or a sync client, and about each of its folders."""
    contact, version = computer["last_contact"], computer["version"]
    facts = (
        owner,
        computer["system"],
        version and f"aeorsync {version}",
        f"last contact {format_time_ago(contact)}" if contact else "has not reported yet",
    )
    yield _indented(Text(", ".join(filter(None, facts))))
    if not computer["folders"]:
        yield _indented(Text("no folders", "dim"))
    for folder in computer["folders"]:
        state, reason = folder["state"], folder["reason"]
        grant = cast("JsonOf[DeviceFolder]", folder) if "may_write" in folder else None
        yield _indented(
            Text.assemble(
                folder["path"],
                f" ({format_access(grant)}): " if grant else ": ",
                (state.replace("-", " "), _STATE_STYLES.get(state, "dim")),
                f"; {reason}" if reason else "",
            )
        )


def _indented(line: Text) -> Padding:
    return Padding(line, (0, 0, 0, 2), expand=False)
