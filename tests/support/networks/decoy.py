"""Another party's server. It accepts TLS and plain HTTP, and records what it receives."""

import shlex
import sys
from pathlib import Path

from tests.support.loopback.certificates import CertificateAuthority
from tests.support.networks.machine import Machine


class Decoy:
    """Serves a login page on all addresses of a machine, with a certificate from another CA."""

    def __init__(self, machine: Machine, port: int = 6830) -> None:
        self.machine = machine
        self._log = f"decoy-{port}"
        folder = machine.path(self._log)
        folder.mkdir()
        _, certificate, _, key = CertificateAuthority(folder, "hotspot").issue("hotspot.example")
        server = Path(__file__).with_name("decoy_server.py")
        words = [sys.executable, "-I", server, port, certificate, key]
        machine.start(shlex.join(map(str, words)), self._log)
        machine.wait_until(lambda: self._events("listening"))

    @property
    def connection_count(self) -> int:
        """The number of connections so far."""
        return len(self._events("connected"))

    @property
    def requests(self) -> list[str]:
        """The first bytes that each connection sent, apart from a TLS handshake."""
        return self._events("received")

    def _events(self, kind: str) -> list[str]:
        return [line for line in self.machine.log(self._log).splitlines() if line.startswith(kind)]
