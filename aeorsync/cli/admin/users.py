"""``aeorsync users``: manages the users to whom API keys belong. For administrators and root.

The commands take the name or the id of a user.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Final
from urllib.parse import urlencode

from rich.console import RenderableType
from rich.table import Table
from rich.text import Text

from aeorsync.cli.admin.rules import (
    AccessOptions,
    absolute_paths,
    format_rules,
    patch_user,
    warn_of_unmatched_denials,
)
from aeorsync.cli.admin.sso import warn_of_lost_sso
from aeorsync.cli.admin.unconfirmed_nodes import merge_reports, warn_of_unconfirmed_nodes
from aeorsync.cli.admin.unmatched_paths import advise_denying_folders
from aeorsync.cli.commands import Commands, UsageError, argument, flag, option
from aeorsync.cli.devices.revocation import describe_ending
from aeorsync.cli.node_requests import escape_json
from aeorsync.cli.output.confirm import YesOption, confirm
from aeorsync.cli.output.text import make_table, print_lines, printable_text
from aeorsync.cli.people.requests import send_person_request
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.requests import JsonResponse, send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.dicts import without_none
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.devices import Ending
    from aeorsync.wire.keys import KeyMade
    from aeorsync.wire.shares import ShareEnded, ShareItem
    from aeorsync.wire.users import UserNames, UserReply, UsersReply

EPILOG: Final = """\
Examples:

aeorsync users add ada --write docs --read photos --with-key laptop

aeorsync users set ada --disable

aeorsync users set ada --admin

aeorsync users set ada --folder

aeorsync users set ada --write docs --deny docs/private

aeorsync users remove ada
"""

UserArgument = Annotated[str, argument("USER", "Name or id.")]


@dataclass(frozen=True)
class UserDetails:
    """The options that set a user's descriptive fields."""

    email: Annotated[
        str | None, option("--email", "Email address, for reference; '' to clear.")
    ] = None
    tag: Annotated[
        list[str] | None, option("--tag", "A tag (repeatable); '' to clear all tags.")
    ] = None


commands = Commands()


@commands.group("users", EPILOG)
def users() -> None:
    """Create, change and remove users."""


@users.command("list")
def list_users(*, caller: RequestOptions) -> None:
    """List the users, oldest first."""
    none = Text(
        "No users. To add one: aeorsync users add NAME --write PATH --with-key LABEL", "dim"
    )
    reply: JsonOf[UsersReply] = caller.request("GET", "/system/users")
    caller.show(
        reply,
        lambda response: [_users_table(response["items"]) if response["items"] else none],
    )


@users.command("add", epilog=EPILOG)
def add(
    name: Annotated[str, argument("NAME", "Letters, digits, spaces and . - _ + @ '")],
    *,
    notes: UserDetails,
    rules: AccessOptions,
    with_key: Annotated[
        str | None, option("--with-key LABEL", "Also create a key for the user and show it.")
    ] = None,
    caller: RequestOptions,
) -> None:
    """Create a user. The rules limit what all of the user's keys may do."""
    body = {"username": name, **_request_fields(notes), **rules.rule_fields()}
    user: JsonOf[UserReply] = caller.request("POST", "/system/users", body)
    key: JsonOf[KeyMade] | None = None
    if with_key is not None:
        key_request = {"label": with_key, "user_id": user["user_id"]}
        try:
            key = caller.request("POST", "/auth/keys", key_request)
        except CommandError as error:
            text = f"user {name} was created, but without a key: {error.message}. To create one:"
            raise CommandError(
                f"{text} {_create_key_command(caller.node, name)}", error.exit_code
            ) from error
    shown: JsonResponse = user if key is None else {**user, "key": key}
    caller.show(
        shown, lambda _: _render_added_user(escape_json(user), escape_json(key), caller.node)
    )
    warn_of_unmatched_denials(caller.node, rules.to_api_rules())
    advise_denying_folders(caller.node, absolute_paths(rules.deny or ()))


@users.command("set", epilog=EPILOG)
def change(  # noqa: PLR0913  # its options
    user: UserArgument,
    path: Annotated[
        str | None, argument("[PATH]", "With --folder: a folder on the server.")
    ] = None,
    *,
    folder: Annotated[
        bool, flag("--folder", "Give the person their own folder: PATH, or a new one.")
    ] = False,
    name: Annotated[str | None, option("--name", "The new user name.")] = None,
    notes: UserDetails,
    enable: Annotated[
        bool | None, flag("--enable/--disable", "Enable or disable the user's keys.")
    ] = None,
    admin: Annotated[
        bool | None, flag("--admin/--no-admin", "Make the person an administrator, or stop that.")
    ] = None,
    sso_subject: Annotated[
        str | None,
        option(
            "--sso-subject SUBJECT", "Link this single sign-on account to the user; '' to unlink."
        ),
    ] = None,
    rules: AccessOptions,
    no_rules: Annotated[
        bool, flag("--no-rules", "Remove the user's rules, so only each key's own rules apply.")
    ] = False,
    caller: RequestOptions,
) -> None:
    """Change a user. Rules replace all existing rules, but --deny alone only hides a path."""
    node = caller.node
    body = _patch_body(notes, rules, name=name, enable=enable, no_rules=no_rules)
    api_rules = rules.to_api_rules()
    if path is not None:
        _check_folder_path(path, has_folder_flag=folder)
    # These options are not fields of the user's record. Each has a request of its own.
    has_other_changes = folder or admin is not None or sso_subject is not None
    if not (body or has_other_changes):
        raise UsageError("no changes were specified; see --help")

    url_path = f"/system/users/{find_user_id(node, user)}"
    reply: JsonOf[UserReply]
    limiting: list[JsonResponse] = []  # the replies to the requests that may take access away
    if body:
        limits_access = enable is False or bool(api_rules)
        reply = patch_user(node, url_path, body, limits_access=limits_access)
        if limits_access:
            limiting.append(reply)
    else:
        reply = caller.request("GET", url_path)
    lines: list[RenderableType] = []
    if admin:
        lines.append(_make_administrator(node, reply["username"]))
    elif admin is False:
        ended = _end_administrator_role(node, reply["username"])
        limiting.append(ended)
        lines.append(_describe_ended_role(reply["username"], ended))
    if folder:
        lines.append(_give_folder(node, reply["username"], path))
    if sso_subject is not None:
        limiting.append(_link_sso_account(node, reply["user_id"], sso_subject))
        action = "linked" if sso_subject else "unlinked"
        lines.append(Text(f"The account was {action}."))

    if body:
        lines.insert(0, _users_table([escape_json(reply)]))
    unconfirmed = merge_reports(*limiting)
    result: JsonResponse = {**reply, "unconfirmed": unconfirmed} if unconfirmed else reply
    caller.show(result, lambda _: lines)
    warn_of_unmatched_denials(node, api_rules)
    advise_denying_folders(node, absolute_paths(rules.deny or ()))
    warn_of_unconfirmed_nodes(*limiting)


def _patch_body(
    details: UserDetails,
    rules: AccessOptions,
    *,
    name: str | None,
    enable: bool | None,
    no_rules: bool,
) -> dict[str, object]:
    """Return the fields of a user's record that the options change."""
    rule_fields = rules.patch_fields()
    if no_rules:
        if rule_fields:
            raise UsageError("give rules, or --no-rules, not both")
        rule_fields = {"rules": []}
    other_fields = without_none({"username": name, "is_active": enable})
    return {**_request_fields(details), **rule_fields, **other_fields}


def _check_folder_path(path: str, *, has_folder_flag: bool) -> None:
    is_root = not path.strip("/")
    if is_root or not has_folder_flag:
        raise UsageError("PATH needs --folder, and cannot be /")


def _link_sso_account(node: TargetNode, user_id: str, subject: str) -> JsonResponse:
    """Link a single sign-on account to a user, or unlink it if ``subject`` is empty."""
    link = {"user_id": user_id, "subject": subject or None}
    return send_person_request(node, "PUT", "/auth/sso-link", link, limits_access=True)


def _give_folder(node: TargetNode, name: str, path: str | None) -> Text:
    """Make a person the owner of a folder. The first one that they own is their own folder."""
    if path is not None:  # this refuses a file, and /, whose owner would be an administrator
        path = f"/{path.strip('/')}"
        send_request(node, "POST", "/files/mkdir", {"path": path})
    share: JsonOf[ShareItem] = send_person_request(
        node, "POST", "/auth/shares", {"path": path, "person": name, "role": "own"}
    )
    return printable_text(f"{name} now owns {share['path']}.")


def _make_administrator(node: TargetNode, name: str) -> Text:
    send_person_request(node, "POST", "/auth/shares", {"path": "/", "person": name, "role": "own"})
    warn_of_lost_sso(node, name)
    return printable_text(f"{name} is now an administrator.")


def _end_administrator_role(node: TargetNode, name: str) -> JsonOf[ShareEnded]:
    query = urlencode({"path": "/", "person": name})
    return send_person_request(node, "DELETE", f"/auth/shares?{query}", limits_access=True)


def _describe_ended_role(name: str, reply: JsonOf[ShareEnded]) -> Text:
    text = f"{name} is no longer an administrator."
    if count := reply["others"]:
        text += f" Links, keys and guests that ended with that role: {count}."
    return printable_text(text)


@users.command("remove", epilog=EPILOG)
def remove(user: UserArgument, *, yes: YesOption = False, caller: RequestOptions) -> None:
    """Delete a user and revoke all their keys. Their files on the server are kept.

    Their devices can no longer upload unsent changes.
    The command first lists what ends and what is kept, also for other users.
    To suspend a user instead, use aeorsync users set --disable.
    """
    url_path = f"/system/users/{find_user_id(caller.node, user)}"
    try:
        plan: JsonOf[Ending] = send_request(caller.node, "GET", f"{url_path}/removal")
        lines = describe_ending(plan, "This ends:")
    except CommandError as error:
        if error.exit_code != Exit.NOT_FOUND:
            raise
        # An AeorDB node lacks that route.
        lines = ["The node cannot list what ends. Keys that this user made for others end too."]
    print_lines(*map(Text, lines), err=caller.as_json)
    confirm(f"Delete the user {user} and permanently revoke all their keys?", assume_yes=yes)
    reply: JsonResponse = caller.limit_access("DELETE", url_path)
    caller.report(reply, f"deleted user {user} and revoked all their keys")
    warn_of_unconfirmed_nodes(reply)


def find_user_id(node: TargetNode, name: str) -> str:
    """Return the id of the user with this name or id."""
    from aeorsync.core.auth.users import normalize_username  # noqa: PLC0415  # loads the rules

    reply: JsonOf[UserNames] = send_request(node, "GET", "/auth/keys/users")
    users = reply["items"]
    wanted = normalize_username(name)
    ids = [user["user_id"] for user in users if normalize_username(user["user_id"]) == wanted] or [
        user["user_id"] for user in users if normalize_username(user["username"]) == wanted
    ]
    if len(ids) == 1:
        return ids[0]
    if ids:
        raise CommandError(f"{len(ids)} users are called {name}; give an id: {', '.join(ids)}")
    hint = suggest_user(node, name)
    raise CommandError(f"there is no user {name}{hint}; see aeorsync users list", Exit.NOT_FOUND)


def suggest_user(node: TargetNode, name: str) -> str:
    """Return the `suggest_username` hint for a name that no user of the node has."""
    from aeorsync.core.auth.users import suggest_username  # noqa: PLC0415  # loads the rules

    reply: JsonOf[UserNames] = send_request(node, "GET", "/auth/keys/users")
    names = (escape_unprintable(user["username"]) for user in reply["items"])
    return suggest_username(name, names)


def _request_fields(details: UserDetails) -> dict[str, object]:
    """Return the options that were given, keyed by their API field names."""
    fields: dict[str, object] = {}
    if details.email is not None:
        fields["email"] = details.email or None
    if details.tag is not None:
        fields["tags"] = [one for one in details.tag if one]
    return fields


def _create_key_command(node: TargetNode, user: str) -> str:
    return node_command(node, "keys", "create", "LABEL", "--user", user)


def _render_added_user(
    reply: JsonOf[UserReply], key: JsonOf[KeyMade] | None, node: TargetNode
) -> list[RenderableType]:
    parts: list[RenderableType] = [_users_table([reply])]
    if key is None:
        if not reply["rules"]:
            text = (
                "the user has no permissions yet: keys without rules of their own have no access"
            )
            parts.append(Text(text, "yellow"))
        text = f"create a key: {_create_key_command(node, reply['username'])}"
        return [*parts, Text(text, "dim")]
    if not reply["rules"]:
        grant = node_command(node, "users", "set", reply["username"], "--write", "PATH")
        parts.append(Text(f"the user has no permissions yet; to grant some: {grant}", "yellow"))
    return [*parts, Text(key["key"], "bold"), Text("shown only once: keep it safe")]


def _users_table(users: list[JsonOf[UserReply]]) -> Table:
    rows = make_table("USER", "STATE", "PERMISSIONS", no_wrap={"USER"})
    for one in users:
        name = Text(one["username"], "bold")
        if one["is_duplicate"]:
            name.append(" (an older user has the same name)", "yellow")
        notes = [one["user_id"], one["email"], ", ".join(one["tags"])]
        for note in filter(None, notes):
            name.append(f"\n{note}", "not bold")
        granted = format_rules(one["rules"]) or "set by shares and by each key's rules"
        permissions = "\nand within\n".join([granted, *map(format_rules, one["bounds"])])
        state = Text("active", "green") if one["is_active"] else Text("disabled", "red")
        rows.add_row(name, state, Text(permissions))
    return rows
