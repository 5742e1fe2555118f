"""``aeorsync password``, and signing in with a password."""

import socket
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, cast

import typer
from rich.text import Text

from aeorsync.cli.admin.unconfirmed_nodes import warn_of_unconfirmed_nodes
from aeorsync.cli.commands import Commands, UsageError, flag
from aeorsync.cli.devices.revocation import describe_ending
from aeorsync.cli.people.requests import fetch_person, send_person_request
from aeorsync.cli.printing import print_escaped_warning, print_notice, print_text
from aeorsync.cli.secret_input import read_secret_line
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.profiles import Profiles
from aeorsync.config.requests import error_text
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.addresses import is_loopback_url
from aeorsync.core.plurals import format_count
from aeorsync.errors import BadRequestError, UnauthorizedError
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.invitations import MAX_DEVICE_KEYS

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.devices import Ending
    from aeorsync.wire.users import LoginMade, PasswordSet

EPILOG: Final = """\
Examples:

aeorsync password

aeorsync password --sign-out-others

Without a terminal, the current password, if one is needed, and then the new one
are read from standard input, one on each line.
"""
_NEW_PASSWORD_PROMPT: Final = "New password (at least 12 characters)"  # noqa: S105
_NO_PASSWORD_ADVICE: Final = (
    "Without a password, each new device needs a code. So does a browser that you have not used "  # noqa: S105
    "for 30 days, because it is signed out. To set one: aeorsync password"
)

commands = Commands()


@commands.command("password", epilog=EPILOG)
def password(
    *,
    sign_out_others: Annotated[
        bool,
        flag(
            "--sign-out-others",
            "Sign out your other devices and apps, and end the links that they made.",
        ),
    ] = False,
    caller: RequestOptions,
) -> None:
    """Set your password.

    With it, you can sign in on any computer or phone without a code. If you have lost it, ask an
    administrator for a new code, sign in with that, and run this command within an hour.
    """
    node = caller.node
    _require_encryption(node.url)
    person = fetch_person(node)
    if person["login"] != "person":
        raise CommandError(
            "this computer is not signed in as a person, so it has no password. An administrator "
            "can add you: aeorsync invite --person NAME",
            Exit.NODE_REFUSED,
        )
    current = read_secret_line("Current password") if person["needs_current_password"] else None
    new = (_ask_new_password if sys.stdin.isatty() else read_secret_line)(_NEW_PASSWORD_PROMPT)
    body = {"password": new, "current": current, "sign_out_others": sign_out_others}
    reply: JsonOf[PasswordSet] = send_person_request(
        node, "PUT", "/auth/password", body, limits_access=True
    )
    text = escape_unprintable(f"The password of {person['name']} is set.")
    if sign_out_others:
        text += f" {format_count(reply['signed_out'], 'other device')} signed out."
    lines = describe_ending(cast("JsonOf[Ending]", reply), "Revoked too:")
    caller.show(reply, lambda _: map(Text, [text, *lines]))
    warn_of_unconfirmed_nodes(reply)


def offer_password(node: TargetNode) -> None:
    """In a terminal, ask a person who has just used a code for a password."""
    if not sys.stdin.isatty() or not _is_encrypted(node.url):
        return
    try:
        person = fetch_person(node)
        if person["login"] != "person" or person["needs_current_password"]:
            return
        action = "Replace your" if person["has_password"] else "Choose a"
        if new := _ask_new_password(f"{action} password (12 characters or more; Enter skips)", ""):
            replaces = person["has_password"]
            reply: JsonOf[PasswordSet] = send_person_request(
                node, "PUT", "/auth/password", {"password": new}, limits_access=replaces
            )
            print_text("Your password is set.", err=True)
            if replaces:
                warn_of_unconfirmed_nodes(reply)
        elif not person["has_password"]:
            print_notice(_NO_PASSWORD_ADVICE)
    except typer.Abort:  # the code is used up, so the caller must still store its login
        print_notice("No password was set. To set one: aeorsync password")
    except CommandError as error:
        text = f"No password was set: {error.message}. To try again: aeorsync password"
        print_escaped_warning(text)


def _ask_new_password(prompt: str, default: str | None = None) -> str:
    """Ask until a valid password is typed twice. With an empty ``default``, Enter returns that."""
    from aeorsync.core.auth.people import check_password  # noqa: PLC0415  # loads PyNaCl

    while new := typer.prompt(prompt, default, hide_input=True, show_default=False, err=True):
        try:
            if check_password(new) == read_secret_line("Repeat the password"):
                break
            print_notice("The two passwords differ.")
        except BadRequestError as error:
            print_notice(error.message)
    return str(new)


def sign_in(url: str, cluster_ca: Path | None, name: str) -> TargetNode:
    """Ask for a person's password, and exchange it for a login at a verified node."""
    _require_encryption(url)
    secret = read_secret_line(f"Password of {escape_unprintable(name)}")
    # Only a node that the same authority has verified may see this computer's keys.
    logins = [login for login in Profiles.for_current_user().all() if login.key]
    own = [
        login.key
        for login in logins
        if login.cluster_ca == cluster_ca and (cluster_ca is not None or login.url == url)
    ]
    body = {
        "username": name,
        "password": secret,
        "name": socket.gethostname().partition(".")[0],
        "device_keys": list(dict.fromkeys(own))[:MAX_DEVICE_KEYS],
    }
    anonymous = TargetNode(url, None, cluster_ca).at_exact_url()
    try:
        login: JsonOf[LoginMade] = send_person_request(anonymous, "POST", "/auth/logins", body)
    except CommandError as error:
        if not isinstance(error.__cause__, UnauthorizedError):
            raise
        raise CommandError(error_text(error.__cause__), Exit.NODE_REFUSED) from error
    return TargetNode(url, login["key"], cluster_ca)


def _is_encrypted(url: str) -> bool:
    return url.startswith("https:") or is_loopback_url(url)


def _require_encryption(url: str) -> None:
    if not _is_encrypted(url):
        raise UsageError(
            f"the connection to {url} is not encrypted, so no password was sent. Use a code, or "
            "start the node with --tls auto"
        )
