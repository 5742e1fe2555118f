"""A device follows its cluster to a new certificate authority (CA), and forgets the old one."""

import asyncio
import base64
import json
import ssl
from itertools import pairwise

import pytest

from aeorsync.client.call import BaseCalls, connect
from aeorsync.config.profiles import Profile, Profiles
from aeorsync.config.target import is_learned_address
from aeorsync.core.auth.certificates import CertificateAuthority
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import UnavailableError, UntrustedError
from aeorsync.remote import ca_succession, discovery, node_selection
from aeorsync.remote.address_cache import Roaming
from tests.remote.fake_cluster import FOREIGN, OURS, FakeCluster, node_of
from tests.support.messages import assert_mentions

SECOND, THIRD = (CertificateAuthority(SigningKey(digit * 32)) for digit in (b"2", b"3"))
ROTATIONS_REQUEST = "POST /system/rotations"


def succession(signer, certificate):
    endorsement = base64.b64encode(signer.endorse(certificate)).decode()
    return {"authority": certificate, "endorsement": endorsement}


def reply(*successions):
    return json.dumps({"cluster": "0" * 16, "notice": None, "successions": successions}).encode()


def chain(*authorities):
    return reply(*(succession(old, new.certificate) for old, new in pairwise(authorities)))


async def add_rotated(fakes, node_id, *authorities, **options):
    """Add a node that has had these CAs."""
    node = await fakes.add(node_id, authority=authorities[-1], **options)
    node.rotations_status, node.rotations_body = 200, chain(*authorities)
    return node


def plain_client(fakes, node):
    client = BaseCalls(connect(node.url, "key", fakes.ca_file), 1)
    fakes.stack.push_async_callback(client.close)
    return client


@pytest.fixture
def profiles(tmp_path):
    return Profiles.for_current_user({"XDG_CONFIG_HOME": str(tmp_path / "config")})


@pytest.fixture
def fakes(tmp_path, profiles, monkeypatch):
    """Fake nodes, whose clients trust a CA that a login has stored."""
    monkeypatch.setattr(node_selection, "is_loopback_url", lambda _: False)
    cluster = FakeCluster(tmp_path)
    cluster.ca_file = profiles.store_ca_certificate(OURS.fingerprint, OURS.certificate)
    return cluster


@pytest.mark.parametrize("make_client", [plain_client, FakeCluster.client])
async def test_running_client_follows_and_then_refuses_the_old_key(fakes, make_client, caplog):
    async with fakes:
        before = await fakes.add(1)
        client = make_client(fakes, before)
        await node_of(client)
        before.stop()
        after = await add_rotated(fakes, 1, OURS, SECOND, port=before.port)
        assert await node_of(client) == 1
        assert fakes.ca_file.read_text() == SECOND.certificate
        assert caplog.text.count(SECOND.fingerprint) == 1

        after.stop()
        thief = await add_rotated(fakes, 1, OURS, port=before.port)
        for device in (client, make_client(fakes, thief)):
            with pytest.raises(UntrustedError):
                await node_of(device)
        assert not thief.has_received_key


async def test_concurrent_clients_follow_several_rotations_with_one_message(fakes, caplog):
    async with fakes:
        node = await add_rotated(fakes, 1, FOREIGN, OURS, SECOND, THIRD)
        clients = [plain_client(fakes, node) for _ in range(3)]
        assert await asyncio.gather(*map(node_of, clients)) == [1, 1, 1]
        assert fakes.ca_file.read_text() == THIRD.certificate
        assert caplog.text.count(THIRD.fingerprint) == 1


@pytest.mark.parametrize("thief_authorities", [(OURS,), (OURS, FOREIGN)])
async def test_client_refuses_the_old_key_once_another_has_followed(fakes, thief_authorities):
    async with fakes:
        thief = await add_rotated(fakes, 1, *thief_authorities)
        waiting = plain_client(fakes, thief)
        await node_of(plain_client(fakes, await add_rotated(fakes, 2, OURS, SECOND)))
        with pytest.raises(UntrustedError):
            await node_of(waiting)
        assert not thief.has_received_key
        assert fakes.ca_file.read_text() == SECOND.certificate


async def test_following_closes_the_connections_that_the_old_authority_verified(fakes):
    async with fakes:
        stolen = await fakes.add(1)
        connection = connect(stolen.url, "key", fakes.ca_file, Roaming())
        fakes.stack.push_async_callback(connection.close)
        await add_rotated(fakes, 2, OURS, SECOND)
        await connection.call("GET", "/x")
        stolen.server.close()  # its open connection stays
        stolen.requests.clear()
        await connection.refresh_addresses()
        assert json.loads(await connection.call("GET", "/x")) == {"node": 2}
        assert stolen.requests == []


async def test_learned_addresses_survive_following_without_roaming(fakes, profiles, tmp_path):
    environment = {"XDG_STATE_HOME": str(tmp_path)}
    roaming = Roaming(state=tmp_path / "aeorsync")
    async with fakes:
        lost, kept = await fakes.add(1), await add_rotated(fakes, 2, OURS, SECOND)
        profiles.save(login := Profile("default", lost.url, "key", fakes.ca_file))

        async def roam():
            client = BaseCalls(connect(lost.url, "key", fakes.ca_file, roaming), 1)
            fakes.stack.push_async_callback(client.close)
            return await node_of(client)

        assert await roam() == 1
        lost.stop()
        await node_of(plain_client(fakes, kept))
        assert is_learned_address(login, kept.url, environment)
        assert profiles.ca_fingerprint_of(lost.url) == SECOND.fingerprint
        assert await roam() == 2


async def test_discovery_looks_for_the_name_that_the_device_knows(fakes, monkeypatch):
    async def discover(_fingerprint, cluster_name):
        return [moved.url] if cluster_name == SigningKey(b"k" * 32).fingerprint else []

    monkeypatch.setattr(discovery, "discover_nodes", discover)
    async with fakes:
        named, moved = await fakes.add(1), await add_rotated(fakes, 1, OURS, SECOND)
        named.stop()
        assert await node_of(fakes.client(named, discovery=True)) == 1


async def test_later_login_shares_the_file_and_cannot_put_the_old_key_back(fakes, profiles):
    async with fakes:
        await node_of(plain_client(fakes, await add_rotated(fakes, 1, OURS, SECOND)))
    assert profiles.store_ca_certificate(SECOND.fingerprint, SECOND.certificate) == fakes.ca_file
    old_file = profiles.store_ca_certificate(OURS.fingerprint, OURS.certificate)
    assert old_file.read_text() == OURS.certificate
    assert fakes.ca_file.read_text() == SECOND.certificate


@pytest.mark.parametrize(
    ("status", "body"),
    [
        (401, chain(OURS, SECOND)),
        (404, b"{}"),
        (200, b"<html>"),
        (200, b"[" * 100_000),
        (200, chain(FOREIGN, SECOND)),
        (200, reply({"authority": SECOND.certificate, "endorsement": ""})),
        (200, reply(succession(OURS, "no certificate \N{SNOWMAN}"))),
        (200, chain(OURS, SECOND) + b" " * 2**20),
    ],
    ids=["401", "404", "html", "nested", "foreign", "unsigned", "no certificate", "too large"],
)
async def test_response_without_a_valid_succession_changes_nothing(fakes, status, body):
    async with fakes:
        node = await fakes.add(1, authority=SECOND)
        node.rotations_status, node.rotations_body = status, body
        with pytest.raises(UntrustedError):
            await node_of(plain_client(fakes, node))
        assert (set(node.requests), node.has_received_key) == ({ROTATIONS_REQUEST}, False)
        assert fakes.ca_file.read_text() == OURS.certificate


async def test_certificate_appended_to_a_successor_is_not_trusted(fakes):
    async with fakes:
        node = await add_rotated(fakes, 1, FOREIGN)
        node.rotations_body = reply(succession(OURS, SECOND.certificate + FOREIGN.certificate))
        with pytest.raises(UntrustedError):
            await node_of(plain_client(fakes, node))
        stored = ssl.create_default_context(cafile=fakes.ca_file)
        assert len(stored.get_ca_certs()) == 1


async def test_rate_limit_is_not_reported_as_impersonation(fakes):
    async with fakes:
        node = await add_rotated(fakes, 1, OURS, SECOND)
        node.rotations_status = 429
        client = plain_client(fakes, node)
        with pytest.raises(UnavailableError) as caught:
            await node_of(client)
        assert type(caught.value) is UnavailableError
        node.rotations_status = 200
        assert await node_of(client) == 1


async def test_file_of_the_user_is_not_changed_and_works_once_replaced(fakes, tmp_path):
    fakes.ca_file = tmp_path / "ca.pem"
    async with fakes:
        lost, kept = await fakes.add(1), await add_rotated(fakes, 2, OURS, SECOND)
        client = fakes.client(lost)
        await node_of(client)
        lost.stop()
        with pytest.raises(UntrustedError) as caught:
            await node_of(client)
        assert_mentions(caught.value.message, str(fakes.ca_file), "certificates authority")
        assert (fakes.ca_file.read_text(), kept.has_received_key) == (OURS.certificate, False)
        fakes.ca_file.write_text(SECOND.certificate + "\n")
        assert await node_of(client) == 2


async def test_client_that_cannot_write_the_file_follows_and_warns(fakes, monkeypatch, caplog):
    def refuse(*_):
        raise PermissionError

    monkeypatch.setattr(ca_succession.durable, "write_atomically", refuse)
    async with fakes:
        assert await node_of(plain_client(fakes, await add_rotated(fakes, 1, OURS, SECOND))) == 1
    assert_mentions(caplog.text, str(fakes.ca_file))
