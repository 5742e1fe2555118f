"""Tests that a node renews its certificate in time without dropping connections."""

import asyncio
import ssl
import stat
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.auth.certificates import CertificateAuthority
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import StartupError
from aeorsync.node.server.certificate import OwnCertificate
from aeorsync.remote.trust import trust_cluster
from tests.support.timing.clock import FakeClock

DAY_MS = 86_400_000
NOW = 1_800_000_000_000
AUTHORITY = CertificateAuthority(SigningKey(b"k" * 32))


class CertificateHarness:
    """The certificate of a node whose clock and names the test controls."""

    def __init__(self, folder: Path) -> None:
        self.file = folder / "node.pem"
        self.clock = FakeClock(NOW)
        self.names = ["nas", "192.0.2.7"]
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.serial = 0
        self.own = self.begin()

    def begin(self) -> OwnCertificate:
        return OwnCertificate(self.file, AUTHORITY, 42, lambda: self.names, self.clock, self.show)

    def show(self, serial: int) -> None:
        self.context.load_cert_chain(self.file)
        self.serial = serial

    async def renewed(self) -> bool:
        """Run the renewal check and return whether it issued a new certificate."""
        before = self.serial
        await self.own.renew()
        return self.serial != before


@pytest.fixture
def kept(tmp_path: Path) -> CertificateHarness:
    return CertificateHarness(tmp_path)


async def test_a_certificate_is_renewed_when_a_third_of_its_life_is_left(
    kept: CertificateHarness,
) -> None:
    assert await kept.renewed()
    assert stat.S_IMODE(kept.file.stat().st_mode) == 0o600
    for days, is_due in ((0, False), (200, False), (220, True), (0, False)):
        kept.clock.now += days * DAY_MS
        assert await kept.renewed() is is_due
    key = AUTHORITY.load_certificate(kept.file.read_bytes()).serial.key_created
    assert key == NOW // 1000, "the key stays, so a revocation does"


async def test_new_names_or_a_clock_set_back_renew_the_certificate(
    kept: CertificateHarness,
) -> None:
    assert await kept.renewed()
    kept.names = ["nas"]
    assert not await kept.renewed()
    kept.names = ["nas", "192.0.2.8", "not a name\n"]
    assert await kept.renewed()
    assert {"192.0.2.7", "192.0.2.8"} <= AUTHORITY.load_certificate(kept.file.read_bytes()).names
    assert not await kept.renewed()
    kept.clock.now -= 20 * DAY_MS  # clocks of clients may be behind as well
    assert not await kept.renewed()
    kept.clock.now -= 20 * DAY_MS
    assert await kept.renewed()


async def test_restart_keeps_the_certificate_unless_it_is_foreign_or_invalid(
    kept: CertificateHarness,
) -> None:
    assert await kept.renewed()
    before, kept.own = kept.serial, kept.begin()
    await kept.own.renew()
    assert kept.serial == before
    for other in (
        CertificateAuthority(SigningKey(b"o" * 32)).certificate.encode(),
        b"",
        b"\0garbage",
    ):
        kept.file.write_bytes(other)
        kept.own = kept.begin()
        await kept.own.renew()
        assert AUTHORITY.load_certificate(kept.file.read_bytes()).serial.node_id == 42


async def test_old_certificate_is_kept_when_the_disk_is_full(kept: CertificateHarness) -> None:
    assert await kept.renewed()
    before, full = kept.file.read_bytes(), OSError(28, "No space left on device")
    kept.clock.now += 300 * DAY_MS
    with (
        patch("aeorsync.node.server.certificate.write_atomically", side_effect=full),
        pytest.raises(StartupError, match="No space left"),
    ):
        await kept.own.renew()
    assert kept.file.read_bytes() == before
    assert await kept.renewed()


async def test_connections_stay_open_while_the_certificate_is_renewed(
    kept: CertificateHarness,
) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            writer.write(line)
        writer.close()

    async def leave(writer: asyncio.StreamWriter) -> None:
        writer.close()
        await writer.wait_closed()

    await kept.own.renew()
    server = await asyncio.start_server(answer, "127.0.0.1", 0, ssl=kept.context)
    port = server.sockets[0].getsockname()[1]
    trust = trust_cluster(AUTHORITY.certificate)
    async with server:
        serials = set()
        first = await asyncio.open_connection("127.0.0.1", port, ssl=trust)
        for _ in range(3):
            reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=trust)
            serials.add(writer.get_extra_info("peercert")["serialNumber"])
            kept.names.append(f"name-{len(serials)}")
            assert await kept.renewed()
            for to, back in ((writer, reader), (first[1], first[0])):
                to.write(b"still there\n")
                assert await back.readline() == b"still there\n"
            await leave(writer)
        assert len(serials) == 3
        await leave(first[1])
