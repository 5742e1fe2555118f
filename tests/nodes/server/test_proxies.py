"""A node behind nginx, HAProxy and Caddy configured as documented, and forward proxies."""

import http.client
import http.server
import json
import ssl
import subprocess
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest

from aeorsync import Client
from aeorsync.config.settings import Exit
from aeorsync.remote.trust import load_trust
from tests.support.commands.processes import aeorsync
from tests.support.loopback.certificates import CertificateAuthority
from tests.support.loopback.forward_proxy import ForwardProxy
from tests.support.loopback.proxies import KINDS, documented_config, running_proxy
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, is_active, wait_until
from tests.support.seeded import seeded_bytes
from tools.folders.clients import FolderProcess

COMPRESSING = {
    "nginx": (
        "    location / {",
        "    gzip on; gzip_types *; gzip_proxied any;\n    location / {",
    ),
    "haproxy": ("option forwardfor", "option forwardfor\n    compression algo gzip"),
    "caddyfile": ("    reverse_proxy", "    encode gzip\n    reverse_proxy"),
}
AS_IT_COMES = """server {
    listen 443 ssl;
    ssl_certificate /etc/ssl/files.example.crt;
    ssl_certificate_key /etc/ssl/files.example.key;
    location /old/ { return 301 https://files.example/new/; }
    location /page/ { return 200 "<html>Log in first</html>"; }
    location / { proxy_pass http://127.0.0.1:6830; }
}"""
NAMES = (
    "/files/d%2Fe",
    "/files//d//e",
    "/files/d/./e",
    "/files/d/x/../e",
    "/files/%2e%2e/x",
    "/files/100%25.txt",
    "/files/100%2525.txt",
    "/files/%C3%BC%20b%3Fc%23d.txt",
    "/files/a;b+c&d=e@f:g",
    "/files/~(a)'b!*,$",
)


@dataclass(frozen=True)
class Place:
    """A proxy and the node behind it."""

    node: NodeProcess
    url: str
    authority: CertificateAuthority

    @property
    def trust(self) -> ssl.SSLContext:
        return load_trust(self.authority.file)

    def client(self, source: str | None = None) -> httpx.Client:
        way = httpx.HTTPTransport(verify=self.trust, local_address=source)
        key = {"Authorization": f"Bearer {self.node.key}"}
        return httpx.Client(base_url=self.url, headers=key, timeout=30, transport=way)

    def run(self, *words: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        """Run an aeorsync command against the proxy."""
        known = {
            "AEORSYNC_KEY": self.node.key or "",
            "AEORSYNC_CLUSTER_CA": str(self.authority.file),
        }
        return aeorsync(*words, code=code, AEORSYNC_URL=self.url, **known)


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("proxies")


@pytest.fixture(scope="module")
def node(folder: Path) -> Iterator[NodeProcess]:
    with NodeProcess(folder / "node", "--trusted-proxies", "127.0.0.1") as node:
        yield node


@pytest.fixture(scope="module", params=KINDS)
def place(request: pytest.FixtureRequest, folder: Path, node: NodeProcess) -> Iterator[Place]:
    kind = request.param
    site = documented_config(kind)
    assert COMPRESSING[kind][0] in site
    authority = CertificateAuthority(folder, f"{kind}-ca")
    site = site.replace(*COMPRESSING[kind])
    with running_proxy(kind, site, folder / kind, node.port, authority) as url:
        yield Place(node, url, authority)


def ask(connection: http.client.HTTPConnection, path: str, key: str | None) -> tuple[int, Any]:
    """PUT a file without normalizing its path, and return the status and the path or error."""
    connection.request("PUT", path, b"x", {"Authorization": f"Bearer {key}"})
    reply = connection.getresponse()
    said = json.loads(reply.read())
    return reply.status, said.get("path") or said.get("error")


def test_every_name_arrives_as_it_was_sent(place: Place) -> None:
    near = http.client.HTTPConnection("127.0.0.1", place.node.port)
    far = http.client.HTTPSConnection(place.url.removeprefix("https://"), context=place.trust)
    for name in NAMES:
        assert ask(far, name, place.node.key) == ask(near, name, place.node.key), name
    near.close()
    far.close()


def test_large_file_uploads_and_downloads_through_the_proxy(place: Place) -> None:
    data = seeded_bytes(5_000_000)
    with place.client() as client:
        assert client.put("/files/large", content=data).status_code == 201
        assert client.get("/files/large").content == data
        part = client.get("/files/large", headers={"Range": "bytes=7-4000000"})
        assert (part.status_code, part.content) == (206, data[7:4_000_001])


def test_large_upload_without_a_valid_key_gets_a_401(place: Place) -> None:
    # Simple clients read the response only after sending the body, and request Connection: close.
    client = http.client.HTTPSConnection(place.url.removeprefix("https://"), context=place.trust)
    client.request("PUT", "/files/large", bytes(20_000_000), {"Connection": "close"})
    refusal = client.getresponse()
    assert refusal.status == 401
    assert json.loads(refusal.read())["code"] == "AUTH_REQUIRED"
    client.close()


def test_etags_work_for_responses_that_the_proxy_compressed(place: Place) -> None:
    with place.client() as client:
        client.put("/files/text.txt", content=b"a line\n" * 1000)
        seen = client.get("/files/text.txt")
        assert seen.headers["content-encoding"] == "gzip"
        tag = seen.headers["etag"]
        assert client.get("/files/text.txt", headers={"If-None-Match": tag}).status_code == 304
        edit = client.put("/files/text.txt", content=b"new", headers={"If-Match": tag})
        assert edit.status_code == 201
        late = client.put("/files/text.txt", content=b"late", headers={"If-Match": tag})
        assert late.status_code == 412


def test_events_are_not_buffered_by_the_proxy(place: Place) -> None:
    with place.client() as client, client.stream("GET", "/system/events") as stream:
        lines = stream.iter_lines()
        assert "server_ready" in next(line for line in lines if line.startswith("event:"))
        place.node.put("/news", seeded_bytes(9))
        assert "entries_created" in next(line for line in lines if line.startswith("event:"))


def test_wrong_keys_are_rate_limited_per_client_address(place: Place) -> None:
    def guess(client: httpx.Client) -> int:
        key = f"aeor_k_{seeded_bytes(8).hex()}_{'0' * 64}"
        return client.post("/auth/token", json={"api_key": key}).status_code

    port = place.url.rpartition(":")[2]
    one, other = f"127.1.{int(port) % 250}.1", f"127.1.{int(port) % 250}.2"
    with place.client(one) as guessing:
        assert {guess(guessing) for _ in range(300)} == {401}
        assert guess(guessing) == 429
    with place.client(other) as client:
        assert guess(client) == 401


def test_nodes_are_peers_through_a_proxy(place: Place, tmp_path: Path) -> None:
    joining = ("--join", place.url, "--join-token", place.node.key or "")
    trusting = ("--cluster-ca", str(place.authority.file))
    a, name = place.node, f"/{tmp_path.name}"
    with NodeProcess(tmp_path / "b", *joining, *trusting) as b:
        b.key = a.key
        await_idle(a, b)
        a.put("/there", b"there" * 100_000)
        b.put(name, b"here" * 100_000)
        await_idle(a, b)
        assert b.read("/there") == b"there" * 100_000
        assert a.read(name)
        a.request_json("DELETE", f"/sync/members/{b.node_id}")


def test_folder_syncs_through_a_proxy(place: Place, tmp_path: Path) -> None:
    (tmp_path / "large").write_bytes(seeded_bytes(3_000_000))
    name = f"{place.url}/{tmp_path.name}"
    place.run("sync", str(tmp_path), name)
    place.node.put(f"/{tmp_path.name}/note", b"hello")
    place.run("sync", str(tmp_path), name)
    assert (tmp_path / "note").read_bytes() == b"hello"


class _Starting(http.server.BaseHTTPRequestHandler):
    """Responds like a node that is still starting."""

    def do_GET(self) -> None:
        self.send_response(503)
        self.send_header("Content-Length", "0")
        self.end_headers()


def test_proxy_hides_a_starting_process_while_another_one_is_ready(
    node: NodeProcess, folder: Path
) -> None:
    text = (Path(__file__).parents[3] / "docs/reference/shared-store.md").read_text()
    site = text.partition("```nginx\n")[2].partition("```")[0]
    certificate = "ssl_certificate /etc/ssl/files.example.crt;"
    certificate += "ssl_certificate_key /etc/ssl/files.example.key;"
    authority = CertificateAuthority(folder, "several-ca")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), _Starting) as starting:
        threading.Thread(target=starting.serve_forever, daemon=True).start()
        for old, new in (
            ("server a:6830; server b:6830;", f"server 127.0.0.1:{starting.server_port};"),
            ("server c:6830;", "server 127.0.0.1:6830;"),
            ("listen 443 ssl;", f"listen 443 ssl; {certificate}"),
        ):
            assert old in site
            site = site.replace(old, new)
        with (
            running_proxy("nginx", site, folder / "several", node.port, authority) as url,
            Place(node, url, authority).client() as client,
        ):
            answers = {client.get("/system/ready").status_code for _ in range(10)}
        starting.shutdown()
    assert answers == {200}


def test_error_pages_and_redirects_from_a_proxy_are_explained_in_plain_text(
    node: NodeProcess, folder: Path, tmp_path: Path
) -> None:
    authority = CertificateAuthority(folder, "bare-ca")
    (tmp_path / "large").write_bytes(seeded_bytes(2_000_000))
    with running_proxy("nginx", AS_IT_COMES, folder / "bare", node.port, authority) as url:
        place = Place(node, url, authority)
        refused = place.run("put", str(tmp_path / "large"), "/large", code=Exit.FAILED)
        assert "413: Content Too Large (a web page)" in " ".join(refused.stderr.split())
        moved = Place(node, f"{url}/old", authority).run("ls", "/", code=Exit.NODE_UNREACHABLE)
        assert "it redirects to https://localhost" in " ".join(moved.stderr.split())
        paged = Place(node, f"{url}/page", authority).run("ls", "/", code=Exit.NODE_UNREACHABLE)
        assert "responded with a web page" in " ".join(paged.stderr.split())
        assert "<html" not in refused.stderr + moved.stderr + paged.stderr


def test_caching_proxy_never_serves_an_authenticated_response_to_another_client(
    node: NodeProcess, folder: Path
) -> None:
    authority = CertificateAuthority(folder, "keeping-ca")
    keeping = "proxy_cache all; proxy_cache_valid any 1h; proxy_http_version"
    site = f"proxy_cache_path {folder / 'keeping/kept'} keys_zone=all:1m;\n"
    site += documented_config("nginx").replace("proxy_http_version", keeping)
    with (
        running_proxy("nginx", site, folder / "keeping", node.port, authority) as url,
        Place(node, url, authority).client() as client,
    ):
        client.put("/files/kept/a", content=b"a").raise_for_status()
        for path in ("/files/kept/", "/files/kept/a", "/dav/kept/", "/sync/status", "/auth/keys"):
            askers = ({}, {"Authorization": ""}, {})
            codes = [client.get(path, headers=asker).status_code for asker in askers]
            assert codes == [200, 401, 200], path


# Forward proxies


BEHIND = "127.0.0.9"
"""An address with no listener. The proxy forwards it to the usual loopback address."""


def test_plain_http_requests_use_the_forward_proxy_and_its_credentials(
    node: NodeProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    body = bytes(range(256)) * 20_000
    url = f"http://{BEHIND}:{node.port}"
    with ForwardProxy({BEHIND: "127.0.0.1"}) as proxy:
        monkeypatch.setenv("http_proxy", f"http://ada:se%20cret@{proxy.address}")
        with Client(url, node.key) as client:
            client.put("/large", body)
            assert client.read("/large") == body
    assert all(url in line for line in proxy.requests)
    assert b"Proxy-Authorization: Basic YWRhOnNlIGNyZXQ=" in proxy.heads[0]


def test_watched_folder_receives_changes_through_a_forward_proxy(
    node: NodeProcess, tmp_path: Path
) -> None:
    with ForwardProxy({BEHIND: "127.0.0.1"}) as proxy:
        url = f"http://{BEHIND}:{node.port}/notes"
        folder = FolderProcess(tmp_path, "f", url, node.key or "")
        folder.environment["http_proxy"] = proxy.address
        folder.start()
        with folder, node.client() as client:
            folder.await_state("in-sync")
            client.put("/files/notes/news", content=b"x").raise_for_status()
            await_idle(node, folder)
            assert (folder.root / "news").exists()
        assert proxy.requests


@pytest.mark.parametrize("host", [BEHIND, "127.0.0.1"])
def test_nodes_tunnel_tls_through_a_proxy_only_if_there_is_no_direct_route(
    tmp_path: Path, host: str
) -> None:
    ours = CertificateAuthority(tmp_path, "ours")
    flags = ("--cluster-ca", str(ours.file))
    with (
        NodeProcess(tmp_path / "a", *ours.issue(host), *flags) as a,
        ForwardProxy({BEHIND: "127.0.0.1"}) as proxy,
    ):
        joining = ("--join", f"https://{host}:{a.port}", "--join-token", a.key or "")
        with NodeProcess(tmp_path / "b", *joining, *flags, HTTPS_PROXY=proxy.address) as b:
            b.key = a.key
            wait_until(lambda: is_active(b))
        assert set(proxy.requests) == ({f"CONNECT {host}:{a.port}"} if host == BEHIND else set())


@pytest.mark.parametrize("version", ["1.0", "1.1"])
def test_webdav_moves_and_copies_work_behind_a_proxy_that_rewrites_the_host(
    node: NodeProcess, tmp_path: Path, version: str
) -> None:
    authority = CertificateAuthority(tmp_path, "ca")
    site = AS_IT_COMES.replace("proxy_pass", f"proxy_http_version {version}; proxy_pass")
    node.put(f"/dav-{version}/a", b"text")
    with (
        running_proxy("nginx", site, tmp_path / "nginx", node.port, authority) as url,
        Place(node, url, authority).client() as client,
    ):
        top = f"{url}/dav/dav-{version}"
        for method, name, to in (("COPY", "a", "b"), ("MOVE", "b", "c")):
            reply = client.request(method, f"{top}/{name}", headers={"Destination": f"{top}/{to}"})
            assert reply.status_code == 201, reply.text
    assert node.read(f"/dav-{version}/c") == b"text"
    direct = node.request("MOVE", f"/dav/dav-{version}/c", headers={"Destination": f"{top}/d"})
    assert direct.status_code == 502
