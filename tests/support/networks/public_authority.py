"""Pebble, a certificate authority for tests, with a DNS provider that publishes TXT records."""

import json
import shlex
import sys
from typing import Final

from tests.support.loopback.certificates import CertificateAuthority
from tests.support.networks import programs
from tests.support.networks.internet import HOME_PUBLIC, Internet
from tests.support.networks.machine import Machine

_HOST: Final = "acme.example.org"
DIRECTORY: Final = f"https://{_HOST}/dir"
UPDATE_URL: Final = f"https://{_HOST}:445/?domain=home.example.org&token=dns-secret&txt={{txt}}"
_DNS_PROVIDER: Final = """
import http.server, json, ssl, sys, urllib.parse, urllib.request

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        query = dict(urllib.parse.parse_qsl(self.path.partition("?")[2]))
        if is_allowed := query.get("token") == "dns-secret":
            record = {"host": f"_acme-challenge.{query['domain']}.", "value": query["txt"]}
            urllib.request.urlopen("http://localhost:8055/set-txt", json.dumps(record).encode())
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"OK" if is_allowed else b"KO")

server = http.server.HTTPServer(("", 445), Handler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(*sys.argv[1:])
server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"""


class PublicAuthority:
    """A machine on the internet, for which every name leads to the home.

    Attributes:
        server_ca: The issuer of the certificate with which Pebble serves its own API.
    """

    def __init__(self, internet: Internet, lifetime_s: int = 90 * 86_400) -> None:
        programs.require("pebble")
        self._machine = machine = internet.add_machine("acme", "provider", "11.0.0.8")
        internet.set_dns_name(_HOST, "11.0.0.8")
        self.server_ca = CertificateAuthority(machine.home, "server-ca", is_strict=True)
        _, certificate, _, key = self.server_ca.issue(_HOST)
        config = {
            "listenAddress": ":443",
            "managementListenAddress": ":444",
            "certificate": certificate,
            "privateKey": key,
            "httpPort": 80,
            "tlsPort": 443,
            "certificateValidityPeriod": lifetime_s,
        }
        machine.write("pebble.json", json.dumps({"pebble": config}))
        only_dns = "-http01 '' -https01 '' -tlsalpn01 '' -defaultIPv6 ''"
        machine.start(f"pebble-challtestsrv {only_dns} -defaultIPv4 {HOME_PUBLIC}", "dns")
        machine.start(shlex.join([sys.executable, "-c", _DNS_PROVIDER, certificate, key]), "txt")
        machine.wait_until(lambda: machine.http_status("http://localhost:8055"))
        machine.wait_until(lambda: machine.http_status(f"https://{_HOST}:445"))
        self._job = 0

    def start(self, visitor: Machine) -> None:
        """Start Pebble with a new root certificate, and add that to a visitor's public-ca.pem."""
        variables = "PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0"
        command = f"{variables} pebble -config pebble.json -dnsserver 127.0.0.1:8053"
        self._job = self._machine.start(command, "pebble")
        self._machine.wait_until(lambda: visitor.http_status(DIRECTORY) == 200)
        roots = f"https://{_HOST}:444/roots/0"
        visitor.run(f"curl -sSfk --retry 5 --retry-connrefused {roots} >> public-ca.pem")

    def stop(self) -> None:
        """Stop Pebble, which forgets its accounts."""
        self._machine.kill(self._job)
