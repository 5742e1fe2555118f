"""A roaming client finds its cluster at any address, and changes nodes only when that is safe."""

import asyncio
import json
from contextlib import suppress

import pytest

from aeorsync.client.call import connect
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.errors import (
    BadRequestError,
    NodeChangedError,
    TooOldError,
    UnauthorizedError,
    UnavailableError,
    UntrustedError,
)
from aeorsync.remote import discovery, node_selection, roaming_pool
from aeorsync.remote.address_cache import (
    MAX_LIST_SIZE,
    KnownAddresses,
    Roaming,
    cluster_fingerprint,
    parse_address_list,
)
from tests.remote.fake_cluster import FOREIGN, OURS, FakeAddress, FakeCluster, node_of
from tests.support.loopback import certificates


@pytest.fixture
def fakes(tmp_path, monkeypatch):
    # These addresses stand for those of other machines.
    monkeypatch.setattr(node_selection, "is_loopback_url", lambda _: False)
    return FakeCluster(tmp_path)


async def test_new_client_reaches_a_learned_address_and_then_starts_there(fakes):
    async with fakes:
        named, outside = await fakes.add(1), await fakes.add(1)
        assert await node_of(fakes.client(named)) == 1
        named.stop()
        assert await node_of(fakes.client(named)) == 1
        assert outside.requests[-2:] == ["GET /addresses", "GET /x"]
        assert outside.hosts == {f"127.0.0.1:{outside.port}"}
        assert fakes.cache.read().routes[named.url].last_url == outside.url


async def test_node_of_another_cluster_is_only_asked_for_rotations(fakes):
    async with fakes:
        named, outside = await fakes.add(1), await fakes.add(1)
        await node_of(fakes.client(named))
        named.stop()
        decoy = await fakes.add(1, authority=FOREIGN, publish=False, port=named.port)
        assert await node_of(fakes.client(named)) == 1
        outside.stop()
        with pytest.raises(UntrustedError):
            await node_of(fakes.client(named))
        assert set(decoy.requests) == {"POST /system/rotations"}
        assert not decoy.has_received_key


async def test_silent_address_and_captive_portal_are_failed_candidates(fakes):
    async def portal(_reader, writer):
        writer.write(b"HTTP/1.1 302 Found\r\nLocation: http://portal/\r\n\r\n")
        writer.close()

    async with fakes:
        named, silent, outside = [await fakes.add(1) for _ in range(3)]
        await node_of(fakes.client(named))
        named.stop()
        silent.stop()
        held = []
        mute = await asyncio.start_server(
            lambda _, end: held.append(end), "127.0.0.1", silent.port
        )
        async with await asyncio.start_server(portal, "127.0.0.1", named.port):
            assert await node_of(fakes.client(named)) == 1
            outside.stop()
            mute.close()
            for end in held:
                end.close()
            with pytest.raises(UnavailableError, match="login page") as caught:
                await node_of(fakes.client(named))
        assert "http://" not in caught.value.message


async def test_client_prefers_another_address_of_its_node_to_another_node(fakes):
    async with fakes:
        named, other_node, _ = await fakes.add(1), await fakes.add(2), await fakes.add(1)
        client = fakes.client(named, "one", may_restart=True)
        await node_of(client)
        named.stop()
        assert await asyncio.gather(*(node_of(client) for _ in range(5))) == [1] * 5
        assert "GET /x" not in other_node.requests


async def test_client_for_one_node_never_sends_a_request_to_a_second_node(fakes):
    async with fakes:
        named, other = await fakes.add(1), await fakes.add(2)
        client = fakes.client(named, "one", may_restart=True)
        await node_of(client)
        named.stop()
        for _ in range(2):
            with pytest.raises(NodeChangedError):
                await node_of(client)
        assert other.requests == ["GET /addresses"]
        # The next client starts on the new node, although the old one is back.
        await fakes.add(1, port=named.port)
        assert await node_of(fakes.client(named, "one")) == 2


async def test_command_waits_for_its_node_to_restart_although_another_is_available(fakes):
    async def restart():
        await asyncio.sleep(0.3)
        await fakes.add(1, port=named.port)

    async with fakes:
        named, other = await fakes.add(1), await fakes.add(2)
        client = fakes.client(named, "one")
        await node_of(client)
        named.stop()
        client._retry_timeout_s = 60
        assert await asyncio.gather(node_of(client), restart()) == [1, None]
        assert other.requests == []


async def test_discovered_node_behind_a_filter_is_skipped(fakes, monkeypatch):
    async def discover(_fingerprint, **_):
        return [partial_node.url]

    monkeypatch.setattr(discovery, "discover_nodes", discover)
    async with fakes:
        named, partial_node = await fakes.add(1), await fakes.add(2)
        fakes.roles[1] = "filtered"  # as the second node sees it
        named.stop()
        with pytest.raises(UnavailableError, match="cannot take its place"):
            await node_of(fakes.client(named, discovery=True))


async def test_client_for_one_node_stays_on_it_behind_a_load_balancer(fakes):
    async def balance(reader, writer):
        async def copy(source, target):
            with suppress(OSError):
                while data := await source.read(65536):
                    target.write(data)
            target.close()

        nodes.reverse()
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", nodes[0].port)
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))

    async with fakes:
        nodes = [await fakes.add(number, publish=False) for number in (1, 2)]
        balancer = await asyncio.start_server(balance, "127.0.0.1", 0)
        fakes.stack.callback(balancer.close)
        named = FakeAddress(fakes, 0)
        named.url = f"https://127.0.0.1:{balancer.sockets[0].getsockname()[1]}"
        client = fakes.client(named, "one", may_restart=True)
        assert len(set(await asyncio.gather(*(node_of(client) for _ in range(4))))) == 1


@pytest.mark.parametrize("method", ["PUT", "DELETE", "POST"])
async def test_unanswered_write_is_not_repeated_on_another_node(fakes, method):
    async with fakes:
        named, other = await fakes.add(1), await fakes.add(2)
        client = fakes.client(named)
        await node_of(client)
        named.dies_on_write = True
        with pytest.raises(NodeChangedError, match="may have been applied"):
            await node_of(client, method)
        assert f"{method} /x" not in other.requests
        assert await node_of(client, method) == 2


async def test_unanswered_write_is_repeated_at_another_address_of_the_same_node(fakes):
    async with fakes:
        named, outside = await fakes.add(1), await fakes.add(1)
        named.dies_on_write = True
        assert await node_of(fakes.client(named), "PUT") == 1
        assert outside.requests == ["PUT /x"]


async def test_request_for_the_named_node_reaches_its_other_address_but_no_other_node(fakes):
    async with fakes:
        named, outside, other = await fakes.add(1), await fakes.add(1), await fakes.add(2)
        await node_of(fakes.client(named))
        named.stop()
        assert await node_of(fakes.client(named, "named")) == 1
        outside.stop()
        assert await node_of(fakes.client(named)) == 2
        other.requests.clear()
        with pytest.raises(UnavailableError, match="connection refused"):
            await node_of(fakes.client(named, "named"))
        assert other.requests == []


@pytest.mark.parametrize("role", ["filtered", "removed", "leaving", "replica", "read-only", "new"])
async def test_unsuitable_node_is_skipped_unless_the_user_named_it(fakes, role):
    async with fakes:
        named, other = await fakes.add(1), await fakes.add(2)
        fakes.roles[2] = role
        await node_of(fakes.client(named))
        named.stop()
        if role in {"filtered", "removed"}:
            fakes.roles[2] = "full"  # the node itself does not know
        with pytest.raises(UnavailableError, match="cannot take its place"):
            await node_of(fakes.client(named))
        assert await node_of(fakes.client(other)) == 2


async def test_client_moves_to_the_last_release_but_to_nothing_older(fakes):
    async with fakes:
        named, other = await fakes.add(1), await fakes.add(2)
        client = fakes.client(named)
        await node_of(client)
        named.stop()
        other.release = "0.5.0"
        with pytest.raises(UnavailableError):
            await node_of(client, "PUT")
        assert "PUT /x" not in other.requests
        other.release = "0.6.0"
        assert await node_of(client, "PUT") == 2


async def test_client_returns_from_a_node_that_is_too_old(fakes):
    async with fakes:
        named, old = await fakes.add(1), await fakes.add(2)
        old.release = "0.5.0"
        await node_of(fakes.client(named))
        named.stop()
        with pytest.raises(TooOldError):
            await node_of(fakes.client(named))
        await fakes.add(1, port=named.port, publish=False)
        assert await node_of(fakes.client(named)) == 1


async def test_client_leaves_a_node_that_is_leaving_the_cluster(fakes):
    async with fakes:
        named, _ = await fakes.add(1), await fakes.add(2)
        client = fakes.client(named, "one", may_restart=True)
        await node_of(client)
        await client._connection.refresh_addresses()
        fakes.roles[1] = "leaving"
        with pytest.raises(NodeChangedError):
            await client._connection.refresh_addresses()
        assert await node_of(fakes.client(named, "one")) == 2


async def test_401_is_believed_only_after_asking_the_other_nodes(fakes):
    async with fakes:
        named, other = await fakes.add(1), await fakes.add(2)
        client = fakes.client(named)
        await node_of(client)
        named.status = 401
        assert await node_of(client, "PUT") == 2
        other.status = 401
        with pytest.raises(UnauthorizedError):
            await node_of(client)


async def test_discovery_is_queried_only_if_enabled_and_no_address_responds(fakes, monkeypatch):
    async def discover(_fingerprint, **_):
        queries.append(1)
        return [decoy.url, moved.url]

    queries = []
    monkeypatch.setattr(discovery, "discover_nodes", discover)
    async with fakes:
        named, moved = await fakes.add(1), await fakes.add(1, publish=False)
        decoy = await fakes.add(1, authority=FOREIGN, publish=False)
        named.stop()
        with pytest.raises(UnavailableError):
            await node_of(fakes.client(named))
        assert queries == []
        assert await node_of(fakes.client(named, discovery=True)) == 1
        assert queries == [1]
        assert set(decoy.requests) <= {"POST /system/rotations"}
        assert not decoy.has_received_key


async def test_client_on_an_outside_address_returns_to_a_local_one(fakes, monkeypatch):
    async with fakes:
        outside, local = await fakes.add(1), await fakes.add(1)
        for module in (node_selection, roaming_pool):
            monkeypatch.setattr(module, "is_local_address", lambda url: url == local.url)
        client = fakes.client(outside, "one")
        await node_of(client)
        pool = client._connection._roaming_pool
        pool._local_retry_at = 0
        pool._check_network()
        await pool._local_search
        await node_of(client)
        assert local.requests[-1] == "GET /x"


async def test_login_without_a_cluster_ca_keeps_its_single_url(tmp_path):
    other = certificates.CertificateAuthority(tmp_path, "company").file
    ours, both = tmp_path / "ours.pem", tmp_path / "both.pem"
    ours.write_text(OURS.certificate)
    both.write_text(OURS.certificate + FOREIGN.certificate)
    assert cluster_fingerprint(ours) == fingerprint(OURS.certificate)
    for url, file in [
        ("https://a", other),
        ("https://a", both),
        ("https://a", None),
        ("http://a", ours),
    ]:
        connection = connect(url, "key", file, Roaming())
        assert not connection.is_roaming
        await connection.close()


@pytest.mark.parametrize("body", [b"<html>", b"{}", b" " * (MAX_LIST_SIZE + 1)], ids=len)
async def test_malformed_address_list_is_ignored_with_a_log_line(fakes, body, caplog):
    async with fakes:
        named = await fakes.add(1)
        named.list_body = body
        assert await node_of(fakes.client(named)) == 1
        assert "ignoring the addresses" in caplog.text
        with pytest.raises(BadRequestError):
            parse_address_list(body)


def test_only_plain_https_origins_are_learned():
    good = ["https://nas:6830", "https://a.example", "https://[fd00::1]:1"]
    bad = [
        "http://nas",
        "https://u@nas",
        "https://nas/x",
        "https://[:::]",
        "https://nas:99999",
        "https://nas\n",
        "",
    ]
    items = [
        {"url": url, "node_id": 1, "node": "", "source": "", "role": ""} for url in good + bad
    ]
    body = json.dumps({"items": items, "nodes": [], "node_id": 1}).encode()
    assert [one.url for one in parse_address_list(body).items] == good


async def test_damaged_or_unwritable_address_cache_does_not_stop_a_client(fakes):
    async with fakes:
        named = await fakes.add(1)
        fakes.cache.file.mkdir(parents=True)
        assert await node_of(fakes.client(named)) == 1
        fakes.cache.file.rmdir()
        fakes.cache.file.write_text("{")
        assert fakes.cache.read() == KnownAddresses()
        assert await node_of(fakes.client(named)) == 1
        assert fakes.cache.read().urls == [named.url]
