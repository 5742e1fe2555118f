"""Warns of the keys, shares and folders of devices that expire soon."""

from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Final, TypedDict

from rich.text import Text

from aeorsync.cli.admin.key_names import list_visible_keys
from aeorsync.cli.output.text import format_time
from aeorsync.config.requests import send_request
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.times import DAY_MS
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.devices import DevicesReply
    from aeorsync.wire.shares import SharesReply

_WARNING_DAYS: Final = 30


class Expiry(TypedDict):
    """Access that ends at a set time."""

    name: str
    expires_at: int


def list_expiring(node: TargetNode) -> list[Expiry]:
    """Return the access that the caller may see and that expires soon, earliest first."""
    now = SystemClock().now_ms()
    return [
        Expiry(name=name, expires_at=expires_at)
        for expires_at, name in sorted(_fetch_expiries(node))
        if 0 < expires_at - now <= _WARNING_DAYS * DAY_MS
    ]


def _fetch_expiries(node: TargetNode) -> Iterator[tuple[int, str]]:
    """Yield the expiry time and the name of each key, folder of a device, and share.

    Public links and the logins of single sign-on are omitted, because they are brief by design.
    """
    with suppress(CommandError):  # a key may be refused these listings
        for key in list_visible_keys(node)["items"]:
            is_login = key.get("login")
            is_brief_login = is_login and key["expires_at"] - key["created_at"] <= DAY_MS
            is_guest = key.get("is_device") and not is_login  # its folders are listed below
            if not (key["is_revoked"] or "public_link" in key or is_brief_login or is_guest):
                yield key["expires_at"], f"the key {key['label'] or key['key_id']}"
        reply: JsonOf[DevicesReply] = send_request(node, "GET", "/devices")
        for device in reply["items"]:
            for folder in device["folders"]:
                if folder["is_granted"]:
                    yield folder["expires_at"], f"{folder['path']} on {device['name']}"
        shares: JsonOf[SharesReply] = send_request(node, "GET", "/auth/shares")
        for share in shares["items"]:
            yield share["expires_at"], f"{share['path']}, shared with {share['person']}"


def render_expiring(expiring: list[Expiry]) -> Iterator[Text]:
    """Render the warning, if anything expires soon."""
    if expiring:
        yield Text(f"  This access expires within {_WARNING_DAYS} days:", "yellow")
        for item in expiring:
            name = escape_unprintable(item["name"])
            yield Text(f"    {format_time(item['expires_at'])}  {name}", "yellow")
        yield Text("  To keep it, replace the key, or share the folder again.", "dim")
