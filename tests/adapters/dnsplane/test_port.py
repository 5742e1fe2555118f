"""Authentication and message limits on the cluster port."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from aeorsync.node.adapters.dnsplane import messages as wire
from aeorsync.node.adapters.dnsplane import port
from aeorsync.node.adapters.dnsplane.port import Session, token_matches
from aeorsync.node.api.state.caller_limits import MemoryBudget


def test_empty_secret_never_matches() -> None:
    assert not token_matches("", "")
    assert token_matches("sésame", "sésame")
    assert not token_matches("sesam", "sesame")


def talk(client: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]) -> None:
    """Run a client against a session that has no response to any request."""

    async def answer(_: wire.ClientMessage) -> None:
        return None

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await Session(reader, writer, "here", MemoryBudget(1 << 20)).run(lambda: "t", answer)
        writer.close()

    async def whole() -> None:
        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        async with server, asyncio.timeout(30):
            reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname()[:2])
            await client(reader, writer)
            writer.close()

    asyncio.run(whole())


def test_silent_client_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(port, "AUTH_TIMEOUT_S", 0.05)

    async def client(reader: asyncio.StreamReader, _: asyncio.StreamWriter) -> None:
        assert await reader.read() == b""

    talk(client)


def test_message_over_the_memory_budget_is_rejected_before_it_is_read() -> None:
    async def client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(wire.encode(wire.Auth("t")) + wire.MAX_FRAME.to_bytes(4))
        told = await reader.read()
        assert told.startswith(wire.encode(wire.AuthOk()))
        assert b"too little memory" in told

    talk(client)
