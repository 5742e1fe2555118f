"""Establishes trust in a server on first contact.

Either the user confirms the fingerprint of the cluster's certificate authority, or an invitation
code authenticates the server. ``aeorsync accept`` and ``aeorsync login`` exchange the code for a
login.
"""

import asyncio
import socket
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from aeorsync.cli.commands import UsageError
from aeorsync.cli.output.confirm import confirm
from aeorsync.config import values
from aeorsync.config.hints import is_connection_failure
from aeorsync.config.profiles import DEFAULT_PROFILE, Profile, Profiles
from aeorsync.config.requests import to_command_error
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.target import expected_fingerprint
from aeorsync.config.values import CommandError
from aeorsync.core.addresses import DEFAULT_PORT, expand_address, is_tls_downgrade
from aeorsync.core.auth.codes import InvitationCode
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.device.setup.redeemed_code import RedeemedCode
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    TooOldError,
    UnauthorizedError,
    UnavailableError,
    UntrustedError,
)
from aeorsync.remote.ca_bootstrap import (
    fetch_trusted_ca,
    fetch_untrusted_ca,
    is_signed_by,
    is_trusted,
    trust_prompt,
)
from aeorsync.remote.connection import Connection
from aeorsync.remote.invitations import CODE_INVALID_TEXT, redeem_invitation
from aeorsync.remote.trust import trust_any_certificate
from aeorsync.runtime.command_lines import command_line
from aeorsync.wire.invitations import (
    MAX_DEVICE_KEYS,
    NODE_CODE_PREFIX,
    InvitationGrant,
    Invitee,
)

UNENCRYPTED_WARNING: Final = (
    "The connection to {} is not encrypted: anyone who can monitor the network can read the "
    "key and the files."
)
_PROBE_TIMEOUT_S: Final = 10.0


def find_https_url(host: str) -> str:
    """Return the HTTPS URL of a host that responds there.

    An API key is sent over HTTP only on request, since anyone in between can make HTTPS fail.
    """
    secure, plain = (_url_of_host(host, scheme) for scheme in ("https", "http"))
    error = asyncio.run(_find_connection_error(secure))
    if error is None:
        return secure
    if asyncio.run(_find_connection_error(plain)) is not None:
        raise _unreachable_error(secure, error) from error
    raise CommandError(
        f"{host} does not offer HTTPS, so the key was not sent. To send it unencrypted: "
        f"{command_line('login', plain)}",
        Exit.NODE_UNREACHABLE,
    )


def _url_of_host(address: str, scheme: str) -> str:
    return values.parse_url(values.RawValue(expand_address(address, scheme), "ADDRESS"))


async def _find_connection_error(url: str) -> UnavailableError | None:
    """Return why a server does not respond, or None if it does. Sends no key."""
    connection = Connection(url, trust=trust_any_certificate())
    try:
        await connection.look("/system/health", deadline_s=_PROBE_TIMEOUT_S)
    except AeorError as error:
        if isinstance(error, UnavailableError) and is_connection_failure(error):
            return error
    finally:
        await connection.close()
    return None


def establish_trusted_ca(address: str, flag: str | None) -> Path | None:
    """Return the CA file to trust for a server, or None to use the system's CAs."""
    given = expected_fingerprint(flag)
    if not address.startswith("https:"):
        if flag is not None:
            text = f"--fingerprint: {address} is not encrypted, so it has no certificate"
            raise CommandError(f"{text}; nothing was stored", Exit.CONFIG)
        return None
    ca_certificate = asyncio.run(_fetch_ca_certificate(address, is_needed=given is not None))
    if ca_certificate is None:
        if given is None:
            return None
        text = f"{address} does not prove that it belongs to the cluster {given}"
        raise CommandError(f"{text}; nothing was stored", Exit.NODE_UNREACHABLE)
    found = fingerprint(ca_certificate)
    if given is not None and found != given:
        raise CommandError(
            f"the certificate authority of {address} has the fingerprint {found}, not "
            f"{given}; nothing was sent or stored. It is another cluster, or someone is "
            "impersonating it",
            Exit.NODE_UNREACHABLE,
        )
    profiles = Profiles.for_current_user()
    if all(login.pinned_cluster() != found for login in profiles.all()):
        # If a known cluster has rotated its key, contacting it makes its logins follow.
        with suppress(AeorError):
            asyncio.run(_logins_verified_at(address, _logins_by_cluster()))
    if given is None and profiles.ca_fingerprint_of(address) != found:
        _confirm_fingerprint(address, found, profiles.ca_fingerprint_of(address))
    return profiles.store_ca_certificate(found, ca_certificate)


async def _fetch_ca_certificate(address: str, *, is_needed: bool) -> str | None:
    """Fetch the CA certificate of a server, unless the server is trusted without it."""
    if not is_needed and await is_trusted(Connection(address)):
        return None
    return await fetch_untrusted_ca(address)


def _confirm_fingerprint(address: str, found: str, before: str | None) -> None:
    if not sys.stdin.isatty():
        raise CommandError(
            f"{address} belongs to an unknown cluster, and there is no terminal for "
            "confirmation; nothing was sent or stored. If this fingerprint matches the "
            f"cluster's (aeorsync certificates list), pass it: --fingerprint {found}",
            Exit.NODE_UNREACHABLE,
        )
    question = trust_prompt(address, found)
    if before is not None:
        question = (
            f"The certificate authority of {address} has changed! When you logged in, it "
            f"was\n  {before}\nIt changes when the node joins another cluster or is given a "
            "key with aeorsync key import. If neither happened, someone may be impersonating the "
            f"node.\n{question}"
        )
    confirm(question, assume_yes=False)


class NodeCodeError(CommandError):
    """A code that was meant to give a login is for a node. It remains usable."""

    def __init__(self) -> None:
        command = "aeorsync accept ADDRESS CODE"
        super().__init__(f"{NODE_CODE_PREFIX}. On the new server, run: {command}")


def parse_code(text: str) -> InvitationCode:
    """Parse an invitation code that the user typed. Nothing is sent.

    The error says which word was probably meant.
    """
    try:
        return InvitationCode.parse(text)
    except BadRequestError as error:
        raise UsageError(error.message) from error


def redeem_code(address: str, code: InvitationCode, *, is_node: bool = False) -> RedeemedCode:
    """Exchange an invitation code for a login, and determine which CA to trust.

    ``address`` is a URL or a host. For a host, HTTPS is tried first. With ``is_node``, the
    login's key is a token with which this machine can join as a node.
    """
    schemes = ("https", "http") if "://" not in address else ("",)
    urls = [_url_of_host(address, scheme) for scheme in schemes]
    return asyncio.run(_redeem_at_first_url(urls, code, is_node=is_node))


async def _redeem_at_first_url(
    urls: list[str], code: InvitationCode, *, is_node: bool
) -> RedeemedCode:
    name = socket.gethostname().partition(".")[0]
    clusters = _logins_by_cluster()
    for url in urls:
        logins: list[Profile] = []
        try:
            logins = await _logins_verified_at(url, clusters)
            keys = tuple(dict.fromkeys(one.key for one in logins if one.key))[:MAX_DEVICE_KEYS]
            invitee = Invitee(name, is_device=True, device_keys=keys)
            if is_node:
                invitee = Invitee(name, is_node=True)
            ca_file = logins[0].cluster_ca if logins else None
            grant = await redeem_invitation(url, code, invitee, ca_file)
        except UnauthorizedError as error:
            text = _describe_refusal(url, error, is_known_cluster=bool(logins))
            raise CommandError(text, Exit.NODE_REFUSED) from error
        except TooOldError as error:
            raise CommandError(error.message, Exit.NODE_UNREACHABLE) from error
        except UnavailableError as error:
            if url == urls[-1]:
                raise _unreachable_error(url, error) from error
        except AeorError as error:
            if error.remote_message.startswith(NODE_CODE_PREFIX):
                raise NodeCodeError from error
            raise to_command_error(TargetNode(url, None), error) from error
        else:
            return await _choose_address(url, grant)
    raise AssertionError(urls)


def _describe_refusal(url: str, error: UnauthorizedError, *, is_known_cluster: bool) -> str:
    """Explain a refused code, which this computer may have used itself."""
    has_login = any(login.url == url for login in Profiles.for_current_user().all())
    if (has_login or is_known_cluster) and error.message.startswith(CODE_INVALID_TEXT):
        return (
            f"{CODE_INVALID_TEXT} This computer is already signed in to that server. "
            "If you still need a code, ask for a new one. "
            "To see what is synced, run: aeorsync sync status"
        )
    return error.message


def _logins_by_cluster() -> list[list[Profile]]:
    """Return the logins that belong to a cluster, grouped by its CA, the default login first."""
    groups: dict[str, list[Profile]] = {}
    logins = Profiles.for_current_user().all()
    for login in sorted(logins, key=lambda one: one.name != DEFAULT_PROFILE):
        if (cluster := login.pinned_cluster()) is not None:
            groups.setdefault(cluster, []).append(login)
    return list(groups.values())


async def _logins_verified_at(url: str, clusters: list[list[Profile]]) -> list[Profile]:
    """Return the logins of the cluster whose CA verifies the server at a URL, if there is one.

    Raises UnavailableError if the server does not respond.
    """
    for logins in clusters if url.startswith("https:") else ():
        with suppress(UntrustedError):
            await fetch_trusted_ca(url, logins[0].cluster_ca)
            return logins
    return []


def _unreachable_error(url: str, error: UnavailableError) -> CommandError:
    if isinstance(error, UntrustedError):
        return CommandError(error.message, Exit.NODE_UNREACHABLE)
    parts = urlsplit(url)
    host_and_port = f"{parts.hostname}:{parts.port or DEFAULT_PORT}"
    text = f"No response from {host_and_port}. Is that machine on, and in this network?"
    return CommandError(text, Exit.NODE_UNREACHABLE)


async def _choose_address(url: str, grant: InvitationGrant) -> RedeemedCode:
    """Choose the address for the login: never an unencrypted one if the node has another."""
    best = next((one for one in grant.addresses if is_tls_downgrade(url, one)), url)
    if not best.startswith("https:"):
        return RedeemedCode(TargetNode(best, grant.key), None, grant)
    try:
        is_own = await is_signed_by(best, grant.authority)
    except AeorError as error:
        text = f"the node advertises the address {best}, which does not work: {error.message}"
        raise CommandError(f"{text}. Nothing was stored", Exit.NODE_UNREACHABLE) from error
    if not is_own:
        return RedeemedCode(TargetNode(best, grant.key), None, grant)
    name = fingerprint(grant.authority)
    kept = Profiles.for_current_user().store_ca_certificate(name, grant.authority)
    return RedeemedCode(TargetNode(best, grant.key, kept), name, grant)
