"""Derives a cluster's certificate authority from its signing key and issues certificates.

Every member has the signing key, so every member can act as the certificate authority (CA) and
joining transfers no additional secret. Signatures are deterministic (RFC 6979), so every node
creates a byte-identical CA certificate with the same fingerprint.

Keys are ECDSA on P-256, because browsers reject Ed25519, which signs the cluster's tokens.
"""

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Final

import idna
from blake3 import blake3
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from aeorsync.core.auth.fingerprints import ORGANIZATION, fingerprint
from aeorsync.core.auth.serials import Serial
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.hlc import EARLIEST_MS
from aeorsync.core.times import DAY_S
from aeorsync.errors import BadRequestError

KEY_SIZE: Final = 32
"""Secret bytes from which the key of a node's certificate is made."""
VALIDITY: Final = timedelta(days=365)
"""The validity period of a certificate."""
BACKDATED: Final = timedelta(days=30)
"""How long before signing a certificate becomes valid, to tolerate clock skew."""
_CA_VALID_FROM: Final = datetime(2026, 1, 1, tzinfo=UTC)
_CA_VALID_UNTIL: Final = datetime(2076, 1, 1, tzinfo=UTC)
_EARLIEST_TIME: Final = datetime.fromtimestamp(EARLIEST_MS // 1000, UTC)
_CURVE_ORDER: Final = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
"""Number of keys on P-256."""
_MAX_NAMES: Final = 100
_ENDORSEMENT_PREFIX: Final = b"aeorsync next certificate authority\0"


@dataclass(frozen=True, slots=True)
class NodeCertificate:
    """The TLS certificate that a node presents to clients and peers."""

    # The private key, the node certificate and the CA certificate. This is a secret.
    pem: bytes = field(repr=False)
    serial: Serial  # see `core.auth.serials`
    names: frozenset[str]  # host names and addresses it is valid for
    valid_from: datetime  # the first moment at which it is valid
    valid_until: datetime  # the last moment at which it is valid

    def covers_names(self, names: Iterable[str]) -> bool:
        """Whether it is valid for all names and addresses that a certificate can have."""
        return {str(one.value) for one in _subject_alt_names(names)} <= self.names

    def needs_renewal(self, now: datetime) -> bool:
        """Whether at most a third of the lifetime remains, or the dates are wrong."""
        rest = (self.valid_until - self.valid_from) / 3
        return not self.valid_from <= max(now, _EARLIEST_TIME) <= self.valid_until - rest


class CertificateAuthority:
    """The certificate authority of one cluster."""

    def __init__(self, key: SigningKey) -> None:
        """Derive the certificate authority from the signing key of the cluster.

        Raises `BadRequestError` if the installed OpenSSL cannot sign deterministically.
        """
        context = "aeorsync 2026 certificate authority"
        self._key = _derive_private_key(blake3(key.seed, derive_key_context=context).digest(48))
        self._name = x509.Name(
            [
                x509.NameAttribute(NameOID.ORGANIZATION_NAME, ORGANIZATION),
                x509.NameAttribute(NameOID.COMMON_NAME, f"cluster {key.fingerprint}"),
            ]
        )
        draft = (
            _certificate_builder(
                self._name, self._name, self._key.public_key(), _CA_VALID_FROM, _CA_VALID_UNTIL
            )
            .serial_number(1)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(_make_key_usage(signs_certificates=True), critical=True)
        )
        self._certificate = self._sign(draft)
        # The public CA certificate in PEM format.
        self.certificate = self._certificate.public_bytes(Encoding.PEM).decode()
        self.fingerprint = fingerprint(self.certificate)  # lets users identify the CA

    def issue(
        self,
        secret: bytes,
        node_id: int,
        names: Iterable[str],
        now: datetime,
        revoked_until: int = 0,
    ) -> NodeCertificate:
        """Issue the first certificate of a node.

        The private key is derived from ``secret``, `KEY_SIZE` random bytes generated at ``now``.
        ``names`` are the names by which clients reach the node. Names that a certificate cannot
        contain are omitted. The node's keys are revoked up to the second ``revoked_until``, so the
        new key is dated after that second even if a clock is wrong.
        """
        at = _clamped_epoch_seconds(now)
        return self._issue_certificate(
            _derive_private_key(secret),
            Serial(node_id, max(at, revoked_until + 1), at),
            names,
            now,
        )

    def renew(
        self, current: NodeCertificate, names: Iterable[str], now: datetime
    ) -> NodeCertificate:
        """Renew a certificate with the same key, adding ``names``."""
        key = load_pem_private_key(current.pem, None)
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise BadRequestError("the certificate has an unsupported key type")
        at = _clamped_epoch_seconds(now)
        # Browsers reject two certificates with the same serial. Renewals within one second
        # therefore increment it, unless the clock was set back.
        if 0 <= current.serial.signed - at < DAY_S:
            at = current.serial.signed + 1
        # After a restart, only the certificate records the names by which callers reached the
        # node.
        return self._issue_certificate(
            key, current.serial._replace(signed=at), (*names, *current.names), now
        )

    def endorse(self, successor: str) -> bytes:
        """Sign the certificate (PEM) of the authority that replaces this one."""
        return self._key.sign(_ENDORSEMENT_PREFIX + successor.encode(), ec.ECDSA(hashes.SHA256()))

    def load_certificate(self, pem: bytes) -> NodeCertificate:
        """Return a certificate that this authority signed, with its key.

        Raises `ValueError` if another authority signed it, or the bytes are something else.
        """
        certificate = x509.load_pem_x509_certificate(pem)
        try:
            certificate.verify_directly_issued_by(self._certificate)
        except Exception as error:  # the library has no common exception class
            raise ValueError("another authority signed this certificate") from error
        key = load_pem_private_key(pem, None)
        if key.public_key() != certificate.public_key():
            raise ValueError("the key does not belong to the certificate")
        return _to_node_certificate(pem, certificate)

    def _issue_certificate(
        self,
        key: ec.EllipticCurvePrivateKey,
        serial: Serial,
        names: Iterable[str],
        now: datetime,
    ) -> NodeCertificate:
        who = x509.NameAttribute(NameOID.COMMON_NAME, f"node {serial.node_id}")
        begins = max(now, _EARLIEST_TIME).replace(microsecond=0) - BACKDATED
        draft = (
            _certificate_builder(
                x509.Name([who]), self._name, key.public_key(), begins, begins + VALIDITY
            )
            .serial_number(int(serial))
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_make_key_usage(signs_certificates=False), critical=True)
            .add_extension(
                x509.ExtendedKeyUsage(
                    [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
                ),
                critical=False,
            )
            .add_extension(x509.SubjectAlternativeName(_subject_alt_names(names)), critical=False)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()),
                critical=False,
            )
        )
        certificate = self._sign(draft)
        private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        chain = certificate.public_bytes(Encoding.PEM) + self.certificate.encode()
        return _to_node_certificate(private + chain, certificate)

    def _sign(self, draft: x509.CertificateBuilder) -> x509.Certificate:
        try:
            return draft.sign(self._key, hashes.SHA256(), ecdsa_deterministic=True)
        except UnsupportedAlgorithm as error:
            raise BadRequestError(
                "cluster certificates need OpenSSL 3.2 or later in the cryptography package"
            ) from error


def is_endorsed(authority: str, successor: str, endorsement: bytes) -> bool:
    """Return whether an authority has named its successor with `CertificateAuthority.endorse`.

    Both are certificates in PEM. Raises `ValueError` if ``authority`` is something else.
    """
    key = x509.load_pem_x509_certificate(authority.encode()).public_key()
    if not isinstance(key, ec.EllipticCurvePublicKey):
        return False
    try:
        message = _ENDORSEMENT_PREFIX + successor.encode()
        key.verify(endorsement, message, ec.ECDSA(hashes.SHA256()))
    except InvalidSignature:
        return False
    return True


def _clamped_epoch_seconds(now: datetime) -> int:
    return int(max(now, _EARLIEST_TIME).timestamp())


def _derive_private_key(secret: bytes) -> ec.EllipticCurvePrivateKey:
    number = int.from_bytes(secret) % (_CURVE_ORDER - 1) + 1
    return ec.derive_private_key(number, ec.SECP256R1())


def _certificate_builder(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePublicKey,
    begins: datetime,
    ends: datetime,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .not_valid_before(begins)
        .not_valid_after(ends)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _make_key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _subject_alt_names(names: Iterable[str]) -> list[x509.GeneralName]:
    known = (_general_name(name) for name in dict.fromkeys(names))
    return [name for name in known if name is not None][:_MAX_NAMES]


def _general_name(name: str) -> x509.GeneralName | None:
    """Convert a host name or address to an X.509 name. Return None if that is impossible."""
    try:
        return x509.IPAddress(ipaddress.ip_address(name.partition("%")[0]))
    except ValueError:
        pass
    try:
        # Encode non-ASCII names as browsers do, which differs from Python's own codec.
        plain = name if name.isascii() else idna.encode(name, uts46=True).decode()
        return x509.DNSName(plain.encode("idna").decode()) if name else None
    except ValueError:
        return None


def _to_node_certificate(pem: bytes, certificate: x509.Certificate) -> NodeCertificate:
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return NodeCertificate(
        pem=pem,
        serial=Serial.from_int(certificate.serial_number),
        names=frozenset(str(name.value) for name in names),
        valid_from=certificate.not_valid_before_utc,
        valid_until=certificate.not_valid_after_utc,
    )
