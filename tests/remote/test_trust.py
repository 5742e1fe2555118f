"""Tests for certificate verification and for TLS error messages."""

import socket
import ssl
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import pytest

from aeorsync.core.auth.certificates import KEY_SIZE, CertificateAuthority
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import RevokedError, UnavailableError, UntrustedError
from aeorsync.remote.ca_bootstrap import fetch_untrusted_ca
from aeorsync.remote.trust import MemberTrust, load_trust, system_trust, tls_error, trust_cluster
from tests.remote.servers import OK, Server, listening, serving
from tests.support.loopback import certificates
from tests.support.loopback.ports import free_port
from tests.support.messages import assert_mentions

OURS, FOREIGN = (CertificateAuthority(SigningKey(letter * 32)) for letter in (b"k", b"f"))


def strict_context(cafile: Path | None = None) -> ssl.SSLContext:
    """Return a strict client context, as Python makes by default."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    made.load_verify_locations(cafile)
    made.verify_flags |= ssl.VERIFY_X509_STRICT
    return made


def server_context(cert: str | Path, key: str | None = None) -> ssl.SSLContext:
    """Return a server context with the given certificate."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    made.load_cert_chain(cert, key)
    return made


def member_context(
    folder: Path, authority: CertificateAuthority, name: str = "nas"
) -> ssl.SSLContext:
    """Return the server context of a cluster node."""
    file = folder / "node.pem"
    file.write_bytes(authority.issue(b"s" * KEY_SIZE, 7, [name], datetime.now(UTC)).pem)
    return server_context(file)


def shake_hands(server: ssl.SSLContext, trust: ssl.SSLContext, name: str) -> None:
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = trust.wrap_bio(back, there, server_hostname=name)
    for side in (client, server.wrap_bio(there, back, server_side=True)) * 2:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    assert client.version() == "TLSv1.3"


@pytest.mark.parametrize("name", ["a.example", "127.0.0.1", "::1"])
def test_cluster_ca_passes_strict_verification(tmp_path: Path, name: str) -> None:
    node, file = member_context(tmp_path, OURS, name), tmp_path / "ca.pem"
    file.write_text(OURS.certificate)
    shake_hands(node, strict_context(file), name)
    with pytest.raises(ssl.SSLCertVerificationError, match=r"mismatch|not valid for"):
        shake_hands(node, strict_context(file), "b.example")
    # Trusting the cluster CA trusts every member under any host name.
    shake_hands(node, load_trust(file), "b.example")


def test_ca_without_key_usage_is_still_accepted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ours = certificates.CertificateAuthority(tmp_path, "ours")
    _, cert, _, key = ours.issue("a.example")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(server_context(cert, key), strict_context(ours.file), "a.example")
    monkeypatch.setattr(
        ssl, "create_default_context", lambda cafile=ours.file: strict_context(cafile)
    )
    shake_hands(server_context(cert, key), load_trust(ours.file), "a.example")
    shake_hands(server_context(cert, key), system_trust.__wrapped__(), "a.example")


def test_a_file_with_only_the_certificate_of_a_server_trusts_it_by_its_name(
    tmp_path: Path,
) -> None:
    _, cert, _, _ = certificates.CertificateAuthority(tmp_path, "ours").issue("a.example")
    assert load_trust(Path(cert)).check_hostname


@pytest.mark.parametrize(
    ("name", "written"),
    [
        ("straße.example", "xn--strae-oqa.example"),
        ("Müller.example", "xn--mller-kva.example"),
        ("my_nas", "my_nas"),
        ("xn--strae-oqa.example", "xn--strae-oqa.example"),
    ],
)
def test_a_host_is_certified_under_the_name_that_browsers_look_up(name: str, written: str) -> None:
    made = OURS.issue(b"s" * KEY_SIZE, 7, [name, "a..b", "\u2028"], datetime.now(UTC))
    assert made.names == {written}


async def test_a_member_is_trusted_until_its_certificate_is_revoked_also_on_an_open_connection(
    tmp_path: Path,
) -> None:
    seen, revoked = set[int](), set[int]()

    def vet(serial: int) -> None:
        seen.add(serial)
        if serial in revoked:
            raise RevokedError("revoked")

    trust = MemberTrust(OURS.certificate, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), vet)
    async with serving(
        Server(OK), member_context(tmp_path, OURS), trust=trust, is_node=True
    ) as way:
        assert await way.call("GET", "/") == b"{}"
        revoked |= seen
        with pytest.raises(RevokedError):
            await way.call("GET", "/")


async def test_certificates_of_others_are_trusted_by_their_authority_and_name(
    tmp_path: Path,
) -> None:
    other = certificates.CertificateAuthority(tmp_path, "other")
    trust = MemberTrust(OURS.certificate, load_trust(other.file), lambda _: None)

    async def ask(shown: ssl.SSLContext) -> None:
        async with serving(Server(OK), shown, trust=trust, is_node=True) as way:
            assert [await way.call("GET", "/") for _ in range(2)] == [b"{}"] * 2

    await ask(server_context(*other.issue("127.0.0.1")[1::2]))
    with pytest.raises(UntrustedError, match="for another host"):
        await ask(server_context(*other.issue("elsewhere.example")[1::2]))
    with pytest.raises(UntrustedError, match="another signing key") as caught:
        await ask(member_context(tmp_path, FOREIGN))
    assert caught.value.is_unknown_ca
    assert isinstance(caught.value, UnavailableError)


async def test_second_ca_cannot_hide_behind_the_fingerprint_of_the_first(
    tmp_path: Path,
) -> None:
    async def ask(shown: CertificateAuthority, told: str) -> str | None:
        server = Server(b"HTTP/1.1 200 OK\r\n\r\n" + told.encode())
        async with listening(server, member_context(tmp_path, shown)) as port:
            return await fetch_untrusted_ca(f"https://127.0.0.1:{port}")

    # A decoder may stop at the padding, which two of three certificates have.
    all_ = (CertificateAuthority(SigningKey(bytes([number]) * 32)) for number in range(256))
    first = next(one for one in all_ if "=" in one.certificate)
    assert await ask(first, first.certificate) == first.certificate
    assert await ask(first, first.certificate + FOREIGN.certificate) in {None, first.certificate}
    assert await ask(FOREIGN, first.certificate + FOREIGN.certificate) is None


async def test_untrusted_certificate_is_reported_although_another_address_is_down(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def both(_: str, port: int) -> list[object]:
        return [(socket.AF_INET, ("127.0.0.1", one)) for one in (port, free_port())]

    monkeypatch.setattr("aeorsync.remote.pool.resolve_host", both)
    trust = trust_cluster(OURS.certificate)
    async with serving(Server(OK), member_context(tmp_path, FOREIGN), trust=trust) as way:
        with pytest.raises(UntrustedError):
            await way.call("GET", "/")


def verification_error(
    code: int, words: str = "words of a library"
) -> ssl.SSLCertVerificationError:
    error = ssl.SSLCertVerificationError(1, words)
    error.verify_code, error.verify_message = code, words
    return error


@pytest.mark.parametrize(
    ("code", "words"),
    [
        (9, "not valid yet.*clocks"),
        (10, "expired.*renew"),
        (18, "self-signed .*--cluster-ca"),
        (20, "untrusted certificate authority; .*--cluster-ca"),
        (62, "for another host"),
        (64, "for another host"),
        (26, "cannot be verified: words of a library"),
    ],
)
def test_each_certificate_error_has_its_own_message(code: int, words: str) -> None:
    error = OSError("connection failed")
    error.__cause__ = verification_error(code)
    told = tls_error("https://peer", error)
    with pytest.raises(UntrustedError, match=f"^https://peer presents .*{words}"):
        raise told


def test_handshake_error_includes_the_ssl_reason_and_others_are_ignored() -> None:
    error = ssl.SSLError(1, "[SSL: NO_SHARED_CIPHER] no shared cipher")
    error.reason = "NO_SHARED_CIPHER"
    told = tls_error("https://peer", error)
    assert_mentions(told.message, "https://peer", "TLS handshake")
    assert told.message.endswith(" NO_SHARED_CIPHER")
    assert tls_error("https://peer", OSError("connection refused")) is None
