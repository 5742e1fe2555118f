"""A loopback DNS server that serves the given SRV records."""

import socket
from threading import Thread
from typing import Self

import dns.flags
import dns.message
import dns.rcode
import dns.rrset

NAME = "_aeorsync._tcp.example.org"


class NameServer:
    """Responds to queries for `NAME` over UDP.

    Attributes:
        records: The priority, weight, port and target of each record. If empty, the name does not
            exist.
        fails: Whether to respond with SERVFAIL.
        query_count: The number of queries so far.
    """

    def __init__(self, *records: str) -> None:
        self.records = list(records)
        self.fails = False
        self.query_count = 0
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind(("127.0.0.1", 0))
        self._thread = Thread(target=self._serve, daemon=True)

    @property
    def service(self) -> str:
        """The value of ``--peers-srv`` that uses this server."""
        return f"{NAME}@127.0.0.1:{self._socket.getsockname()[1]}"

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.sendto(b"", self._socket.getsockname())
        self._thread.join()
        self._socket.close()

    def _serve(self) -> None:
        while True:
            question, caller = self._socket.recvfrom(4096)
            if not question:
                return
            self.query_count += 1
            query = dns.message.from_wire(question)
            reply = dns.message.make_response(query)
            reply.flags |= dns.flags.RA
            if self.fails:
                reply.set_rcode(dns.rcode.SERVFAIL)
            elif self.records:
                name = query.question[0].name
                reply.answer.append(dns.rrset.from_text(name, 60, "IN", "SRV", *self.records))
            else:
                reply.set_rcode(dns.rcode.NXDOMAIN)
            self._socket.sendto(reply.to_wire(), caller)
