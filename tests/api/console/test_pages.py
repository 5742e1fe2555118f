"""The files of the console, as a browser gets them."""

import mimetypes
from importlib.resources import files
from pathlib import Path

import pytest

from aeorsync.node.api.app import App
from aeorsync.node.api.console import pages
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.server.endpoints import ENDPOINTS, endpoints
from tests.support.api.nodes import PAGES, NodeClient, client_of
from tests.support.timing.clock import FakeClock

STATIC = Path(str(files("aeorsync"))) / "console/static"
NAMES = sorted(str(path.relative_to(STATIC)) for path in STATIC.rglob("*") if path.is_file())


def test_root_url_redirects_to_the_console(common: NodeClient) -> None:
    for url in ("/", "/console"):
        reply = common("GET", url, token="")
        assert (reply.status_code, reply.headers["location"]) == (303, "/console/")


def test_every_static_file_has_a_media_type_and_security_headers(
    common: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(mimetypes.types_map, ".js", "text/plain")  # ignore system types
    for name in NAMES:
        reply = common.raw("GET", f"/console/{name}".encode())
        assert (reply.status_code, reply.content) == (200, (STATIC / name).read_bytes()), name
        assert reply.headers["content-type"] != "application/octet-stream", name
        assert reply.headers["x-content-type-options"] == "nosniff", name
        assert "default-src 'self'" in reply.headers["content-security-policy"], name
    kinds = {"js/main.js": "text/javascript; charset=utf-8", "icon.svg": "image/svg+xml"}
    for name, kind in kinds.items():
        head_response = common("HEAD", f"/console/{name}", token="")
        assert (
            head_response.status_code,
            head_response.content,
            head_response.headers["content-type"],
        ) == (200, b"", kind)
    assert pages._StaticFile("a.exe", b"").media_type == "application/octet-stream"


def test_a_file_that_did_not_change_is_not_sent_again(common: NodeClient) -> None:
    first = common("GET", "/console/", token="")
    known = {"If-None-Match": first.headers["etag"]}
    again = common("GET", "/console/", token="", headers=known)
    assert (again.status_code, again.content) == (304, b"")
    assert again.headers["etag"] == first.headers["etag"]
    other = common("GET", "/console/js/main.js", token="", headers=known)
    assert other.status_code == 200


def test_files_are_gzipped_if_the_client_accepts_it(common: NodeClient) -> None:
    packed = common("GET", "/console/js/main.js", headers={"Accept-Encoding": "br, gzip"})
    plain = common("GET", "/console/js/main.js", headers={"Accept-Encoding": "gzip;q=0"})
    assert packed.headers["content-encoding"] == "gzip"
    assert "content-encoding" not in plain.headers
    assert packed.content == plain.content
    assert int(packed.headers["content-length"]) < int(plain.headers["content-length"]) / 2


def test_unknown_page_is_not_found_and_pages_are_read_only(
    common: NodeClient,
) -> None:
    upwards = b"/..", b"/../static/index.html", b"/%2e%2e/x"
    for rest in (*upwards, b"/no", b"/js", b"/js/", b"x", b"//js/main.js", b"/%FF"):
        reply = common.raw("GET", b"/console" + rest)
        assert (reply.status_code, reply.json()["code"]) == (404, "NOT_FOUND"), rest
    reply = common("PUT", "/console/index.html", content=b"x")
    assert (reply.status_code, reply.headers["allow"]) == (405, "GET, HEAD")


async def test_startup_page_shows_progress_and_refreshes_itself() -> None:
    gate = StartupGate(FakeClock())
    gate.report_progress("joining", "Asking <http://b> for admission.", 0.1)
    client = client_of(App(gate, ENDPOINTS, pages=PAGES))
    reply = await client.get("/console/")
    assert (reply.status_code, reply.headers["refresh"]) == (503, "2")
    assert reply.headers["content-type"].startswith("text/html")
    assert "Asking &lt;http://b&gt; for admission." in reply.text
    assert (await client.get("/console/css/base.css")).status_code == 200


async def test_without_a_console_there_is_no_such_page(call: NodeClient) -> None:
    gate = StartupGate(FakeClock())
    gate.open(call.here.node)
    client = client_of(App(gate, endpoints(has_console=False)))
    for url in ("/", "/console/", "/console/js/main.js", "/console/session"):
        assert (await client.get(url)).status_code == 404, url
    assert "/console/session" not in (await client.get("/openapi.json")).text


@pytest.mark.parametrize("place", ["/console/", "/s/-/"])
def test_translation_is_selected_by_accept_language(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, place: str
) -> None:
    (texts := tmp_path / "console/static/texts").mkdir(parents=True)
    for tag in ("en", "de", "pt-br"):
        (texts / f"{tag}.json").write_text(tag)
    monkeypatch.setattr(pages, "files", lambda _: tmp_path)
    likes = {
        b"de-AT,en;q=0.8": "de",
        b"fr, pt-BR;q=0.5": "pt-br",
        b"en-GB,de": "en",
        b"../\xff": "en",
    }
    for liked, language in likes.items():
        scope = {"raw_path": f"{place}texts.json".encode(), "method": "GET"}
        reply = pages.ConsolePages().respond(
            {**scope, "headers": [(b"accept-language", liked)]}, None
        )
        assert reply.body.decode() == reply.headers["content-language"] == language, liked
        assert "Accept-Language" in reply.headers["vary"]
