"""Fake nodes with the certificates of a cluster, and clients for them."""

import asyncio
import json
import ssl
from contextlib import AsyncExitStack, suppress
from datetime import UTC, datetime

from aeorsync.client.call import BaseCalls, connect
from aeorsync.core.auth.certificates import KEY_SIZE, CertificateAuthority
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.remote.address_cache import (
    AddressCache,
    Roaming,
)

OURS, FOREIGN = (CertificateAuthority(SigningKey(letter * 32)) for letter in (b"k", b"f"))


class FakeAddress:
    """One address of a fake node, which responds with its node's ID."""

    def __init__(self, cluster, node_id):
        self.cluster, self.node_id = cluster, node_id
        self.requests = []
        self.hosts = set()
        self.has_received_key = False
        self.rotations_status, self.rotations_body = 404, b"{}"
        self.status = 200
        self.list_body = None
        self.release = None  # the version of a node that states no protocol
        self.dies_on_write = False
        self.writers = []

    def stop(self):
        self.server.close()
        for writer in self.writers:
            if not writer.is_closing():
                writer.transport.abort()

    async def serve(self, reader, writer):
        self.writers.append(writer)
        with suppress(OSError, asyncio.IncompleteReadError):
            while True:
                first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")
                fields = dict(line.lower().split(": ", 1) for line in lines if line)
                await reader.readexactly(int(fields.get("content-length", 0)))
                self.requests.append(first.removesuffix(" HTTP/1.1"))
                self.hosts.add(fields["host"])
                self.has_received_key |= "authorization" in fields
                if self.dies_on_write and not first.startswith("GET"):
                    return self.stop()
                status, body = self.status, json.dumps({"node": self.node_id}).encode()
                if first.startswith("GET /addresses"):
                    body = self.list_body or self.cluster.list_from(self.node_id)
                if first.startswith("POST /system/rotations"):
                    status, body = self.rotations_status, self.rotations_body
                if first.startswith("GET /system/health") and self.release:
                    body = json.dumps({"version": self.release}).encode()
                writer.write(b"HTTP/1.1 %d X\r\n" % status)
                if not self.release:
                    writer.write(b"X-AeorSync-Protocol: 1\r\n")
                writer.write(b"Content-Length: %d\r\n\r\n" % len(body))
                writer.write(body)
        return writer.transport.abort()


class FakeCluster:
    """Fake nodes on loopback, and clients that share an address cache."""

    def __init__(self, folder):
        self.folder = folder
        self.stack = AsyncExitStack()
        self.published, self.roles = [], {}
        self.ca_file = folder / "ca.pem"
        self.ca_file.write_text(OURS.certificate)
        self.cache = AddressCache(folder / "state", fingerprint(OURS.certificate))

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await self.stack.aclose()
        for _ in range(20):  # closing a TLS connection takes several iterations of the loop
            await asyncio.sleep(0)

    def context(self, node_id, authority=OURS):
        file = self.folder / "node.pem"
        file.write_bytes(authority.issue(b"s" * KEY_SIZE, node_id, ["x"], datetime.now(UTC)).pem)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(file)
        return context

    async def add(self, node_id, *, authority=OURS, publish=True, port=0):
        made = FakeAddress(self, node_id)
        made.tls = self.context(node_id, authority)
        made.server = await asyncio.start_server(made.serve, "127.0.0.1", port, ssl=made.tls)
        made.port = made.server.sockets[0].getsockname()[1]
        made.url = f"https://127.0.0.1:{made.port}"
        self.stack.callback(made.stop)
        self.roles.setdefault(node_id, "full")
        if publish:
            self.published.append(made)
        return made

    def list_from(self, node_id):
        items = [
            {"url": one.url, "node_id": one.node_id, "node": "n", "source": "added", "role": "x"}
            for one in self.published
        ]
        nodes = [{"node_id": one, "name": "n", "role": role} for one, role in self.roles.items()]
        return json.dumps({"items": items, "nodes": nodes, "node_id": node_id}).encode()

    def client(self, named, nodes="any", **options):
        roaming = Roaming(state=self.folder / "state", nodes=nodes, **options)
        client = BaseCalls(connect(named.url, "key", self.ca_file, roaming), 1)
        self.stack.push_async_callback(client.close)
        return client


async def node_of(client, method="GET"):
    return (await client.call(method, "/x"))["node"]
