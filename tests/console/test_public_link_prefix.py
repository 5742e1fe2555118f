"""Public links behind a proxy that serves the node under a path (`--share-url`)."""

import threading
from collections.abc import Iterator
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.support.console.actions import expect_text, press
from tests.support.console.browser import PageErrors, containing
from tests.support.nodes.processes import NodeProcess

PREFIX = "/family/files"


@pytest.fixture
def proxied_node(tmp_path: Path) -> Iterator[NodeProcess]:
    class Proxy(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if not self.path.startswith(f"{PREFIX}/"):
                self.send_error(404)
                return
            connection = HTTPConnection("127.0.0.1", node.port)
            path = self.path.removeprefix(PREFIX)
            connection.request(self.command, path, headers=dict(self.headers))
            response = connection.getresponse()
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.read())
            connection.close()

        def do_POST(self) -> None:
            self.do_GET()

    class Server(ThreadingHTTPServer):
        request_queue_size = 64

    with Server(("127.0.0.1", 0), Proxy) as proxy:
        url = f"http://127.0.0.1:{proxy.server_port}{PREFIX}"
        with NodeProcess(tmp_path / "data", "--share-url", url) as node:
            threading.Thread(target=proxy.serve_forever, daemon=True).start()
            yield node
            proxy.shutdown()


def test_share_url_with_a_path_serves_the_page_password_and_downloads(
    signed_out: Page, proxied_node: NodeProcess, browser_errors: PageErrors
) -> None:
    browser_errors.expect("401")
    proxied_node.put("/docs/2026/plan.txt", b"Monday")
    link = {"public_link": {"path": "/docs", "password": "sesame"}}
    signed_out.goto(proxied_node.request("POST", "/auth/keys", json=link).json()["url"])
    signed_out.get_by_label("Password").fill("sesame")
    press(signed_out, "Open")
    signed_out.get_by_role("link", name=containing("2026")).click()
    signed_out.get_by_role("link", name="plan.txt").click()
    expect_text(signed_out, "Monday")
    signed_out.reload()
    expect(signed_out.get_by_role("link", name="2026")).to_be_visible()
    with signed_out.expect_download() as download:
        press(signed_out, "Download")
    assert PREFIX in download.value.url
    assert Path(download.value.path()).read_bytes() == b"Monday"
