"""Advice that several commands print; imports nothing large."""

from typing import Final

from aeorsync.config.profiles import DEFAULT_PROFILE, Profiles
from aeorsync.config.target import DEFAULT_URL, KEY_VARIABLE, TargetNode, is_own_server
from aeorsync.config.xdg import app_directory
from aeorsync.core.addresses import is_loopback_url, with_https
from aeorsync.errors import (
    AeorError,
    HttpsExpectedError,
    ReadOnlyError,
    ResponseTimeoutError,
    UnauthorizedError,
    UnavailableError,
    UntrustedError,
)

FIRST_INVITE_COMMAND: Final = "aeorsync invite --person NAME --admin"
ACCEPT_COMMAND: Final = "aeorsync accept ADDRESS CODE"
ADD_SERVER_ADVICE: Final = "To add a server, run on an existing one: aeorsync invite --node"
_TRY_ADVICE: Final = "If you know an address that works from here: aeorsync addresses try ADDRESS"


def getting_started_hint(node: TargetNode, error: Exception | None = None) -> str:
    """Return advice on how to begin, if the user has named no server and has no login."""
    if node.url != DEFAULT_URL or Profiles.for_current_user().all():
        return ""
    if isinstance(error, HttpsExpectedError):
        url = with_https(node.url)
        return f". A server runs here, but you are not logged in to it: aeorsync login {url}"
    if is_own_server(node) and not node.is_explicit:
        return ""  # `other_address_hint` says how to start it
    return (
        f". To make this computer your server: {FIRST_INVITE_COMMAND}. To connect it to a "
        f"server, use a code from there: {ACCEPT_COMMAND}"
    )


def is_connection_failure(error: Exception) -> bool:
    """Whether an error means that no node of the cluster has responded."""
    kinds = {UnavailableError, ResponseTimeoutError, UntrustedError}
    return isinstance(error, AeorError) and type(error) in kinds and not error.remote_message


def other_address_hint(node: TargetNode, error: Exception) -> str:
    """Return advice for a node or a cluster that responds at no known address, or ""."""
    if not is_connection_failure(error):
        return ""
    if is_own_server(node) and not node.is_explicit and not isinstance(error, UntrustedError):
        return ". To start this machine's server: aeorsync service start node"
    if node.is_node_bound and (other := address_of_other_node(node)):
        return f". This command applies only to that node. For another one, add --url {other}"
    if not _may_be_on_other_network(node):
        return ""
    return f". No other known address responds either. {_TRY_ADVICE}"


def address_of_other_node(node: TargetNode) -> str | None:
    """Return an address of another node of a login's cluster, preferably the one used last."""
    # Imported here because it is needed only after a failure.
    from aeorsync.remote.address_cache import Route, cluster_cache  # noqa: PLC0415

    cache = (
        None
        if node.is_explicit
        else cluster_cache(app_directory("XDG_STATE_HOME"), node.cluster_ca)
    )
    if cache is None:
        return None
    known = cache.read()
    nodes = known.nodes_by_url
    others = [url for url in nodes if nodes[url] not in {None, nodes.get(node.request_url)}]
    last_url = known.routes.get(node.url, Route()).last_url
    return last_url if last_url in others else next(iter(others), None)


def _may_be_on_other_network(node: TargetNode) -> bool:
    # Imported here because it is needed only after a failure.
    from aeorsync.config.roaming import roaming_for  # noqa: PLC0415
    from aeorsync.remote.address_cache import cluster_fingerprint  # noqa: PLC0415

    if not node.url.startswith("https://") or is_loopback_url(node.url):
        return False
    try:
        return None not in (roaming_for(node, "one"), cluster_fingerprint(node.cluster_ca))
    except AeorError:
        return False


def unknown_ca_hint(node: TargetNode) -> str:
    """Return advice for a server whose certificate is signed by an unknown CA."""
    profiles = Profiles.for_current_user()
    if profiles.ca_fingerprint_of(node.url) is None and not _may_be_on_other_network(node):
        known = ""
        if node.cluster_ca is None and any(one.cluster_ca for one in profiles.all()):
            known = f". If it is a new address of your cluster: aeorsync addresses try {node.url}"
        return (
            f"{node.url} has a certificate from an untrusted certificate authority, so "
            f"nothing was sent. To review its fingerprint: {_login_command(node)}{known}"
        )
    elsewhere = ""
    if _may_be_on_other_network(node):
        elsewhere = f"On another network, this is a different machine. {_TRY_ADVICE}. "
    return (
        f"{node.url} does not prove that it belongs to the cluster that you logged in to, so "
        f"nothing was sent. {elsewhere}If the node joined another cluster, or was given a key "
        f"with aeorsync key import, log in again: {_login_command(node)}. Otherwise, someone may "
        "be impersonating it"
    )


def access_revoked_hint(node: TargetNode) -> str:
    """Return advice for a key that the server used to accept and now rejects."""
    return (
        "This computer's access was revoked. Your files are kept. To reconnect, ask for a "
        f"new code, or log in again: {_login_command(node)}"
    )


def unknown_key_hint(node: TargetNode) -> str:
    """Return advice for a key that the server used to accept and now has no record of."""
    return (
        "The server does not know this computer. Your files are kept. If the server has lost its "
        "data, restore its backup, or add it to its cluster again. Otherwise, ask for a new code, "
        f"or log in again: {_login_command(node)}"
    )


def folder_revoked_hint(node: TargetNode, path: str) -> str:
    """Return advice for a key that is valid, but has no access to a synced folder."""
    if path == "/":
        return "Nothing is shared with you at the moment. Your files are kept"
    return (
        f"This computer's access to {path} was revoked or has expired. Your files are kept. To "
        f"reconnect, ask for a new code, or log in with another key: {_login_command(node)}"
    )


def _login_command(node: TargetNode) -> str:
    """Return the command that replaces a login, in the profile that has its key."""
    names = Profiles.for_current_user().names_for_key(node.url, node.key, node.cluster_ca)
    flags = (f" --profile {name}" for name in names if name != DEFAULT_PROFILE)
    return f"aeorsync login {node.url}{next(flags, '')}"


def explain_key_refusal(node: TargetNode, error: Exception, message: str) -> str:
    """Return why a server refuses the key, and what to do."""
    if isinstance(error, ReadOnlyError):
        return message  # no key may do it
    if not isinstance(error, UnauthorizedError):
        return (
            f"{message}; supply a key with this permission using aeorsync login, "
            f"{KEY_VARIABLE} or --key"
        )
    if node.key is not None:
        return f"{message}. Log in again: {_login_command(node)}"
    stored = [profile.url for profile in Profiles.for_current_user().all()]
    others = f"; you are logged in to {', '.join(stored)}" if stored else ""
    wants = f"{node.url} requires a key, and none is stored for it{others}"
    return f"{wants}. Log in: aeorsync login {node.url}"
