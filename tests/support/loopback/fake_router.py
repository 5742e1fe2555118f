"""A router on loopback that speaks PCP, NAT-PMP and UPnP, with the quirks of real ones.

It builds its messages without the product's encoders, and it uses no multicast.
"""

import asyncio
import contextlib
import re
import socket
import struct
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from ipaddress import IPv4Address

from aeorsync.remote.routers.base import Gateway

LOOPBACK = IPv4Address("127.0.0.1")
PROTOCOLS = ("pcp", "nat-pmp", "upnp")
SERVICE = "urn:schemas-upnp-org:service:WANIPConnection:1"
_KEY = {"RemoteHost": "string", "ExternalPort": "ui2", "Protocol": "string"}
_ENTRY = {
    "InternalPort": "ui2",
    "InternalClient": "string",
    "Enabled": "boolean",
    "PortMappingDescription": "string",
    "LeaseDuration": "ui4",
}
_ADDRESS = {"ExternalIPAddress": "string"}
_ACTIONS = {
    "GetExternalIPAddress": ({}, _ADDRESS),
    "AddPortMapping": (_KEY | _ENTRY, {}),
    "DeletePortMapping": (_KEY, {}),
    "GetSpecificPortMappingEntry": (_KEY, _ENTRY),
}


@dataclass(frozen=True)
class Entry:
    """A row of the router's table."""

    client: str
    port: int
    lifetime_s: int
    nonce: bytes = b""


@dataclass
class FakeRouter:
    protocols: set[str] = field(default_factory=lambda: set(PROTOCOLS))
    external_address: str = "11.0.0.2"  # only ever reported, never connected to
    table: dict[int, Entry] = field(default_factory=dict)
    mapping_requests: list[str] = field(default_factory=list)  # the protocol of each
    http_paths: list[str] = field(default_factory=list)
    datagram_count: int = 0
    is_silent: bool = False
    refuses: bool = False
    max_lifetime_s: int = 86400
    only_permanent_leases: bool = False
    lease_error: int = 725
    renewal_conflicts: bool = False
    deletes_only_for_owner: bool = False
    # Raw HTTP responses by path, instead of the usual ones.
    pages: dict[str, bytes] = field(default_factory=dict)
    # Turns each UDP response into the datagrams that are sent.
    garble: Callable[[bytes], list[bytes]] = lambda response: [response]
    udp_port: int = 0
    http_port: int = 0

    def gateway(self, local_address: IPv4Address = LOOPBACK) -> Gateway:
        """Return the way to this router. Timeouts are short only if no response will come."""
        timeout_s = 0.01 if self.is_silent else 10.0
        return Gateway(LOOPBACK, local_address, self.udp_port, self.udp_port, None, timeout_s)

    def respond_to_datagram(self, data: bytes, client: str) -> bytes:
        if data.startswith(b"M-SEARCH"):
            location = f"http://127.0.0.1:{self.http_port}/root.xml"
            target = re.search(r"\r\nST: (\S+)", data.decode())[1]
            return f"HTTP/1.1 200 OK\r\nST: {target}\r\nLocation: {location}\r\n\r\n".encode()
        if data[0] == 2:
            if "pcp" not in self.protocols:
                return struct.pack("!BBHI", 0, 128 + data[1], 1, 0)
            return self._pcp(data, client)
        if "nat-pmp" not in self.protocols:
            return bytes([2, 128 + data[1], 0, 1]) + bytes(20)
        return self._nat_pmp(data, client)

    def _packed_address(self) -> bytes:
        return socket.inet_aton(self.external_address or "0.0.0.0")  # noqa: S104

    def _pcp(self, data: bytes, client: str) -> bytes:
        assert len(data) == 60
        assert data[8:24] == bytes(10) + b"\xff\xff" + socket.inet_aton(client)
        assert (data[1], data[36]) == (1, 6)  # a MAP request for TCP
        lifetime_s, nonce = int.from_bytes(data[4:8]), data[24:36]
        port, external = struct.unpack("!HH", data[40:44])
        is_foreign = any(
            (entry.client, entry.port) == (client, port) and entry.nonce != nonce
            for entry in self.table.values()
        )
        result = 7 if not self.external_address else 2 if self.refuses or is_foreign else 0
        if result == 0:
            entry = Entry(client, port, min(lifetime_s, self.max_lifetime_s), nonce)
            external, lifetime_s = self._apply("pcp", external, entry), entry.lifetime_s
        header = struct.pack("!BBxBII12x", 2, 129, result, lifetime_s, 1)
        address = bytes(10) + b"\xff\xff" + self._packed_address()
        return header + data[24:42] + external.to_bytes(2) + address

    def _nat_pmp(self, data: bytes, client: str) -> bytes:
        if data == b"\0\0":
            result = 0 if self.external_address else 3
            return struct.pack("!BBHI", 0, 128, result, 1) + self._packed_address()
        opcode, port, external, lifetime_s = struct.unpack("!xB2xHHI", data)
        assert opcode == 2  # TCP
        entry = Entry(client, port, min(lifetime_s, self.max_lifetime_s))
        if not self.refuses:
            external = self._apply("nat-pmp", external, entry)
        return struct.pack(
            "!BBHIHHI", 0, 130, 2 * self.refuses, 1, port, external, entry.lifetime_s
        )

    def _apply(self, protocol: str, external: int, entry: Entry) -> int:
        for number, old in list(self.table.items()):
            if (old.client, old.port) == (entry.client, entry.port):
                external = number
                del self.table[number]
        if not entry.lifetime_s:
            return 0
        while external in self.table:
            external += 1
        self.mapping_requests.append(protocol)
        self.table[external] = entry
        return external

    def respond_to_http(self, path: str, body: str, client: str) -> bytes:
        self.http_paths.append(path)
        if path in self.pages:
            return self.pages[path]
        if path == "/root.xml":
            return http_response(description([SERVICE] if "upnp" in self.protocols else []))
        if path == "/service.xml":
            return http_response(_service_description())
        if path != "/control":
            return http_response("", 404)
        action = re.search(r"<u:(\w+)", body)[1]
        result = self._run_action(action, dict(re.findall(r"<New(\w+)>([^<]*)<", body)), client)
        if isinstance(result, int):
            error = f'<UPnPError xmlns="urn:schemas-upnp-org:control-1-0"><errorCode>{result}'
            fault = f"<s:Fault><detail>{error}</errorCode></UPnPError></detail></s:Fault>"
            return http_response(_envelope(fault), 500)
        fields = "".join(f"<New{name}>{value}</New{name}>" for name, value in result.items())
        name = f"u:{action}Response"
        return http_response(_envelope(f'<{name} xmlns:u="{SERVICE}">{fields}</{name}>'))

    def _run_action(
        self, action: str, given: dict[str, str], client: str
    ) -> dict[str, object] | int:
        """Return the results of a UPnP action, or its error code."""
        if action == "GetExternalIPAddress":
            return {"ExternalIPAddress": self.external_address}
        if self.refuses:
            return 606
        assert given["Protocol"] == "TCP"
        external = int(given["ExternalPort"])
        if action == "AddPortMapping":
            lifetime_s = int(given["LeaseDuration"])
            entry = Entry(given["InternalClient"], int(given["InternalPort"]), lifetime_s)
            return self._add_upnp_entry(external, entry)
        if (old := self.table.get(external)) is None:
            return 714
        if action == "DeletePortMapping":
            return self._delete_upnp_entry(external, client)
        return dict(zip(_ENTRY, (old.port, old.client, 1, "", old.lifetime_s), strict=True))

    def _delete_upnp_entry(self, external: int, client: str) -> dict[str, object] | int:
        if self.deletes_only_for_owner and self.table[external].client != client:
            return 606
        del self.table[external]
        return {}

    def _add_upnp_entry(self, external: int, entry: Entry) -> dict[str, object] | int:
        if self.only_permanent_leases and entry.lifetime_s:
            return self.lease_error
        old = self.table.get(external)
        if old and (
            self.renewal_conflicts or (old.client, old.port) != (entry.client, entry.port)
        ):
            return 718
        self.mapping_requests.append("upnp")
        self.table[external] = entry
        return {}


def http_response(body: str, status: int = 200, header: str = "Server: fake") -> bytes:
    data = body.encode()
    return (
        f"HTTP/1.1 {status} X\r\n{header}\r\nContent-Length: {len(data)}\r\n\r\n".encode() + data
    )


def description(services: list[str], scpd: str = "/service.xml", control: str = "/control") -> str:
    """Return a device description. Like many real ones, it lists a service that does not exist."""
    rows = [("urn:vendor:service:Lights:1", "/missing.xml"), *((one, scpd) for one in services)]
    listed = "".join(
        f"<service><serviceType>{kind}</serviceType><serviceId>id{number}</serviceId>"
        f"<SCPDURL>{url}</SCPDURL><controlURL>{control}</controlURL></service>"
        for number, (kind, url) in enumerate(rows)
    )
    return (
        '<root xmlns="urn:schemas-upnp-org:device-1-0"><device><deviceList><device>'
        f"<serviceList>{listed}</serviceList></device></deviceList></device></root>"
    )


def _service_description() -> str:
    actions = "".join(
        f"<action><name>{action}</name><argumentList>"
        + "".join(
            f"<argument><name>New{name}</name><direction>{direction}</direction>"
            f"<relatedStateVariable>{name}</relatedStateVariable></argument>"
            for direction, names in zip(("in", "out"), arguments, strict=True)
            for name in names
        )
        + "</argumentList></action>"
        for action, arguments in _ACTIONS.items()
    )
    variables = "".join(
        f"<stateVariable><name>{name}</name><dataType>{kind}</dataType></stateVariable>"
        for name, kind in (_KEY | _ENTRY | _ADDRESS).items()
    )
    return (
        f'<scpd xmlns="urn:schemas-upnp-org:service-1-0"><actionList>{actions}</actionList>'
        f"<serviceStateTable>{variables}</serviceStateTable></scpd>"
    )


def _envelope(body: str) -> str:
    namespace = "http://schemas.xmlsoap.org/soap/envelope/"
    return f'<s:Envelope xmlns:s="{namespace}"><s:Body>{body}</s:Body></s:Envelope>'


@contextlib.asynccontextmanager
async def running_router(**options) -> AsyncIterator[FakeRouter]:
    """Run a router in the current event loop, on ports that the system chooses."""
    router = FakeRouter(**options)

    class Datagrams(asyncio.DatagramProtocol):
        def datagram_received(self, data, sender):
            router.datagram_count += 1
            if not router.is_silent:
                for response in router.garble(router.respond_to_datagram(data, sender[0])):
                    transport.sendto(response, sender)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            length = re.search(r"(?i)content-length: (\d+)", head)
            body = await reader.readexactly(int(length[1]) if length else 0)
            client = writer.get_extra_info("peername")[0]
            writer.write(router.respond_to_http(head.split()[1], body.decode(), client))

    loop = asyncio.get_running_loop()
    transport, _ = await loop.create_datagram_endpoint(Datagrams, local_addr=("127.0.0.1", 0))
    with contextlib.closing(transport):
        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            router.udp_port = transport.get_extra_info("sockname")[1]
            router.http_port = server.sockets[0].getsockname()[1]
            yield router
