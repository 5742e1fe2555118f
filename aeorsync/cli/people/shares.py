"""The part of ``aeorsync share`` that shares with people."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Final, cast
from urllib.parse import urlencode

import typer
from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.admin.disconnected_peers import warn_of_disconnected_peers
from aeorsync.cli.file_client import ServerPath, hint_if_not_synced_yet
from aeorsync.cli.node_requests import CommandError
from aeorsync.cli.output.text import (
    aligned_lines,
    format_count,
    join_printable,
    local_datetime,
    print_lines,
)
from aeorsync.cli.people.requests import OlderNodeError, send_person_request
from aeorsync.cli.private.opening import require_unencrypted_path
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.runtime.clock import SystemClock

if TYPE_CHECKING:
    from aeorsync.api.accounts.shares import ShareEnded, ShareItem, SharesReply
    from aeorsync.remote.admin import JsonOf

_SHOW_TIME_WITHIN_MS: Final = 86_400_000  # an expiry this close is shown with its time
_DISTANT_MS: Final = 9 * 365 * 86_400_000  # a share without an expiry lasts ten years
_ROLES: Final = {"view": "can view", "edit": "can edit", "own": "owns"}


@dataclass(frozen=True)
class PersonOptions:
    """The options that share with a person."""

    name: Annotated[
        str | None, typer.Option("--with", metavar="NAME", help="Share with this person.")
    ] = None
    edit: Annotated[bool, typer.Option("--edit", help="Let the person change files too.")] = False
    stop: Annotated[bool, typer.Option("--stop", help="Stop sharing with the person.")] = False
    with_history: Annotated[
        bool,
        typer.Option("--with-history", help="Also show earlier versions and deleted files."),
    ] = False


def share_with_person(
    target: ServerPath, name: str, options: PersonOptions, days: int | None, caller: RequestOptions
) -> None:
    """Create, change or end the share of a person, and print the result."""
    if options.stop:
        if options.edit or options.with_history or days:
            raise CommandError("--stop takes only PATH and --with", Exit.USAGE)
        end_share(target.node, target.path, name, caller)
        return
    require_unencrypted_path(target, "a share cannot unlock it; see aeorsync private invite")
    body = {"path": target.path, "person": name, "role": "edit" if options.edit else "view"}
    limits = {"expires_in_days": days, "with_history": options.with_history}
    with hint_if_not_synced_yet(target):
        response = send_person_request(target.node, "POST", "/auth/shares", body | limits)
    caller.show(cast("JsonOf[ShareItem]", response), _render_share)


def end_share(node: TargetNode, path: str, name: str, caller: RequestOptions) -> None:
    """End a share, and print what the person keeps."""
    url_path = f"/auth/shares?{urlencode({'path': path, 'person': name}, errors='replace')}"
    ended = cast("JsonOf[ShareEnded]", send_person_request(node, "DELETE", url_path))
    caller.show(ended, _render_ended)
    if ended["remaining"]:
        text = f"warning: they still have {join_printable(ended['remaining'])}"
        print_lines(Text(f"{text}, which includes some of these files", "yellow"), err=True)
    warn_of_disconnected_peers(node)


def list_shares(node: TargetNode) -> "list[JsonOf[ShareItem]]":
    """Return the shares that the caller may see. An older node has none."""
    try:
        return cast("JsonOf[SharesReply]", send_person_request(node, "GET", "/auth/shares"))[
            "items"
        ]
    except OlderNodeError:
        return []


def _render_share(share: "JsonOf[ShareItem]") -> list[RenderableType]:
    until = _format_end(share)
    text = f"{share['person']} {_ROLES[share['role']]} {share['path']}"
    return [Text(f"{text} until {until}." if until else f"{text}.")]


def _render_ended(ended: "JsonOf[ShareEnded]") -> list[RenderableType]:
    lines = [f"{ended['path']} is no longer shared with {ended['person']}."]
    if ended["others"]:
        made = format_count(ended["others"], "link or guest", "links or guests")
        lines.append(f"This also ends {made} that they had added.")
    return [*map(Text, lines), Text("Files that they have downloaded stay with them.", "dim")]


def render_shares(shares: "list[JsonOf[ShareItem]]") -> list[RenderableType]:
    """Return a table of shares, followed by an empty line."""
    rows = [
        (
            share["path"],
            share["person"],
            _ROLES.get(share["role"], share["role"]),
            Text("suspended", "red") if share["is_suspended"] else _format_end(share) or "-",
        )
        for share in shares
    ]
    return [*aligned_lines(("PATH", "PERSON", "ACCESS", "UNTIL"), rows), Text()] if rows else []


def _format_end(share: "JsonOf[ShareItem]") -> str:
    is_distant = share["expires_at"] - SystemClock().now_ms() > _DISTANT_MS
    return "" if is_distant else format_day(share["expires_at"])


def format_day(ms: int) -> str:
    """Return the day on which something ends, with the time if that is near."""
    day = local_datetime(ms)
    is_near = abs(ms - SystemClock().now_ms()) < _SHOW_TIME_WITHIN_MS
    return f"{day.day} {day:%B}, {day:%H:%M}" if is_near else f"{day.day} {day:%B %Y}"
