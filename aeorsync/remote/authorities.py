"""Asks a node for the authority of its cluster, before anybody trusts that one.

The answer proves nothing: whoever is in between can send another one. So a person compares the
fingerprint, or gives the one that the cluster showed. Until then nothing else is sent there.
"""

import ssl
from pathlib import Path
from typing import Final

from aeorsync.errors import UNREADABLE, AeorError, NotFoundError, UntrustedError
from aeorsync.remote.connection import Connection
from aeorsync.remote.trust import any_certificate, load_trust, trust_cluster

PATH: Final = "/system/authority.pem"
_DEADLINE_S: Final = 10.0


async def ask_authority(address: str) -> str | None:
    """Return the certificate (PEM) of the authority by which a node shows who it is.

    None if the node does not say it, or shows a certificate that another authority signed.
    """
    try:
        body = await _look(address, PATH, any_certificate())
        # Written anew, so that nothing is trusted but the bytes that the fingerprint is made of:
        # decoding stops at the padding, and OpenSSL would trust a certificate behind it, too.
        authority = ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(body.decode("ascii")))
        await _look(address, "/system/health", trust_cluster(authority))
    except (NotFoundError, UntrustedError, ssl.SSLError, *UNREADABLE):
        return None
    return authority


async def read_authority(address: str, authorities: Path | None) -> str:
    """Return the certificate (PEM) of the authority of a node whose certificate is trusted.

    ``authorities`` is a PEM file of those to trust instead of the system's.
    """
    trust = None if authorities is None else load_trust(authorities)
    return (await _look(address, PATH, trust)).decode("ascii", "replace")


async def shows(address: str, authority: str) -> bool:
    """Whether a node proves that it belongs to the cluster of an authority (PEM).

    False if it has a certificate that the system trusts, as behind a proxy. UntrustedError if it
    proves neither.
    """
    try:
        await _look(address, "/system/health", trust_cluster(authority))
    except UntrustedError:
        await _look(address, "/system/health", None)
        return False
    return True


async def is_trusted(connection: Connection) -> bool:
    """Return whether a server's certificate is trusted, and close the connection to it.

    Also True if no server answers: its certificate is not what is wrong then.
    """
    try:
        await connection.look("/system/health", deadline_s=_DEADLINE_S)
    except UntrustedError:
        return False
    except AeorError:
        return True
    finally:
        await connection.close()
    return True


def ask_to_trust(address: str, found: str) -> str:
    """Return the question whether the authority with a fingerprint is the right one."""
    return (
        f"{address} belongs to a cluster that this machine does not know yet.\n"
        f"The fingerprint of its authority is\n  {found}\n"
        "Each start of a node there shows it, and so does aeorsync certificates list.\n"
        "Is it the same?"
    )


async def _look(address: str, path: str, trust: ssl.SSLContext | None) -> bytes:
    connection = Connection(address, trust=trust)
    try:
        body, _ = await connection.look(path, deadline_s=_DEADLINE_S)
    finally:
        await connection.close()
    return body
