"""Each route is classified: who may call it, how it is retried, and whether it takes a fork."""

import re

from aeorsync.device.desktop.page.forwarding import is_forwarded
from aeorsync.errors import AeorError
from aeorsync.node.api.web import cors, endpoint
from aeorsync.node.api.web.endpoint import Audience, Revisions
from aeorsync.node.api.web.router import Router
from aeorsync.node.server.endpoints import ENDPOINTS
from tests.support.api.access_matrix import APP_FILES, APP_TRASH, APP_UPLOADS, APP_VERSIONS, ROWS
from tests.support.api.fork_requests import CHANGES, READS


def test_every_route_has_a_row_in_the_authorization_matrix() -> None:
    table = {(endpoint.method, endpoint.path) for endpoint in ENDPOINTS}
    assert table - ROWS.keys() == set(), "say who may call these in access_matrix.py"
    assert ROWS.keys() - table == set(), "there are no such routes"


def test_routes_are_unique_declare_only_our_errors_and_few_are_public() -> None:
    assert len({(row.method, row.path) for row in ENDPOINTS}) == len(ENDPOINTS)
    assert all(issubclass(kind, AeorError) for row in ENDPOINTS for kind in row.errors)
    assert {row.path for row in ENDPOINTS if row.access is Audience.OPEN} <= {
        "/system/health",
        "/system/ready",
        "/system/authority.pem",
        "/system/rotations",
        "/auth/token",
        "/auth/refresh",
        "/auth/logins",
        "/invitations/{number}/hello",
        "/invitations/{number}/take",
        "/openapi.json",
        "/s/{path:path}",
        "/status.php",
        "/remote.php/direct",
        "/index.php/204",
        "/index.php/login/v2",
        "/index.php/login/v2/poll",
        "/ocs/{version}/cloud/capabilities",
    }


def test_routes_without_an_idempotency_key_are_read_only_or_safe_to_repeat() -> None:
    """Every new endpoint must be classified here."""
    others = {
        f"{row.method} {row.path}"
        for row in ENDPOINTS
        if row.method not in {"GET", "HEAD"} and endpoint.IDEMPOTENCY_KEY not in row.parameters
    }
    reading = {"/files/fetch", "/files/download", "/versions/export", "/versions/diff", "/query"}
    logins = {"/auth/token", "/auth/refresh", "/console/session", "/console/links"}
    logins |= {"/console/qr", "/console/archives", "/console/markdown", "/auth/logins"}
    logins |= {f"/invitations{rest}" for rest in ("", "/{number}/hello", "/{number}/take")}
    sending = {"/blobs/check", "/blobs/chunks", "/blobs/parts", "/blobs/recipes"}
    sending |= {"/blobs/stretches", "/blobs/clones", "/devices/reports"}
    of_peers = {"diff", "seen", "chunks", "offer", "offer/chunks", "nodes", "clock", "wake"}
    of_peers |= {"search", "join", "leave", "repair", "trigger", "stop", "exposure", "sources"}
    of_peers |= {"cycles", "joining", "holding", "locate", "trash", "fetch-past", "device-reports"}
    of_peers |= {"damaged", "node-reports"}
    care = {"/versions/import", "/system/repair", "/system/gc", "/system/rotations"}
    care |= {"/operations"}  # for third-party clients without this header
    consoles = {"nodes/add", "nodes/remove", "replicate", "stop"}
    known = reading | logins | sending | care | {f"/sync/{name}" for name in of_peers}
    known |= {f"/api/console/cluster/{name}" for name in consoles}
    others -= {"PUT /blobs/chunks/{hash}", "DELETE /console/session", "PUT /addresses/mapping"}
    others -= {"PUT /addresses/public", "PUT /auth/password"}
    others -= {"POST /devices/holds/{key_id}"}  # it skips the paths that are not held
    others -= {"POST /notifications/test"}  # it stores nothing
    others -= {"POST /console/sso", "PUT /console/sso"}  # a provider's code works only once
    others -= {"OPTIONS /dav/{path:path}", f"OPTIONS {APP_FILES}", "PROPFIND /dav/{path:path}"}
    others -= {f"PROPFIND {route}" for route in (APP_FILES, APP_TRASH, APP_VERSIONS)}
    others -= {
        "POST /ocs/{version}/apps/dav/api/v1/direct",
        "SEARCH /remote.php/dav",
        f"REPORT {APP_FILES}",
    }
    others -= {f"{method} {APP_UPLOADS}" for method in ("MKCOL", "PUT", "PROPFIND", "DELETE")}
    others -= {"POST /index.php/login/v2", "POST /index.php/login/v2/poll"}
    others -= {"POST /s/{path:path}"}  # a password, or the address of a download
    assert others == {f"POST {path}" for path in known}


def test_every_fork_aware_route_has_a_request_in_the_fork_tests() -> None:
    find = Router(ENDPOINTS).find
    tried = {("POST", "/console/archives"), ("GET", "/console/archives/{name}")}
    for method, url, _ in CHANGES + READS:
        tried.add((method, find(method, *url.encode().split(b"?")).endpoint.path))
    known = [one for one in ENDPOINTS if one.revisions in (Revisions.FORKS, Revisions.ALL)]
    # A path there that is not a public link is a file, which the file route handles.
    passed_on = ("DELETE", "/files/share-links/{key_id}")
    assert {(one.method, one.path) for one in known if one.method != "HEAD"} - {passed_on} == tried


def test_web_pages_may_send_and_read_the_headers_that_the_document_names() -> None:
    described = [row for row in ENDPOINTS if row.is_in_openapi]
    open_to_pages = [row for row in described if row.access in {Audience.OPEN, Audience.USER}]
    sent = {
        one.name for row in open_to_pages for one in row.parameters if one.location == "header"
    }
    # Browsers set the other headers themselves.
    assert sent <= {*cors._ALLOWED_HEADERS, "Accept-Encoding", "Cookie", "User-Agent"}
    assert {one.name for row in open_to_pages for one in row.response_headers} <= set(
        cors._EXPOSED_HEADERS
    )


def test_routes_with_the_same_handler_take_the_same_parameters() -> None:
    taken: dict[object, set[frozenset[str]]] = {}
    for row in ENDPOINTS:
        names = frozenset(one.name for one in row.parameters if one.location == "query")
        taken.setdefault(row.handler, set()).add(names)
    assert [handler for handler, sets in taken.items() if len(sets) > 1] == []


def test_the_desktop_page_forwards_no_write_to_accounts_except_for_links() -> None:
    content = re.compile(
        r"/(files|links|blobs|versions/restore|sync/(conflicts|resolve|dismiss))\b"
    )
    forwarded = {
        (one.method, one.path)
        for one in ENDPOINTS
        if one.method not in {"GET", "HEAD"} and not content.match(one.path)
        if is_forwarded(one.method, re.sub(r"\{.*?\}", "x", one.path))
    }
    assert {route for route in forwarded if route[1] != "/console/markdown"} == {
        ("POST", "/auth/keys"),
        ("DELETE", "/auth/keys/{key_id}"),
        ("POST", "/console/archives"),
        ("POST", "/console/qr"),
    }
