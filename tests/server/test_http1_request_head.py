"""The head of a request: one that two could read in two ways is refused, all else is served."""

import logging

import pytest

from tests.server.site import GET, Site, problem, statuses, talk

UPGRADE = b"Host: x\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n"

PUT = b"PUT / HTTP/1.1\r\nHost: x\r\n"
READ_IN_TWO_WAYS = {
    "no host": b"GET / HTTP/1.1\r\n\r\n",
    "two hosts": b"GET / HTTP/1.1\r\nHost: x\r\nHost: x\r\n\r\n",
    "two hosts, long ago": b"GET / HTTP/1.0\r\nHost: x\r\nHost: y\r\n\r\n",
    "a list of hosts": b"GET / HTTP/1.1\r\nHost: x, y\r\n\r\n",
    "a host with a path": b"GET / HTTP/1.1\r\nHost: x/y\r\n\r\n",
    "a host with a user": b"GET / HTTP/1.1\r\nHost: a@x\r\n\r\n",
    "two lengths": PUT + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\nab",
    "a list of lengths": PUT + b"Content-Length: 1, 1\r\n\r\nab",
    "a signed length": PUT + b"Content-Length: +1\r\n\r\na",
    "length and chunks": PUT + b"Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "another coding": PUT + b"Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n",
    "chunks, long ago": b"PUT / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "a name with a space": PUT + b"Content-Length : 1\r\n\r\na",
    "a field in two lines": b"GET / HTTP/1.1\r\nHost: x\r\nA: b\r\n c\r\n\r\n",
    "lines without CR": b"GET / HTTP/1.1\nHost: x\n\n",
    "a bare CR": b"GET / HTTP/1.1\r\nHost: x\r\nA: b\rC: d\r\n\r\n",
}


@pytest.mark.parametrize("name", READ_IN_TWO_WAYS)
def test_what_two_could_read_in_two_ways_is_refused(name: str) -> None:
    async def conversation(site: Site) -> None:
        answer = await site.say(READ_IN_TWO_WAYS[name])
        assert statuses(answer) == [400]
        assert problem(answer)["code"] == "INVALID_INPUT"
        assert site.seen == []

    talk(conversation)


@pytest.mark.parametrize(
    "host",
    ["x", "X.example:80", "[::1]:6830", "[fe80::1%25eth0]", "127.0.0.1:", "", "b\xfccher.de"],
)
def test_every_host_there_can_be_is_taken(host: str) -> None:
    async def conversation(site: Site) -> None:
        head = f"GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n"
        assert statuses(await site.say(head.encode("latin-1"))) == [200]

    talk(conversation)


@pytest.mark.parametrize(
    "body",
    [
        b"Content-Length: 3\r\n\r\nabc",
        b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
    ],
)
def test_an_offer_to_upgrade_is_ignored_and_the_body_read(body: bytes) -> None:
    async def conversation(site: Site) -> None:
        sent = b"PUT /up HTTP/1.1\r\n" + UPGRADE + body + GET % 1
        assert statuses(await site.say(sent, b"junk\r\n", after=2)) == [200, 200, 400]
        for at in range(0, len(sent), 7):
            await site.say(sent[:at], sent[at:] + b"junk\r\n")
        assert set(site.seen) == {("/up", b"abc"), ("/1", b"")}

    talk(conversation)


@pytest.mark.parametrize("kind", [b"h2c", b"websocket"])
def test_an_upgrade_without_a_body_is_ignored(
    kind: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    fields = UPGRADE.replace(b"h2c", kind) + b"Content-Length: 0\r\n\r\n"

    async def conversation(site: Site) -> None:
        answer = await site.say(b"GET /up HTTP/1.1\r\n" + fields + GET % 1, b"junk\r\n", after=2)
        assert statuses(answer) == [200, 200, 400]
        assert [path for path, _ in site.seen] == ["/up", "/1"]

    with caplog.at_level(logging.INFO):
        talk(conversation, linger=0.5)
    assert not [record for record in caplog.records if record.name.startswith("uvicorn")]
