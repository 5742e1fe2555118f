"""Generates a certificate authority and server certificates for tests."""

import ipaddress
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ec import SECP256R1, generate_private_key
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

DAY = timedelta(days=1)
_SIGNS_CERTIFICATES = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=False,
    encipher_only=False,
    decipher_only=False,
)


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


class CertificateAuthority:
    """A certificate authority. ``file`` is its PEM certificate, for clients to trust.

    Like many private CAs, it omits extensions that strict clients require, unless ``is_strict``.
    """

    def __init__(self, folder: Path, name: str, *, is_strict: bool = False) -> None:
        self._is_strict = is_strict
        self._folder = folder
        self._name = _name(name)
        self._key = generate_private_key(SECP256R1())
        self.file = folder / f"{name}.pem"
        constraint = x509.BasicConstraints(ca=True, path_length=None)
        certificate = (
            _certificate_builder(self._name, DAY)
            .public_key(self._key.public_key())
            .issuer_name(self._name)
        ).add_extension(constraint, critical=True)
        if is_strict:
            identifier = x509.SubjectKeyIdentifier.from_public_key(self._key.public_key())
            certificate = certificate.add_extension(identifier, critical=False)
            certificate = certificate.add_extension(_SIGNS_CERTIFICATES, critical=True)
        signed = certificate.sign(self._key, hashes.SHA256())
        self.file.write_bytes(signed.public_bytes(Encoding.PEM))

    def issue(self, host: str, lasts: timedelta = DAY) -> tuple[str, ...]:
        """Issue a certificate for an IP address or host name, and return a node's TLS flags."""
        key = generate_private_key(SECP256R1())
        try:
            name: x509.GeneralName = x509.IPAddress(ipaddress.ip_address(host))
        except ValueError:
            name = x509.DNSName(host)
        certificate = (
            _certificate_builder(_name(host), lasts)
            .public_key(key.public_key())
            .issuer_name(self._name)
        ).add_extension(x509.SubjectAlternativeName([name]), critical=False)
        if self._is_strict:
            issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
            certificate = certificate.add_extension(issuer, critical=False)
        signed = certificate.sign(self._key, hashes.SHA256())
        stem = f"{self.file.stem}-{signed.serial_number:x}"
        cert, private = self._folder / f"{stem}.crt", self._folder / f"{stem}.key"
        cert.write_bytes(signed.public_bytes(Encoding.PEM))
        private.write_bytes(
            key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()),
        )
        return "--tls-cert", str(cert), "--tls-key", str(private)


def _certificate_builder(subject: x509.Name, lasts: timedelta) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - 2 * DAY)
        .not_valid_after(now + lasts)
    )
