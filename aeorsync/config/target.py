"""Determines the server that a command connects to, and the API key to use."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from aeorsync.config import values
from aeorsync.config.profiles import DEFAULT_PROFILE, PROFILE_VARIABLE, Profile, Profiles
from aeorsync.config.values import RawValue, config_error, read_env_variable
from aeorsync.config.xdg import app_directory
from aeorsync.core.addresses import is_loopback_url

URL_VARIABLE: Final = "AEORSYNC_URL"
CA_VARIABLE: Final = "AEORSYNC_CLUSTER_CA"
KEY_VARIABLE: Final = "AEORSYNC_KEY"
JOIN_VARIABLE: Final = "AEORSYNC_JOIN_TOKEN"
FINGERPRINT_VARIABLE: Final = "AEORSYNC_FINGERPRINT"
DEFAULT_URL: Final = "http://localhost:6830"


@dataclass(frozen=True, slots=True)
class TargetNode:
    """A running node that a command talks to."""

    url: str  # without a trailing slash
    key: str | None  # API key or token; None where auth is disabled. Not in the `repr`.
    cluster_ca: Path | None = None  # PEM file of trusted CAs; None for the system's
    # Whether the user typed this URL, so that no other address of the cluster may replace it.
    is_explicit: bool = field(default=False, compare=False)
    # Whether all requests must reach the node that the URL names, at any of its addresses.
    is_node_bound: bool = field(default=False, compare=False)
    # Whether an administrator's requests reach only the own folder and the shares.
    is_home: bool = False
    # The address of another node, which takes the requests because the named one does not respond.
    substitute_url: str | None = field(default=None, compare=False)

    def __repr__(self) -> str:
        return f"Target({self.url!r})"

    @property
    def request_url(self) -> str:
        """The URL to send requests to. `url` still identifies the login and its folders."""
        return self.substitute_url or self.url

    def at_named_node(self) -> TargetNode:
        """Return this target for a command that concerns one particular node."""
        return replace(self, is_node_bound=True)

    def at_exact_url(self) -> TargetNode:
        """Return this target for a command that must not use another address."""
        return replace(self, is_explicit=True)


def resolve_target(
    url: str | None,
    key: str | None,
    environment: Mapping[str, str] = os.environ,
    *,
    profile: str | None = None,
) -> TargetNode:
    """Return the node that a command talks to.

        --url, --key  >  --profile  >  AEORSYNC_URL, AEORSYNC_KEY  >  AEORSYNC_PROFILE, default

    The stored key of a profile goes to the server it was stored with. If the profile trusts only a
    cluster's CA, the key also goes to other addresses, but always with that CA to verify them.

    ``url``, ``key`` and ``profile`` are the texts of the flags; None if not given.
    """
    stored = _selected_profile(profile, environment)
    unless_profile = environment if profile is None else {}
    address = DEFAULT_URL if stored is None else stored.url
    if given := _flag_or_variable(url, "--url", URL_VARIABLE, unless_profile):
        address = values.parse_url(given)
    secret = _flag_or_variable(key, "--key", KEY_VARIABLE, unless_profile)
    if stored is not None and profile is not None:
        if stored.url != address and not _may_try_address(stored, address, environment):
            raise config_error(f"--profile {profile} is for {stored.url}, not for {address}")
    elif stored is None or stored.url != address:
        stored = _login_for_url(address, stored, environment, has_key=secret is not None)
    if secret is None and stored is not None:
        secret = RawValue(stored.require_key() or "", f"profile {stored.name}")
    ca = None if stored is None else stored.cluster_ca
    if stored is None or stored.url == address:  # elsewhere, only its own CA protects its key
        ca = ca_file_from_environment(environment) or ca
    checked = None if secret is None else _checked_key(secret)
    return TargetNode(address, checked, ca, is_explicit=given is not None)


def resolve_folder_target(
    urls: Sequence[str],
    key: str | None,
    profile: str | None,
    environment: Mapping[str, str] = os.environ,
) -> TargetNode:
    """Return the node of a synced folder; ``urls`` are its addresses, the latest first.

    If the environment names another server, its key is not sent to this one.
    """
    named = _flag_or_variable(None, "--url", URL_VARIABLE, environment)
    if named is not None and values.parse_url(named) not in urls:
        environment = {name: text for name, text in environment.items() if name != KEY_VARIABLE}
    return replace(resolve_target(urls[0], key, environment, profile=profile), is_explicit=False)


def ca_file_from_environment(environment: Mapping[str, str] = os.environ) -> Path | None:
    """Return the CA file from the environment, or None if it is not set."""
    text = read_env_variable(environment, CA_VARIABLE)
    return Path(text) if text else None


def is_unconfigured() -> bool:
    """Whether neither a variable nor a stored login specifies a node."""
    return not (read_env_variable(os.environ, URL_VARIABLE) or _all_profiles(os.environ))


def is_own_server(node: TargetNode) -> bool:
    """Whether a target is the server that ``invite`` or ``accept`` has set up on this machine."""
    return is_loopback_url(node.url) and os.path.lexists(app_directory("XDG_DATA_HOME"))


def is_selected_by_variable() -> bool:
    """Whether a variable specifies the node or the login."""
    return any(read_env_variable(os.environ, name) for name in (URL_VARIABLE, PROFILE_VARIABLE))


def profile_name(flag: str | None) -> str | None:
    """Return the profile that a flag or the variable names; None if neither does."""
    given = _flag_or_variable(flag, "--profile", PROFILE_VARIABLE, os.environ)
    return None if given is None else given.text


def stored_key(url: str, environment: Mapping[str, str] = os.environ) -> str | None:
    """Return the key that ``aeorsync login`` stored for a server; None for none."""
    return next((one.key for one in _all_profiles(environment) if one.url == url), None)


def service_key(url: str, profile: str | None) -> str | None:
    """Return the key that a service finds for a server, without the variables of this shell."""
    own = (KEY_VARIABLE, URL_VARIABLE)
    environment = {name: text for name, text in os.environ.items() if not name.startswith(own)}
    return resolve_target(url, None, environment, profile=profile).key


def stored_ca_file(url: str, profile: str | None) -> Path | None:
    """Return the CA file that a server's login trusts, or None for the system's CAs."""
    others = {name: text for name, text in os.environ.items() if name != CA_VARIABLE}
    return resolve_target(url, None, others, profile=profile).cluster_ca


def uses_stored_key(node: TargetNode, environment: Mapping[str, str] = os.environ) -> bool:
    """Whether the key of a node is that of a stored login."""
    return node.key is not None and bool(
        Profiles.for_current_user(environment).names_for_key(node.url, node.key, node.cluster_ca)
    )


def join_key(url: str) -> str | None:
    """Return the root key to use for joining a node's cluster, or None if there is none."""
    return read_env_variable(os.environ, JOIN_VARIABLE).strip() or stored_key(url)


def _selected_profile(profile: str | None, environment: Mapping[str, str]) -> Profile | None:
    """Return the profile that a flag or a variable names, or the default one."""
    profiles = Profiles.for_current_user(environment)
    given = _flag_or_variable(profile, "--profile", PROFILE_VARIABLE, environment)
    found = profiles.get(DEFAULT_PROFILE if given is None else given.text)
    if found is None and given is not None:
        known = ", ".join(one.name for one in profiles.all())
        hint = f"known are {known}" if known else "log in first: aeorsync login URL"
        raise config_error(f"{given.origin}: there is no profile {given.text!r:.80}; {hint}")
    return found


def _login_for_url(
    url: str, preferred: Profile | None, environment: Mapping[str, str], *, has_key: bool
) -> Profile | None:
    """Return the login with this URL, or else one whose cluster is known to have this address.

    A key from a flag or a variable may be meant for another server, so it borrows no cluster's CA.
    """
    logins = _all_profiles(environment)
    exact = next((one for one in logins if one.url == url), None)
    if exact is not None or has_key:
        return exact
    logins.sort(key=lambda one: one != preferred)
    return next((one for one in logins if is_learned_address(one, url, environment)), None)


def _may_try_address(login: Profile, url: str, environment: Mapping[str, str]) -> bool:
    """Whether a login that the user named may be used with another URL than its own."""
    cluster = login.pinned_cluster() if url.startswith("https:") else None
    if cluster is None:
        return False
    owners = {one.pinned_cluster() for one in _all_profiles(environment) if one.url == url}
    return not owners or cluster in owners or is_learned_address(login, url, environment)


def is_learned_address(
    login: Profile, url: str, environment: Mapping[str, str] = os.environ
) -> bool:
    """Whether the address cache of a login's cluster lists a URL."""
    cluster = login.pinned_cluster() if url.startswith("https:") else None
    if cluster is None:
        return False
    from aeorsync.remote.address_cache import cluster_cache  # noqa: PLC0415  # loaded by now

    cache = cluster_cache(app_directory("XDG_STATE_HOME", environment), login.cluster_ca)
    return cache is not None and url in cache.read().urls


def _all_profiles(environment: Mapping[str, str]) -> list[Profile]:
    """Return all logins, those with a usable key first."""
    logins = Profiles.for_current_user(environment).all()
    return sorted(logins, key=lambda one: one.undecryptable_key is not None)


def _flag_or_variable(
    text: str | None, flag: str, name: str, environment: Mapping[str, str]
) -> RawValue | None:
    """Return the text of a flag if it was given, else that of a variable unless it is empty."""
    if text is not None:
        return RawValue(text, flag)
    text = read_env_variable(environment, name)
    return RawValue(text, name) if text else None


def _checked_key(given: RawValue) -> str | None:
    secret = given.text.strip()
    if not (secret.isascii() and secret.isprintable()) or " " in secret:
        # The message does not quote the text, because it is a secret.
        raise config_error(f"{given.origin}: not an API key or a token")
    return secret or None


def expected_fingerprint(flag: str | None) -> str | None:
    """Return the expected CA fingerprint from a flag or a variable, or None."""
    given = _flag_or_variable(flag, "--fingerprint", FINGERPRINT_VARIABLE, os.environ)
    return None if given is None else values.parse_optional_fingerprint(given)
