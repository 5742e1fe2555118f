"""``aeorsync share``: shares with a person (`cli.people.shares`), or by a public link.

    https://files.example/s/q7Rk2mVx9TzWc4HnYb8LpA    view and download, until 21 January

A link is an API key, so ``aeorsync keys`` lists it and ``aeorsync keys revoke`` revokes it.
"""

from dataclasses import dataclass
from ipaddress import ip_address
from typing import TYPE_CHECKING, Annotated, Final, cast
from urllib.parse import urlsplit

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.admin.key_names import list_visible_keys
from aeorsync.cli.amounts import parse_size
from aeorsync.cli.commands import Commands, UsageError, flag, option
from aeorsync.cli.file_client import hint_if_not_synced_yet
from aeorsync.cli.files.completion import path_argument
from aeorsync.cli.node_requests import escape_json
from aeorsync.cli.output.tables import format_time_ago
from aeorsync.cli.output.text import aligned_lines
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.pending_upload import wait_for_upload
from aeorsync.cli.people.reach import list_other_access, render_access
from aeorsync.cli.people.shares import (
    PersonOptions,
    format_day,
    list_shares,
    render_shares,
    share_with_people,
)
from aeorsync.cli.printing import print_escaped_warning
from aeorsync.cli.private.opening import require_unencrypted_path
from aeorsync.cli.secret_input import read_secret_line
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.requests import JsonResponse, send_request
from aeorsync.core.plurals import format_count
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.keys import KeyItem
    from aeorsync.wire.public_links import PublicLinkMade

EPILOG: Final = """\
Examples:

aeorsync share /photos --with Bo --edit

aeorsync share /photos --with Bo --stop

aeorsync share /photos

aeorsync share /plan.pdf --days 7 --password

aeorsync share /inbox --upload --title 'Photos for the yearbook'

aeorsync share --list

aeorsync keys revoke 'Photos for the yearbook'
"""
_THIS_MACHINE: Final = "on this machine"
_CREATED_LINK_FIELDS: Final = ("url", "key_id", "path", "title", "hand_in", "expires_at")

commands = Commands()


@dataclass(frozen=True)
class LinkOptions:
    """The options that configure a public link."""

    upload: Annotated[
        bool, flag("--upload", "Create an upload link. Visitors cannot see any files.")
    ] = False
    title: Annotated[
        str | None,
        option("--title TEXT", "Title of the link's page. (default: the file or folder name)"),
    ] = None
    days: Annotated[
        int | None,
        option("--days", "Days until it ends. (default: 30 for a link)", min=1, max=3650),
    ] = None
    minutes: Annotated[
        int | None,
        option("--minutes", "Minutes until the link expires, instead of --days.", min=1),
    ] = None
    password: Annotated[
        bool, flag("--password", "Require a password, read from a prompt or standard input.")
    ] = False
    downloads: Annotated[
        int | None, option("--downloads", "Maximum number of downloads.", min=1)
    ] = None
    quota: Annotated[
        str | None,
        option("--quota SIZE", "With --upload: maximum total size. (default: 10GB)"),
    ] = None

    def request_body(self, path: str) -> dict[str, object]:
        """Return the request body that creates a link to a path."""
        link = {
            "path": path,
            "hand_in": self.upload,
            "title": self.title,
            "password": read_secret_line("Password", is_new=True) if self.password else None,
            "downloads": self.downloads,
            "space": None if self.quota is None else parse_size(self.quota, "--quota"),
        }
        return {
            "public_link": link,
            "expires_in_days": self.days,
            "expires_in_minutes": self.minutes,
        }


@commands.command("share", epilog=EPILOG)
def share(
    path: Annotated[
        str | None,
        path_argument("PATH", "A file or folder on the server, or in a synced folder."),
    ] = None,
    *,
    person: PersonOptions,
    wish: LinkOptions,
    is_list: Annotated[bool, flag("--list", "List shares, links and other access.")] = False,
    caller: RequestOptions,
) -> None:
    """Share with a person, or by link.

    A person gets the file or folder on all of their devices at once. Without --with, the command
    creates a public link, for viewing, downloading or uploading without signing in.
    """
    has_options = (wish, person) != (LinkOptions(), PersonOptions())
    if is_list == (path is not None) or (is_list and has_options):
        raise UsageError("specify a path to share, or --list on its own")
    if person != PersonOptions() and (not person.names or wish != LinkOptions(days=wish.days)):
        text = "--edit, --stop and --with-history need --with, and only --days also applies to it"
        raise UsageError(text)
    if path is None:
        _print_list(caller)
        return
    target = resolve_path(path, caller)
    if not person.stop:
        wait_for_upload(target)
    if person.names:
        share_with_people(target, person, wish.days, caller)
        return
    require_unencrypted_path(
        target, "nodes cannot decrypt it for a public link; see aeorsync private invite"
    )
    with hint_if_not_synced_yet(target):
        response: JsonResponse = send_request(
            target.node, "POST", "/auth/keys", wish.request_body(target.path)
        )
    created = cast("JsonOf[PublicLinkMade]", response)
    shown = {name: response[name] for name in _CREATED_LINK_FIELDS}
    caller.show(shown, lambda _: _render_created_link(escape_json(created)))
    for text in created.get("warnings", ()):
        print_escaped_warning(text)


def _print_list(caller: RequestOptions) -> None:
    keys = [key for key in list_visible_keys(caller.node)["items"] if "public_link" in key]
    shares = list_shares(caller.node)
    shown: dict[str, object] = {"items": [_link_summary(key) for key in keys]}
    if shares:
        shown["shares"] = shares
    lines = [*render_shares(escape_json(shares)), *_render_link_list(escape_json(keys))]
    if other_access := list_other_access(caller.node, {key["key_id"] for key in keys}):
        shown["other_access"] = other_access
    for folder, items in other_access.items():
        lines += [Text(), Text(f"Also with access in {escape_unprintable(folder)}:")]
        lines += render_access(caller.node, escape_json(items))
    caller.show(shown, lambda _: lines)


def _link_summary(key: JsonOf[KeyItem]) -> JsonResponse:
    link = key["public_link"]
    return {
        "url": link["url"],
        "key_id": key["key_id"],
        "path": link["path"],
        "title": link["title"],
        "hand_in": link["hand_in"],
        "expires_at": key["expires_at"],
        "downloads": link["downloads"],
        "handed_in": link["handed_in"],
        "last_used_at": link["last_used_at"],
        "state": link["state"],
    }


def _render_created_link(created: JsonOf[PublicLinkMade]) -> list[RenderableType]:
    permission = "upload files" if created["hand_in"] else "view and download"
    line = Text(created["url"], "bold").append(
        f"     {permission}, until {format_day(created['expires_at'])}", "not bold"
    )
    where = _describe_reachability(created["url"])
    text = f"It works only {where}."
    if where == _THIS_MACHINE:
        text += (
            " To share it, replace the host with this machine's name or address, or start "
            "the node with --share-url."
        )
    return [line, Text(text, "yellow")] if where else [line]


def _describe_reachability(url: str) -> str:
    """Describe where a local address is reachable from. Empty for a public address."""
    host = urlsplit(url).hostname or ""
    try:
        address = ip_address(host)
    except ValueError:
        if host == "localhost":
            return _THIS_MACHINE
        return "in your network" if "." not in host or host.endswith((".local", ".lan")) else ""
    if address.is_loopback:
        return _THIS_MACHINE
    return "in your network" if address.is_private else ""


def _render_link_list(keys: list[JsonOf[KeyItem]]) -> list[RenderableType]:
    if not keys:
        return [Text("no links", "dim")]
    rows = []
    for key in keys:
        link = key["public_link"]
        is_open = link["state"] == "open"
        until = format_day(key["expires_at"]) if is_open else link["state"]
        used = (
            format_count(link["handed_in"], "file")
            if link["hand_in"]
            else format_count(link["downloads"], "download")
        )
        path = f"into {link['path']}" if link["hand_in"] else link["path"]
        url = link["url"] or f"key {key['key_id'][:8]}, by {key['username']}"
        expires = Text(until, "" if is_open else "red")
        last_used = format_time_ago(link["last_used_at"]) if link["last_used_at"] else "-"
        rows.append((link["title"], path, expires, used, last_used, url))
    return [*aligned_lines(("TITLE", "PATH", "EXPIRES", "USED", "LAST USED", "LINK"), rows)]
