"""Obtains a certificate from an authority such as Let's Encrypt (RFC 8555).

Certbot's library blocks, so each of its requests runs in a thread. It takes long to load.
"""

import asyncio
import hashlib
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from datetime import datetime, timedelta
from email.utils import parsedate_to_datetime
from typing import Final

import requests
from acme import challenges, client, crypto_util, errors, messages
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from josepy import errors as jose_errors
from josepy import json_util, jwa, jwk

from aeorsync import __version__
from aeorsync.errors import ConflictError, UnavailableError
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.public_address import TXT_PLACEHOLDER

_DNS_DELAY_S: Final = 10.0
"""Seconds for a provider's name servers to learn a new TXT record."""
_ACME_IDENTIFIER: Final = x509.ObjectIdentifier("1.3.6.1.5.5.7.1.31")  # RFC 8737
_REQUEST_TIMEOUT_S: Final = 15
_POLL_S: Final = 0.5
_MAX_PAUSE_S: Final = 7 * 86_400
_STEP_TIMEOUT_S: Final = 90
_ANY_TIME: Final = datetime(2000, 1, 1), datetime(9999, 1, 1)  # noqa: DTZ001

Publisher = Callable[[bytes], AbstractAsyncContextManager[None]]
"""Shows the authority a proof of the control of a name, during a block."""
Certificate = tuple[bytes, int]
"""A key and its chain as PEM, and when it expires, in milliseconds since the Unix epoch."""


def new_private_key() -> bytes:
    """Return a key for an account or a certificate, as PEM."""
    return ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _challenge_certificate(name: str, digest: bytes) -> bytes:
    """Return the key and the certificate that answer a TLS-ALPN-01 challenge, as PEM."""
    pem = new_private_key()
    key = _load_key(pem)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "ACME challenge")])
    proof = x509.UnrecognizedExtension(_ACME_IDENTIFIER, bytes((4, len(digest))) + digest)
    builder = (
        x509.CertificateBuilder(
            subject, subject, key.public_key(), x509.random_serial_number(), *_ANY_TIME
        )
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
        .add_extension(proof, critical=True)
    )
    return pem + builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def _load_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    key = serialization.load_pem_private_key(pem, None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)  # noqa: S101  # for the type checker
    return key


async def _send_dns_update(url: str) -> None:
    """Request the URL that sets a TXT record. Errors omit it, because it holds a token."""
    try:
        response = await blocking.run(
            lambda: requests.get(url, timeout=_REQUEST_TIMEOUT_S, allow_redirects=False)
        )
    except requests.RequestException:
        raise ConflictError("The DNS provider does not respond at the update URL.") from None
    # Duck DNS reports a wrong token with the status 200.
    if response.status_code // 100 != 2 or response.content.startswith(b"KO"):  # noqa: PLR2004
        raise ConflictError(f"The DNS provider refused the update ({response.status_code}).")


class Authority:
    """An account at a certificate authority.

    Its methods raise `ConflictError` if the name was not verified, and else `UnavailableError`.
    """

    def __init__(self, directory_url: str, account_key: bytes) -> None:
        self._url = directory_url
        self._key = jwk.JWKEC(key=_load_key(account_key))
        self._network = client.ClientNetwork(
            self._key,
            alg=jwa.ES256,
            user_agent=f"aeorsync/{__version__}",
            timeout=_REQUEST_TIMEOUT_S,
        )
        self._network.session.hooks["response"].append(self._read_pause)
        self.pause_s = 0  # the `Retry-After` of the last response

    def _read_pause(self, response: requests.Response, **_: object) -> None:
        text = response.headers.get("Retry-After", "0")
        with suppress(ValueError, OverflowError):
            if text.isdecimal():
                seconds = int(text)
            else:
                seconds = (
                    int(parsedate_to_datetime(text).timestamp()) - SystemClock().now_ms() // 1000
                )
            self.pause_s = min(seconds, _MAX_PAUSE_S)

    async def terms_url(self) -> str:
        """Return the URL of the terms of service, or else that of the authority."""
        return (await self._connect()).directory.meta.terms_of_service or self._url

    async def issue_by_tls(self, name: str, present: Publisher) -> Certificate:
        """Obtain a certificate. ``present`` serves the challenge at port 443 of the name."""
        return await self._issue(
            name, "tls-alpn-01", lambda digest: present(_challenge_certificate(name, digest))
        )

    async def issue_by_dns(self, name: str, update_url: str) -> Certificate:
        """Obtain a certificate, by requesting a URL that sets the TXT record of the name."""

        @asynccontextmanager
        async def publish(digest: bytes) -> AsyncIterator[None]:
            text = json_util.encode_b64jose(digest)
            await _send_dns_update(update_url.replace(TXT_PLACEHOLDER, text))
            await asyncio.sleep(_DNS_DELAY_S)
            yield

        return await self._issue(name, "dns-01", publish)

    async def _issue(self, name: str, challenge_type: str, publish: Publisher) -> Certificate:
        acme, key = await self._connect(), new_private_key()
        await self._call(lambda: self._register(acme))
        order = await self._call(lambda: acme.new_order(crypto_util.make_csr(key, [name])))
        try:
            for authorization in order.authorizations:
                if authorization.body.status != messages.STATUS_VALID:
                    async with asyncio.timeout(2 * _STEP_TIMEOUT_S):
                        await self._prove(acme, authorization, challenge_type, publish)
        except TimeoutError:
            raise ConflictError("The certificate authority did not finish its check.") from None
        # The library compares the deadline with local time.
        deadline = datetime.now() + timedelta(seconds=_STEP_TIMEOUT_S)  # noqa: DTZ005
        issued = await self._call(lambda: acme.finalize_order(order, deadline))
        chain = str(issued.fullchain_pem).encode()
        certificates = await self._call(lambda: x509.load_pem_x509_certificates(chain))
        return key + chain, int(certificates[0].not_valid_after_utc.timestamp() * 1000)

    async def _connect(self) -> client.ClientV2:
        directory = await self._call(
            lambda: client.ClientV2.get_directory(self._url, self._network)
        )
        return client.ClientV2(directory, self._network)

    def _register(self, acme: client.ClientV2) -> None:
        try:
            acme.new_account(messages.NewRegistration.from_data(terms_of_service_agreed=True))
        except errors.ConflictError as existing:
            account = messages.RegistrationResource(
                uri=existing.location, body=messages.Registration()
            )
            self._network.account = account

    async def _prove(
        self,
        acme: client.ClientV2,
        authorization: messages.AuthorizationResource,
        challenge_type: str,
        publish: Publisher,
    ) -> None:
        offers = {offer.chall.to_json()["type"]: offer for offer in authorization.body.challenges}
        if (offer := offers.get(challenge_type)) is None:
            raise UnavailableError(f"The certificate authority does not offer {challenge_type}.")
        thumbprint = json_util.encode_b64jose(self._key.thumbprint())
        proof = f"{offer.chall.to_json()['token']}.{thumbprint}"
        # The library no longer knows TLS-ALPN-01, but every answer is the same empty object.
        answer = challenges.DNS01Response(key_authorization=proof)
        async with publish(hashlib.sha256(proof.encode()).digest()):
            await self._call(lambda: acme.answer_challenge(offer, answer))
            body = authorization.body
            while body.status in {messages.STATUS_PENDING, messages.STATUS_PROCESSING}:
                await asyncio.sleep(max(self.pause_s, _POLL_S))
                body = (await self._call(lambda: acme.poll(authorization)))[0].body
        if body.status != messages.STATUS_VALID:
            details = [str(tried.error.detail) for tried in body.challenges if tried.error]
            raise ConflictError(
                f"The certificate authority could not verify the name: {'; '.join(details)}."
            )

    async def _call[T](self, request: Callable[[], T]) -> T:
        try:
            return await blocking.run(request)
        except messages.Error as error:
            text = f"The certificate authority refused: {error.detail or error.description}."
            raise UnavailableError(text) from error
        except requests.exceptions.SSLError as error:
            raise UnavailableError(f"The certificate of {self._url} is not trusted.") from error
        except (errors.Error, jose_errors.Error, OSError, ValueError, KeyError) as error:
            text = f"The certificate authority at {self._url} does not respond properly."
            raise UnavailableError(text) from error
