"""A command signs in to the node that it has started only once that node is ready."""

import asyncio

import pytest

from aeorsync.config.values import CommandError
from aeorsync.node.operations import node_process


async def test_a_node_that_has_no_certificate_yet_is_not_ready(tmp_path, monkeypatch):
    async def refuse_handshake(reader, writer):
        handshake_failure_alert = b"\x15\x03\x03\x00\x02\x02\x28"
        await reader.read(1 << 16)
        writer.write(handshake_failure_alert)
        writer.close()

    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(node_process, "_READY_TIMEOUT_S", 0.5)
    async with await asyncio.start_server(refuse_handshake, "127.0.0.1", 0) as server:
        url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        with pytest.raises(CommandError, match="does not respond"):
            await asyncio.to_thread(node_process.wait_and_sign_in, url, tmp_path, None, None)
