"""``aeorsync keys``: manages the API keys of a cluster.

The user names a key by its id, the beginning of the id (at least 8 characters) or its label. If
this fits no key or several, the command fails and changes nothing. With a root key the commands
apply to all keys, otherwise to the user's own.
"""

import sys
from typing import TYPE_CHECKING, Annotated, Final
from urllib.parse import urlencode
from uuid import UUID

from rich.console import RenderableType
from rich.table import Table
from rich.text import Text

from aeorsync.cli.admin.key_names import (
    find_key,
    key_state,
    list_all_users_keys,
    list_visible_keys,
    warn_of_numbered_keys,
)
from aeorsync.cli.admin.rules import (
    AccessOptions,
    absolute_paths,
    format_rules,
    warn_of_unmatched_denials,
)
from aeorsync.cli.admin.suspensions import (
    confirm_uploads,
    find_suspension,
    list_suspensions,
    render_suspensions,
)
from aeorsync.cli.admin.unconfirmed_nodes import warn_of_unconfirmed_nodes
from aeorsync.cli.admin.unmatched_paths import (
    advise_denying_folders,
    warn_of_unmatched_denied_paths,
)
from aeorsync.cli.admin.users import find_user_id
from aeorsync.cli.commands import Commands, UsageError, argument, flag, option
from aeorsync.cli.devices.revocation import revoke_device
from aeorsync.cli.node_requests import escape_json
from aeorsync.cli.output.confirm import YesOption, confirm, confirm_at_terminal
from aeorsync.cli.output.text import join_printable, make_table
from aeorsync.cli.people.requests import is_signed_in
from aeorsync.cli.printing import print_notice, print_text
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.auth.expiry import NEVER_MS
from aeorsync.core.times import utc_datetime
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.keys import KeyItem, KeyMade, KeyRevoked, KeyUpdated
    from aeorsync.wire.suspensions import ResumeReply

EPILOG: Final = """\
Examples:

aeorsync keys create laptop --user ada

aeorsync keys create guest --read docs/public --days 30

aeorsync keys create admin --root

aeorsync keys create upload --rule '/inbox/**=c---l---'

aeorsync keys revoke guest

aeorsync keys resume guest

aeorsync keys resume bo --deny docs/people
"""
_ROOT_USER_ID: Final = str(UUID(int=0))

KeyArgument = Annotated[str, argument("KEY", "Key id, id prefix or label.")]

commands = Commands()


@commands.group("keys", EPILOG)
def keys() -> None:
    """Create, list, resume and revoke API keys."""


@keys.command("list")
def list_keys(
    *,
    revoked: Annotated[bool, flag("--revoked", "Include revoked and expired keys.")] = False,
    caller: RequestOptions,
) -> None:
    """List your keys, oldest first, and their suspensions. A root key lists those of all users."""
    reply = list_visible_keys(caller.node)
    now = SystemClock().now_ms()
    if not revoked:
        reply["items"] = [one for one in reply["items"] if key_state(one, now) == "works"]
    none = Text("no keys", "dim")
    suspensions = list_suspensions(caller.node)
    caller.show(
        {**reply, "suspensions": suspensions} if suspensions else reply,
        lambda _: [
            _keys_table(escape_json(reply)["items"], now) if reply["items"] else none,
            *render_suspensions(suspensions, caller.node),
        ],
    )


@keys.command("resume", epilog=EPILOG)
def resume(
    name: Annotated[str, argument("NAME", "Id or name of the link, device, key or user.")],
    path: Annotated[str | None, argument("PATH", "The suspended path, if it has several.")] = None,
    *,
    deny: Annotated[
        list[str] | None,
        option("--deny PATH", "Deny the new path of a vanished item."),
    ] = None,
    yes: YesOption = False,
    caller: RequestOptions,
) -> None:
    """End a suspension, so that the access applies to what is at its path now.

    Access is suspended when another file or folder takes the place of a shared one, or when a
    denied one vanishes. aeorsync keys list shows the suspensions.

    For a denied item, the command lists the recent uploads in a terminal, and asks before it
    resumes. The paths of --deny are denied in the same step. A path that does not exist yet
    needs a confirmation, or --yes.
    """
    node, denied = caller.node, absolute_paths(deny or ())
    item = find_suspension(node, name, path)
    body: dict[str, object] = {"id": item["id"], "path": item["path"]}
    if denied:
        body["deny"] = denied
    if item["reason"] == "denied_item_lost" and sys.stdin.isatty() and not yes:
        body |= confirm_uploads(node, item, denied)
    elif warn_of_unmatched_denied_paths(node, denied):
        confirm("Deny a path that is not uploaded yet, and resume?", assume_yes=yes)
    reply: JsonOf[ResumeReply] = caller.request("POST", "/auth/suspensions/resume", body)
    holder = "access of" if reply["holder"] == "user" else reply["holder"]
    subject = escape_unprintable(f"the {holder} {reply['label']}")
    denials = f". Now denied: {join_printable(denied)}" if denied else ""
    if reply["is_still_suspended"]:
        raise CommandError(
            f"this suspension has ended, but {subject} has another one{denials}. To see it: "
            + node_command(node, "keys", "list"),
            Exit.ATTENTION,
        )
    scope = "" if reply["reason"] == "denied_item_lost" else f" for {reply['path']}"
    caller.report(reply, f"{subject} is resumed{escape_unprintable(scope)}{denials}")


@keys.command("create", epilog=EPILOG)
def create(
    label: Annotated[str | None, argument("LABEL", "Label for the key.")] = None,
    *,
    user: Annotated[
        str | None, option("--user USER", "Name or id of the key's owner. (default: you)")
    ] = None,
    days: Annotated[
        int | None, option("--days", "Days until the key expires. (default: 730)", min=1, max=3650)
    ] = None,
    rules: AccessOptions,
    root: Annotated[bool, flag("--root", "Create a root key, which has full access.")] = False,
    caller: RequestOptions,
) -> None:
    """Create an API key and show it once.

    The new key never has more permissions than the key that creates it. A key without rules has
    all of its user's permissions. For root that means full access, so confirm with --root. For a
    person who is signed in, it is an app password, such as for WebDAV.
    """
    api_rules = rules.to_api_rules() or []
    has_callers_access = not api_rules and user is None
    if root and not has_callers_access:
        raise UsageError("--root cannot be combined with rules or --user")
    node = caller.node
    should_confirm = has_callers_access and not root and sys.stdin.isatty()
    is_login = has_callers_access and is_signed_in(node)
    expects_root_key = root or should_confirm
    if expects_root_key and not is_login and list_all_users_keys(node) is not None:
        question = (
            "Without --read, --write or another rule, the key has full access. Create a root key?"
        )
        confirm(question, assume_yes=root)
    elif root:
        raise CommandError("only a root key without rules can create root keys", Exit.NODE_REFUSED)
    body: dict[str, object] = {"rules": api_rules, **rules.rule_fields()}
    if label is not None:
        body["label"] = label
    if days is not None:
        body["expires_in_days"] = days
    if user is not None:
        body["user_id"] = find_user_id(node, user)
    created: JsonOf[KeyMade] = caller.request("POST", "/auth/keys", body)
    caller.show(created, _render_created_key)
    for text in created.get("warnings", ()):
        print_notice(f"warning: {text}")
    warn_of_unmatched_denials(node, api_rules)
    advise_denying_folders(node, absolute_paths(rules.deny or ()))
    if _is_root_key(created) and not expects_root_key:
        text = "warning: a root key was created because no rule was given; pass --root to confirm"
        undo = node_command(node, "keys", "revoke", created["key_id"])
        print_text(f"{text}. To revoke it: {undo}", err=True)


@keys.command("revoke", epilog=EPILOG)
def revoke(
    name: KeyArgument,
    *,
    with_descendants: Annotated[
        bool, flag("--with-descendants", "Also revoke all keys created with this key.")
    ] = False,
    yes: YesOption = False,
    caller: RequestOptions,
) -> None:
    """Revoke a key permanently.

    This node rejects the key immediately, and the command names any node that has not confirmed
    the change. Asks for confirmation in a terminal, and always if you revoke the key you are
    using.

    A device's key is revoked with everything that the device made, as by aeorsync devices revoke.
    """
    found = find_key(caller.node, name)

    def ask(question: str) -> None:
        if found["is_current"]:
            confirm("This is the key you are using. Revoke it?", assume_yes=yes)
        else:
            confirm_at_terminal(question, assume_yes=yes)

    if found.get("is_device"):
        ended = key_state(found, SystemClock().now_ms()) != "works"
        revoke_device(caller.node, found["key_id"], ask, has_ended=ended, as_json=caller.as_json)
        return
    ask(f"Revoke the key {escape_unprintable(name)} permanently?")
    query = urlencode({"with_made": str(with_descendants).lower()})
    reply: JsonOf[KeyRevoked] = caller.limit_access(
        "DELETE", f"/auth/keys/{found['key_id']}?{query}"
    )
    caller.show(reply, _render_revoked_key)
    if "public_link" not in found:
        warn_of_numbered_keys(caller.node, found["key_id"], found["label"])
    warn_of_unconfirmed_nodes(reply)


@keys.command("rename", epilog=EPILOG)
def rename(
    name: KeyArgument,
    label: Annotated[str, argument("LABEL", "The new label.")],
    *,
    caller: RequestOptions,
) -> None:
    """Change the label of a key."""
    url_path = f"/auth/keys/{find_key(caller.node, name)['key_id']}"
    reply: JsonOf[KeyUpdated] = caller.request("PATCH", url_path, {"label": label})
    caller.show(reply, lambda it: [Text(f"key {it['key_id']} is now labeled {it['label']}")])


def _render_created_key(reply: JsonOf[KeyMade]) -> list[RenderableType]:
    until = (
        "you revoke it" if reply["expires_at"] >= NEVER_MS else _format_date(reply["expires_at"])
    )
    parts: list[RenderableType] = [
        Text(reply["key"], "bold"),
        Text(f"shown only once: keep it safe. It is valid until {until}"),
        Text(f"id {reply['key_id']}", "dim"),
    ]
    if _is_root_key(reply):
        parts.append(
            Text("a root key without rules: it has the same permissions as your key", "yellow")
        )
        parts.append(
            Text("for a program that syncs one folder, such as AeorDB's desktop client, create a")
        )
        parts.append(Text("limited one instead: aeorsync keys create NAME --write /that/folder"))
    return parts


def _is_root_key(key: JsonOf[KeyMade]) -> bool:
    """Whether a new key belongs to root and has no rules."""
    return key["user_id"] == _ROOT_USER_ID and not key["rules"]


def _keys_table(keys: list[JsonOf[KeyItem]], now: int) -> Table:
    rows = make_table("KEY", "USER", "EXPIRES", "PERMISSIONS", no_wrap={"KEY", "EXPIRES"})
    for one in keys:
        name = Text(one["label"] or "-", "bold")
        if one["is_current"]:
            name.append(" (this one)", "green")
        state = key_state(one, now)
        until = _format_date(one["expires_at"]) if state == "works" else state
        rows.add_row(
            name.append(f"\n{one['key_id']}", "not bold"),
            Text(one["username"] or "(deleted)"),
            Text(until, "" if state == "works" else "red"),
            Text(_format_permissions(one)),
        )
    return rows


def _format_permissions(key: JsonOf[KeyItem]) -> str:
    """Return the rules of a key, one on each line."""
    lines = [format_rules(key["rules"])] if key["rules"] else []
    if key.get("login"):
        return "an app password" if key["login"] == "app" else "signed in"
    if key.get("is_device"):
        lines.insert(0, "a device's folders")
    if key["bounds"]:
        lines.append("limited by the rules of the key that created it")
    if lines:
        return "\n".join(lines)
    return "everything" if key["user_id"] == _ROOT_USER_ID else "same as its user"


def _render_revoked_key(reply: JsonOf[KeyRevoked]) -> list[RenderableType]:
    others = reply["others"]
    more = f", along with {others} created with it" if others else ""
    return [Text(f"key {reply['key_id']} is revoked{more}")]


def _format_date(ms: int) -> str:
    return "never" if ms >= NEVER_MS else utc_datetime(int(ms)).strftime("%Y-%m-%d")
