"""Fetches the certificate authority (CA) of a node's cluster before that CA is trusted.

The response proves nothing, because an attacker on the network can substitute another certificate.
The user must therefore compare the fingerprint, or supply the one that the cluster printed.
Nothing else is sent to the node until then.
"""

import ssl
from pathlib import Path
from typing import Final

from aeorsync.errors import DECODE_ERRORS, AeorError, NotFoundError, UntrustedError
from aeorsync.remote.authority_file import AuthorityFile, load_client_trust
from aeorsync.remote.connection import Connection
from aeorsync.remote.trust import first_certificate, trust_any_certificate, trust_cluster

CA_CERTIFICATE_PATH: Final = "/system/authority.pem"
_DEADLINE_S: Final = 10.0


async def fetch_untrusted_ca(address: str) -> str | None:
    """Return the CA certificate (PEM) that signed a node's certificate.

    Returns None if the node does not publish one, or if another CA signed its certificate.
    """
    try:
        body = await _get(address, CA_CERTIFICATE_PATH, trust_any_certificate())
        ca_certificate = first_certificate(body.decode("ascii"))
        await _get(address, "/system/health", trust_cluster(ca_certificate))
    except (NotFoundError, UntrustedError, ssl.SSLError, *DECODE_ERRORS):
        return None
    return ca_certificate


async def fetch_trusted_ca(address: str, authorities: Path | None) -> str:
    """Return the CA certificate (PEM) of a node whose certificate is already trusted.

    ``authorities`` is a PEM file of CAs to trust instead of the system's.
    """
    trust = None if authorities is None else load_client_trust(authorities)
    return (await _get(address, CA_CERTIFICATE_PATH, trust)).decode("ascii", "replace")


async def is_signed_by(address: str, ca_certificate: str) -> bool:
    """Return whether a node's certificate was signed by the given cluster CA (PEM).

    Returns False if the system trusts the certificate instead, as behind a proxy. Raises
    UntrustedError if neither trusts it.
    """
    try:
        await _get(address, "/system/health", trust_cluster(ca_certificate))
    except UntrustedError:
        await _get(address, "/system/health", None)
        return False
    return True


async def is_trusted(connection: Connection) -> bool:
    """Return whether a server's certificate is trusted, and close the connection.

    Also returns True if the server does not respond, because the certificate is then not the
    problem.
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


def trust_prompt(address: str, fingerprint: str) -> str:
    """Return the prompt that asks the user to confirm a CA fingerprint."""
    return (
        f"{address} belongs to a cluster that this machine does not know yet.\nThe "
        f"fingerprint of its certificate authority is\n  {fingerprint}\nEach node of that cluster "
        "prints the fingerprint at startup, and so does aeorsync certificates list.\nIs it "
        "the same?"
    )


async def _get(address: str, path: str, trust: ssl.SSLContext | AuthorityFile | None) -> bytes:
    connection = Connection(address, trust=trust)
    try:
        body, _ = await connection.look(path, deadline_s=_DEADLINE_S)
    finally:
        await connection.close()
    return body
