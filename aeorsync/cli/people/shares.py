"""The part of ``aeorsync share`` that shares with people."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Annotated, Any, Final
from urllib.parse import quote, urlencode

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.admin.unconfirmed_nodes import warn_of_unconfirmed_nodes
from aeorsync.cli.commands import UsageError, flag, option
from aeorsync.cli.file_client import ServerPath, hint_if_not_synced_yet, run_with_client
from aeorsync.cli.output.text import aligned_lines, join_printable, local_datetime
from aeorsync.cli.people.reach import render_access
from aeorsync.cli.people.requests import send_person_request
from aeorsync.cli.printing import print_text, print_warning
from aeorsync.cli.private.opening import private_root_of
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.requests import JsonResponse
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.auth.expiry import NEVER_MS
from aeorsync.core.home import SHARED_NAME
from aeorsync.core.plurals import format_count
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.command_lines import command_line

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.shares import ShareEnded, ShareItem, SharesReply

_SHOW_TIME_WITHIN_MS: Final = 86_400_000  # an expiry this close is shown with its time
_ROLES: Final = {"view": "can view", "edit": "can edit", "own": "owns"}


@dataclass(frozen=True)
class PersonOptions:
    """The options that share with a person."""

    names: Annotated[
        list[str] | None,
        option("--with NAME", "Share with this person, or everyone (repeatable)."),
    ] = None
    edit: Annotated[bool, flag("--edit", "Let the person change files too.")] = False
    stop: Annotated[bool, flag("--stop", "Stop sharing with the person.")] = False
    with_history: Annotated[
        bool, flag("--with-history", "Also show earlier versions and deleted files.")
    ] = False


def share_with_people(
    target: ServerPath, options: PersonOptions, days: int | None, caller: RequestOptions
) -> None:
    """Create, change or end the shares of people, and print the result."""
    names = list(dict.fromkeys(options.names or ()))
    if options.stop:
        if options.edit or options.with_history or days:
            raise UsageError("--stop takes only PATH and --with")
        end_shares(target.node, target.path, names, caller)
        return
    private_root = run_with_client(target.node, partial(private_root_of, target))
    if private_root not in {None, target.path}:
        raise CommandError(f"{private_root} is private, so it can only be shared as a whole")
    terms: dict[str, object] = {
        "path": target.path,
        "role": "edit" if options.edit else "view",
        "with_history": options.with_history,
    }
    if days:
        terms["expires_in_days"] = days

    def share(name: str) -> JsonResponse:
        # It may replace a share that allowed more.
        body = {**terms, "person": name}
        return send_person_request(target.node, "POST", "/auth/shares", body, limits_access=True)

    render = partial(_render_share, target.node, is_private=private_root is not None)
    with hint_if_not_synced_yet(target):
        _send_for_each(names, share, render, caller)
    if private_root:
        print_warning("The folder is private, so they also need its passphrase.")
        url = target.node.url + quote(private_root)
        text = f"To open it, they run: {command_line('sync', 'FOLDER', url, '--private')}"
        print_text(text, err=caller.as_json)


def end_shares(node: TargetNode, path: str, names: list[str], caller: RequestOptions) -> None:
    """End the shares of a path, and print what the people keep."""

    def end(name: str) -> JsonResponse:
        query = urlencode({"path": path, "person": name}, errors="replace")
        return send_person_request(node, "DELETE", f"/auth/shares?{query}", limits_access=True)

    _send_for_each(names, end, partial(_render_ended, node), caller)


def _send_for_each(
    names: list[str],
    send: Callable[[str], JsonResponse],
    render: Callable[[Any], list[RenderableType]],
    caller: RequestOptions,
) -> None:
    """Send one request for each person. A refusal for one of them does not stop the others."""
    if len(names) == 1:
        reply = send(names[0])
        caller.show(reply, render)
        warn_of_unconfirmed_nodes(reply)
        return
    replies = []
    errors = {}
    for name in names:
        try:
            replies.append(send(name))
        except CommandError as error:
            errors[name] = error
    caller.show({"items": replies}, lambda shown: chain.from_iterable(map(render, shown["items"])))
    warn_of_unconfirmed_nodes(*replies)
    if errors:
        text = ". ".join(f"For {name}: {error.message}" for name, error in errors.items())
        raise CommandError(text, max(error.exit_code for error in errors.values()))


def list_shares(node: TargetNode) -> list[JsonOf[ShareItem]]:
    """Return the shares that the caller may see."""
    reply: JsonOf[SharesReply] = send_person_request(node, "GET", "/auth/shares")
    return reply["items"]


def _render_share(
    node: TargetNode, share: JsonOf[ShareItem], *, is_private: bool
) -> list[RenderableType]:
    until = _format_end(share)
    end = f" until {until}" if until else ""
    person, path = share["person"], share["path"]
    other_access = share["other_access"]
    if not is_private and all(item["through"] != "ownership" for item in other_access):
        end += f', in "{SHARED_NAME}{path}"'
    others = _render_others(share["others"])
    if other_access:
        return [
            Text(f"Shared {path} with {person} to {share['role']}{end}."),
            *others,
            Text("This access applies as well:", "yellow"),
            *render_access(node, other_access),
        ]
    subject = "Everyone" if person == "everyone" else person
    return [Text(f"{subject} {_ROLES[share['role']]} it{end}."), *others]


def _render_others(count: int) -> list[Text]:
    made = format_count(count, "link or guest", "links or guests")
    return [Text(f"This also ends {made} that they had added.")] if count else []


def _render_ended(node: TargetNode, ended: JsonOf[ShareEnded]) -> list[RenderableType]:
    person = ended["person"]
    lines: list[RenderableType] = []
    if ended["remaining"]:
        kept = join_printable(ended["remaining"])
        lines.append(Text(f"The share has ended, but {person} still has {kept}.", "yellow"))
        lines += render_access(node, ended["other_access"])
    else:
        lines.append(Text(f"{ended['path']} is no longer shared with {person}."))
    if ended["is_from_group"]:
        text = (
            f"{person} gets it back at the next sign-in, unless removed from the provider's group."
        )
        lines.append(Text(text, "yellow"))
    lines += _render_others(ended["others"])
    return [*lines, Text("Files that they have downloaded stay with them.", "dim")]


def render_shares(shares: list[JsonOf[ShareItem]]) -> list[RenderableType]:
    """Return a table of shares, followed by an empty line."""
    rows = [
        (
            share["path"],
            share["person"],
            _ROLES.get(share["role"], share["role"]),
            _format_state(share),
        )
        for share in shares
    ]
    return [*aligned_lines(("PATH", "PERSON", "ACCESS", "UNTIL"), rows), Text()] if rows else []


def _format_state(share: JsonOf[ShareItem]) -> Text:
    if share["is_suspended"]:
        return Text("suspended", "red")
    if share["is_missing"]:
        return Text("deleted", "red")
    if share["is_blocked"]:
        return Text("blocked", "red")
    if share["is_from_group"]:
        return Text("while in a group")
    return Text(_format_end(share) or "-")


def _format_end(share: JsonOf[ShareItem]) -> str:
    return "" if share["expires_at"] >= NEVER_MS else format_day(share["expires_at"])


def format_day(ms: int) -> str:
    """Return the day on which something ends, with the time if that is near."""
    day = local_datetime(ms)
    is_near = abs(ms - SystemClock().now_ms()) < _SHOW_TIME_WITHIN_MS
    return f"{day.day} {day:%B}, {day:%H:%M}" if is_near else f"{day.day} {day:%B %Y}"
