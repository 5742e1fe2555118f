"""Establishes trust in the node to join, whose certificate authority is not known yet."""

from aeorsync.config.settings import Exit
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.errors import StartupError
from aeorsync.node.cluster.members.join import Dial, as_startup_errors, dialer
from aeorsync.remote.ca_bootstrap import fetch_untrusted_ca, is_trusted, trust_prompt
from aeorsync.remote.trust import trust_cluster


class UnknownAuthorityError(StartupError):
    """The user has not confirmed the certificate authority of the cluster to join."""

    def __init__(self, address: str, fingerprint: str) -> None:
        text = (
            f"cannot join: {address} presents a certificate from an unknown certificate "
            "authority. If this fingerprint matches the cluster's (aeorsync certificates "
            f"list), pass it: --fingerprint {fingerprint}"
        )
        super().__init__(text, Exit.TLS)
        self.fingerprint = fingerprint
        # The confirmation prompt for a user at a terminal.
        self.prompt = trust_prompt(address, fingerprint)


async def establish_join_trust(address: str, expected: str | None, dial: Dial) -> Dial:
    """Return a `Dial` that connects to the node to join and trusts only its CA.

    ``expected`` is the CA fingerprint, if the user supplied one. ``dial`` connects to nodes whose
    certificates are already trusted.

    Raises:
        UnknownAuthorityError: The CA is unknown, and no fingerprint was supplied.
        StartupError: The CA has a different fingerprint, or the node does not respond.
    """
    if not address.startswith("https:"):
        return dial
    if expected is None and await is_trusted(dial(address, None).connection):
        return dial
    with as_startup_errors():
        authority = await fetch_untrusted_ca(address)
    if authority is None:
        if expected is None:
            return dial  # the connection attempt will report the certificate error
        text = f"cannot join: {address} does not prove that it belongs to the cluster {expected}"
        raise StartupError(text, Exit.TLS)
    found = fingerprint(authority)
    if expected is None:
        raise UnknownAuthorityError(address, found)
    if found != expected:
        raise StartupError(
            f"cannot join: the certificate authority of {address} has the fingerprint "
            f"{found}, not {expected}; nothing was sent. The node belongs to another cluster, or "
            "someone is impersonating it",
            Exit.TLS,
        )
    return dialer(lambda: trust_cluster(authority))
