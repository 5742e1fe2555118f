"""Decides which certificates are trusted, and explains verification failures.

A server at an ``https://`` address must have a certificate for that host, signed by one of the
system's certificate authorities (CAs). If a CA file is given, only its CAs are trusted *instead*.
Otherwise a certificate from a public CA would be enough to impersonate a node of a cluster that
has its own CA. To trust both, put both into the file.

With ``--tls auto``, the members of a cluster act as its CA (`core.auth.certificates`). Host names
are not checked for certificates from that CA. Only members can sign them, and all members hold the
same keys and files, so it does not matter which member responds.
"""

import ssl
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import Any, Final

from aeorsync.core.auth.fingerprints import ORGANIZATION
from aeorsync.errors import StartupError, UntrustedError

TLS_EXIT_CODE: Final = 9
"""The exit code for an unusable certificate, key or CA file."""

UNKNOWN_ROOT_CODE: Final = 19
"""OpenSSL's verification code for a server that sends its untrusted CA, as a node does."""
_SELF_SIGNED: Final = (18, UNKNOWN_ROOT_CODE)
UNKNOWN_CA_CODES: Final = frozenset({2, 18, 19, 20, 21})
"""OpenSSL's verification codes for a certificate from an untrusted CA."""
_WRONG_NAME: Final = (62, 64)
# OpenSSL's error reasons for a response that is not TLS.
_NO_TLS: Final = frozenset(
    {"WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG", "HTTP_REQUEST"}
)


class OutdatedAuthorityError(ssl.SSLCertVerificationError):
    """The CA in a file that the user supplied has signed a successor."""

    def __init__(self, file: Path) -> None:
        """``file`` is the user's file."""
        super().__init__(f"{file} is outdated")
        self.file = file


@cache
def system_trust() -> ssl.SSLContext:
    """Return a context that trusts the system's CAs. It is cached, as loading is slow."""
    return _relax_x509_checks(ssl.create_default_context())


def load_trust(authorities: Path) -> ssl.SSLContext:
    """Return a context that trusts the CAs in a PEM file instead of the system's.

    Raises StartupError if the file cannot be read or contains no certificate.
    """
    try:
        trust = ssl.create_default_context(cafile=authorities)
    except ssl.SSLError as error:
        text = f"--cluster-ca {authorities} contains no certificate in PEM format"
        raise StartupError(text, TLS_EXIT_CODE) from error
    except OSError as error:
        text = f"--cluster-ca {authorities} cannot be read: {error.strerror}"
        raise StartupError(text, TLS_EXIT_CODE) from error
    _relax_x509_checks(trust)
    known = trust.get_ca_certs()  # excludes any server certificates in the file
    trust.check_hostname = not known or not all(map(_is_cluster_ca, known))
    return trust


def pinned_authority(trust: ssl.SSLContext) -> str | None:
    """Return the only CA of a context (PEM), or None unless it is a cluster's."""
    known = [] if trust.check_hostname else trust.get_ca_certs()
    if len(known) != 1 or not _is_cluster_ca(known[0]):
        return None
    return ssl.DER_cert_to_PEM_cert(trust.get_ca_certs(binary_form=True)[0])


def first_certificate(text: str) -> str:
    """Return the first certificate of a PEM text, encoded anew. Raises `ValueError` without one.

    A fingerprint identifies one certificate, but OpenSSL would also trust any that follow it.
    """
    first, footer, _ = text.partition(ssl.PEM_FOOTER)
    return ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(first + footer))


def _relax_x509_checks(trust: ssl.SSLContext) -> ssl.SSLContext:
    """Accept CAs without a key usage extension, which Python rejects by default.

    Many private CAs lack it, and someone explicitly chose to trust them on this node or machine.
    """
    trust.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return trust


@cache
def trust_any_certificate() -> ssl.SSLContext:
    """Return a context that trusts every server, for responses that are verified otherwise."""
    trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust.check_hostname = False
    trust.verify_mode = ssl.CERT_NONE
    return trust


def trust_cluster(authority: str) -> ssl.SSLContext:
    """Return a context that trusts only the members of one cluster.

    ``authority`` is the cluster's CA certificate in PEM form. Raises ``ssl.SSLError`` if it is
    invalid.
    """
    trust = ssl.create_default_context(cadata=authority)
    trust.check_hostname = False
    return trust


class MemberTrust:
    """Trusts the members of this node's cluster, and peers with certificates from other CAs."""

    def __init__(
        self, authority: str, others: ssl.SSLContext, check_not_revoked: Callable[[int], None]
    ) -> None:
        """Trust the cluster that has this CA certificate (PEM)."""
        # For certificates signed by the cluster's CA.
        self.members = trust_cluster(authority)
        self.others = others  # for all others
        # Called with the serial of a member's certificate before each request; raises an error if
        # it was revoked.
        self.check_not_revoked = check_not_revoked


def tls_error(
    address: str, error: BaseException, *, is_peer: bool = False
) -> UntrustedError | None:
    """Return the error for a TLS failure, or None if a connection failed for another reason.

    The causes of ``error`` are checked too. With ``is_peer``, a node has connected to its peer.
    """
    for cause in _iter_causes(error):
        if isinstance(cause, OutdatedAuthorityError):
            return UntrustedError(
                f"the cluster of {address} has replaced its certificate authority, so nothing "
                f"was sent. {cause.file} contains the old one, and aeorsync does not change your "
                "files. Replace it with the output of this command on a server: aeorsync "
                "certificates authority"
            )
        if isinstance(cause, ssl.SSLCertVerificationError):
            reason = _explain_verification_error(cause)
            if is_peer and cause.verify_code == UNKNOWN_ROOT_CODE:
                reason = (
                    "has a certificate from another signing key: it belongs to another cluster, "
                    "or one of the two nodes has missed a key rotation; nothing is exchanged"
                )
            untrusted = UntrustedError(f"{address} {reason}")
            untrusted.is_unknown_ca = cause.verify_code in UNKNOWN_CA_CODES
            return untrusted
        if isinstance(cause, ssl.SSLError):
            return UntrustedError(f"{address} {_explain_handshake_error(cause)}")
    return None


def _explain_verification_error(error: ssl.SSLCertVerificationError) -> str:
    match error.verify_code:
        case 9:
            return (
                "presents a certificate that is not valid yet; compare the clocks of both machines"
            )
        case 10:
            return "presents a certificate that has expired; renew it on that server"
        case code if code in UNKNOWN_CA_CODES:
            own = "a self-signed certificate" if code in _SELF_SIGNED else "a certificate"
            return (
                f"presents {own} from an untrusted certificate authority; pass that "
                "authority's certificate with --cluster-ca"
            )
        case code if code in _WRONG_NAME:
            return (
                "presents a certificate for another host; use an address that the "
                "certificate lists, or a certificate that lists this address"
            )
        case _:
            return f"presents a certificate that cannot be verified: {error.verify_message}"


def _explain_handshake_error(error: ssl.SSLError) -> str:
    if error.reason in _NO_TLS:
        return (
            "does not speak TLS; if the server uses plain HTTP, its address must begin with "
            "http://"
        )
    return f"failed in the TLS handshake: {error.reason or error}"


def _is_cluster_ca(authority: dict[str, Any]) -> bool:
    """Whether a CA belongs to a cluster and therefore signs only for its members."""
    return subject_of(authority).get("organizationName") == ORGANIZATION


def subject_of(certificate: dict[str, Any]) -> dict[str, str]:
    """Return the subject's attributes of a certificate that `ssl` has decoded."""
    return dict(part for parts in certificate["subject"] for part in parts)


def _iter_causes(error: BaseException) -> Iterator[BaseException]:
    """Yield an error and its chain of causes."""
    seen: set[int] = set()
    cause: BaseException | None = error
    while cause is not None and id(cause) not in seen:
        yield cause
        seen.add(id(cause))
        cause = cause.__cause__ or cause.__context__
