"""``aeorsync login`` and ``logout``: stores the URL of a server with its key, or deletes both."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer
from rich.text import Text

from aeorsync.cli.commands import Commands, argument, flag, option
from aeorsync.cli.file_client import run_with_client
from aeorsync.cli.incompatible_flags import reject_incompatible_flags
from aeorsync.cli.node_requests import JsonOption, ProfileOption
from aeorsync.cli.output.text import make_table, print_json, print_lines
from aeorsync.cli.path_syntax import expand_home
from aeorsync.cli.people.password import offer_password, sign_in
from aeorsync.cli.printing import print_text, print_warning
from aeorsync.cli.server_options import shell_server_options
from aeorsync.config import values
from aeorsync.config.profiles import Profile, check_name
from aeorsync.config.requests import error_text, send_request
from aeorsync.config.settings import (
    DEFAULT_PROFILE,
    DEFAULT_URL,
    Exit,
    Profiles,
    TargetNode,
)
from aeorsync.config.target import (
    CA_VARIABLE,
    FINGERPRINT_VARIABLE,
    ca_file_from_environment,
    expected_fingerprint,
    profile_name,
    resolve_target,
)
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.core.addresses import is_loopback_url
from aeorsync.core.auth.codes import looks_like_code
from aeorsync.core.text import decode_text
from aeorsync.errors import NotFoundError, StartupError, UnauthorizedError
from aeorsync.node.operations.setup_marker import remove_setup_marker
from aeorsync.runtime import state_files
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import user

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient

EPILOG: Final = """\
Examples:

aeorsync login nas.local --user Ada

aeorsync login nas.local

aeorsync login https://files.example:6830

aeorsync login http://localhost:6830 --profile work < key.txt

aeorsync ls / --profile work

The command asks for your name and password, or a code from aeorsync invite. For
an API key, leave the name empty. Without a terminal, it reads a code, a key or
the password of --user from standard input. The login is stored in
~/.config/aeorsync, readable only by you. Folders that someone else syncs here
keep their login. On a server whose root key was revoked, it asks nothing, and
makes a new one from the data folder.
"""
LOGOUT_EPILOG: Final = """\
Examples:

aeorsync logout

aeorsync logout --profile work
"""
_MAX_KEY_BYTES: Final = 4096

commands = Commands()


@commands.command("login", epilog=EPILOG)
def login(
    url: Annotated[
        str | None,
        argument("[URL]", f"The server. A host name implies HTTPS. (default {DEFAULT_URL})"),
    ] = None,
    *,
    person: Annotated[str | None, option("--user NAME", "Your name on the server.")] = None,
    key: Annotated[
        str | None,
        option("--key KEY", "API key. Prefer the prompt, because flags are visible in ps."),
    ] = None,
    profile: ProfileOption = None,
    cluster_ca: Annotated[
        Path | None,
        option(
            "--cluster-ca FILE", f"PEM file of certificate authorities to trust. ({CA_VARIABLE})"
        ),
    ] = None,
    fingerprint: Annotated[
        str | None,
        option(
            "--fingerprint SHA256",
            "Fingerprint of the cluster's certificate authority. If omitted, you are "
            f"asked to confirm it. ({FINGERPRINT_VARIABLE})",
        ),
    ] = None,
    list_all: Annotated[
        bool, flag("--list", "List the stored logins, without their keys.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Sign in with your name and password."""
    if list_all:
        others = {"URL": url, "--key": key, "--profile": profile, "--cluster-ca": cluster_ca}
        others |= {"--fingerprint": fingerprint, "--user": person}
        reject_incompatible_flags("aeorsync login --list", others)
        _list_logins(as_json=as_json)
        return
    name = _profile_name(profile)
    if warning := user.installation_warning():
        print_warning(warning)
    address = _parse_address(url)  # before the prompt
    reject_incompatible_flags("--user", {"--key": person and key})
    if person is None and key is None:
        has_trust_options = cluster_ca is not None or fingerprint is not None
        revoked = None if has_trust_options else _find_revoked_server_login(url, profile)
        is_script = not sys.stdin.isatty()
        if revoked is None or is_script:  # a script may still send another key
            person, key = _ask_name_or_secret(mentions_keys=_is_url(address))
        if revoked is not None and not key:
            _renew_server_login(revoked, as_json=as_json)
            return
    secret = (key or "").strip()
    is_code = looks_like_code(secret)
    is_api_key = person is None and not is_code
    with _obtain_key(address, secret, person, cluster_ca, fingerprint) as node:
        _store_login(
            name, node, is_named=profile is not None, is_api_key=is_api_key, as_json=as_json
        )
        if not (is_api_key or as_json):
            _offer_setup(node, has_used_code=is_code)


def _parse_address(url: str | None) -> values.RawValue:
    """Return the URL or host that the user gave, or the default. Refuses an invalid URL."""
    address = values.RawValue(DEFAULT_URL if url is None else url, "URL")
    if _is_url(address):
        values.parse_url(address)
    return address


def _offer_setup(node: TargetNode, *, has_used_code: bool) -> None:
    """In a terminal, offer a person who has signed in a password and their own folder."""
    if has_used_code:
        offer_password(node)
    if sys.stdin.isatty():
        from aeorsync.cli.devices.add import offer_home  # noqa: PLC0415

        offer_home(node)


def _find_revoked_server_login(url: str | None, profile: str | None) -> Profile | None:
    """Return the login of this machine's server, if its root key no longer works.

    That happens when another server replaces the signing key. ``url`` and ``profile`` are the
    command's arguments; if they name another login, return None.
    """
    try:
        own_key = state_files.read_ascii(app_directory("XDG_DATA_HOME") / "root.key")
    except StateFileError, StartupError:  # the command then treats the login like any other
        return None
    if own_key is None:
        return None
    profiles = Profiles.for_current_user()
    login = next((one for one in profiles.all() if one.key == own_key), None)
    if login is None or not is_loopback_url(login.url):
        return None
    if url not in {None, login.url} or profile not in {None, login.name}:
        return None
    try:
        _verify_login(TargetNode(login.url, login.key, login.cluster_ca))
    except CommandError as error:
        return login if error.exit_code == Exit.NODE_REFUSED else None
    return None


def _renew_server_login(login: Profile, *, as_json: bool) -> None:
    """Give the login of this machine's server a new root key, made from its data folder."""
    # Imported here: they load the stores.
    from aeorsync.node.operations.server_login import sign_in_on_server  # noqa: PLC0415
    from aeorsync.node.storage.data_folder import DataFolder  # noqa: PLC0415

    folder = DataFolder(app_directory("XDG_DATA_HOME"))
    sign_in_on_server(login.url, folder, name=login.name)
    version = _verify_login(resolve_target(None, None, profile=login.name))
    if as_json:
        file = str(Profiles.for_current_user().file)
        print_json({"profile": login.name, "url": login.url, "version": version, "file": file})
    else:
        print_text(f"logged in to {login.url} (aeorsync {version})")
        print_text(f"the new root key is in {folder.root_key_path}", "dim")


def _store_login(
    name: str, node: TargetNode, *, is_named: bool, is_api_key: bool, as_json: bool
) -> None:
    """Check a login, store it as a profile, and print the result."""
    version = _verify_login(node)
    from aeorsync.cli.devices.logins import replace_login  # noqa: PLC0415  # loads much

    file = replace_login(name, node, is_named=is_named, is_api_key=is_api_key)
    remove_setup_marker()
    if node.cluster_ca is not None:
        with suppress(CommandError):  # this fills the address cache; any later command would too
            send_request(node, "GET", "/addresses")
    if as_json:
        print_json({"profile": name, "url": node.url, "version": version, "file": str(file)})
        return
    print_text(f"logged in to {node.url} (aeorsync {version})")
    if name != DEFAULT_PROFILE or is_api_key:
        print_text(f"the key is stored as profile {name} in {file}", "dim")


def _is_url(address: values.RawValue) -> bool:
    return "://" in address.text or not address.text


@contextmanager
def _obtain_key(
    address: values.RawValue,
    secret: str,
    person: str | None,
    cluster_ca: Path | None,
    fingerprint: str | None,
) -> Iterator[TargetNode]:
    """Yield the server with the key from a code, from a person's password, or as given."""
    from aeorsync.cli.admin import trust  # noqa: PLC0415  # loads HTTP
    from aeorsync.cli.devices.redeeming import redeeming  # noqa: PLC0415

    if looks_like_code(secret):
        others = {"--cluster-ca": cluster_ca, "--fingerprint": fingerprint}
        reject_incompatible_flags(
            "an invitation code, which already authenticates the node,", others
        )
        with redeeming(address.text, trust.parse_code(secret)) as redeemed:
            yield redeemed.node
        return
    if cluster_ca is not None:
        cluster_ca = expand_home(cluster_ca)
        if fingerprint is not None:
            text = "--fingerprint is ignored because --cluster-ca is given"
            print_warning(text)
    url = values.parse_url(address) if _is_url(address) else trust.find_https_url(address.text)
    node = _target_from_api_key(url, secret, cluster_ca, fingerprint)
    yield node if person is None else sign_in(url, node.cluster_ca, person)


def _target_from_api_key(
    address: str, secret: str, cluster_ca: Path | None, fingerprint: str | None
) -> TargetNode:
    """Return a server with its key and its trusted certificate authorities."""
    if not (secret.isascii() and secret.isprintable()) or " " in secret:
        raise CommandError("that is not an API key; nothing was stored", Exit.CONFIG)
    if address.startswith("https:") and expected_fingerprint(fingerprint) is None:
        cluster_ca = cluster_ca or ca_file_from_environment()
    if cluster_ca is None:
        from aeorsync.cli.admin.trust import establish_trusted_ca  # noqa: PLC0415

        cluster_ca = establish_trusted_ca(address, fingerprint)
    return TargetNode(address, secret or None, cluster_ca)


def _profile_name(requested: str | None) -> str:
    """Return the profile that other commands would use."""
    name = profile_name(shell_server_options.get().profile if requested is None else requested)
    return DEFAULT_PROFILE if name is None else check_name(name)


def _verify_login(node: TargetNode) -> str:
    """Check that a server accepts the key, and return the server's version."""
    try:
        return run_with_client(node.at_exact_url(), _check_key_and_get_version)
    except CommandError as error:
        if not isinstance(error.__cause__, UnauthorizedError):
            raise
        problem = (
            f"rejected this key: {error_text(error.__cause__)}" if node.key else "requires a key"
        )
        text = (
            f"{node.url} {problem}; nothing was stored. A node prints its root key, or the path "
            "of the key file, on first start. Use aeorsync keys create for additional keys"
        )
        raise CommandError(text, error.exit_code) from error


@commands.command("logout", epilog=LOGOUT_EPILOG)
def logout(*, profile: ProfileOption = None, as_json: JsonOption = False) -> None:
    """Remove a stored login. The key stays valid (see aeorsync keys)."""
    from aeorsync.device.service import attention  # noqa: PLC0415  # loads the registry
    from aeorsync.device.setup.redeemed_code import forget_redeemed_code  # noqa: PLC0415

    forget_redeemed_code()
    name, profiles = _profile_name(profile), Profiles.for_current_user()
    old = profiles.get(name)
    if old is None or not profiles.remove(name):
        raise CommandError(f"there is no profile {name}", Exit.NOT_FOUND)
    remove_setup_marker()  # or the next invite would log in again
    attention.forget_attention(attention.identify_login(old.url, old.key))
    for other in profiles.names_for_key(old.url, old.key) if old.key else ():
        text = f"another profile has the same key; to remove it: aeorsync logout --profile {other}"
        print_warning(text)
    if as_json:
        print_json({"removed": name})
        return
    print_text(f"removed profile {name}; its key stays valid until it is revoked")
    if name == DEFAULT_PROFILE and profiles.all():
        print_text("commands now need a new login or --profile; see aeorsync login --list")


def _ask_name_or_secret(*, mentions_keys: bool) -> tuple[str | None, str | None]:
    """Return either a person's name, or a code or API key."""
    from aeorsync.core.auth import api_keys  # noqa: PLC0415  # loads PyNaCl

    if not sys.stdin.isatty():
        return None, decode_text(sys.stdin.buffer.read(_MAX_KEY_BYTES))
    ask = partial(typer.prompt, default="", show_default=False, err=True)
    answer = ask("Your name, or a code" + " (Enter for an API key)" * mentions_keys).strip()
    if not answer:
        return None, ask("API key (not shown; leave empty if none is required)", hide_input=True)
    is_secret = looks_like_code(answer) or answer.startswith(api_keys.PREFIX)
    return (None, answer) if is_secret else (answer, None)


async def _check_key_and_get_version(client: BaseClient) -> str:
    """Check that the server accepts the key; returns the server's version."""
    version = str((await client.health()).get("version", "?"))
    # Every valid key may make this call; whether it may see anything does not matter here.
    with suppress(NotFoundError):
        await client.stat("/")
    return version


def _list_logins(*, as_json: bool) -> None:
    profiles = Profiles.for_current_user().all()
    if as_json:
        print_json({"items": [{"profile": one.name, "url": one.url} for one in profiles]})
    elif not profiles:
        print_text("no logins. Store one: aeorsync login URL", "dim")
    else:
        rows = make_table("PROFILE", "SERVER")
        for one in profiles:
            rows.add_row(Text(one.name, "bold"), Text(one.url))
        print_lines(rows)
