"""What a request says is heard or refused: nobody gets something else than they asked for."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from aeorsync.api.web.endpoint import Endpoint
from aeorsync.api.web.openapi import document
from aeorsync.server.endpoints import ENDPOINTS
from aeorsync.wire.headers import FROM_HEADER
from tests.api.conftest import Browser, running
from tests.api.desk import Desk
from tests.promises.test_matrix import ROWS, fill

TOLD = document(ENDPOINTS)["paths"]
SPEAKING = [
    (method.upper(), path)
    for path, methods in TOLD.items()
    for method, told in methods.items()
    if "application/json" in told.get("requestBody", {}).get("content", {})
]
"""Routes whose requests have a JSON body, by the OpenAPI document."""
DEAF = [
    row
    for row in ENDPOINTS
    if row.method not in {"GET", "HEAD"} and row.request is None and not row.takes_bytes
]
STRICT = [row for row in ENDPOINTS if not row.is_watched]


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Desk]:
    folder: Path = tmp_path_factory.mktemp("said")
    with asyncio.Runner() as runner:
        context = running(folder)
        here = runner.run(context.__aenter__())
        yield Desk(runner, here)
        runner.run(context.__aexit__(None, None, None))


def usual(method: str, path: str) -> tuple[str, Any]:
    """A URL and a body that the route takes."""
    rows = ROWS.get((method, path)) or ROWS[method, path.replace("{path}", "{path:path}")]
    row = next((one for one in rows if not one.fields), rows[0])
    return fill(row.url, "open"), fill(row.body, "open")


def named(row: Endpoint) -> str:
    return f"{row.method} {row.path}"


@pytest.mark.parametrize(("method", "path"), SPEAKING)
def test_a_field_that_no_route_knows_is_refused_and_nothing_changes(
    desk: Desk, method: str, path: str
) -> None:
    url, body = usual(method, path)
    desk.reset()
    before = desk.state()
    reply = desk.ask(method, url, desk.here.token, {**(body or {}), "no_such_field": [1]})
    assert (reply.status_code, reply.json()["code"]) == (422, "INVALID_FIELD")
    assert "there is no field 'no_such_field'; " in reply.json()["error"]
    assert desk.state() == before


@pytest.mark.parametrize("row", DEAF, ids=named)
def test_a_body_that_nobody_would_read_is_refused_and_nothing_changes(
    desk: Desk, row: Endpoint
) -> None:
    url, _ = usual(row.method, row.path)
    desk.reset()
    before = desk.state()
    reply = desk.ask(row.method, url, desk.here.token, {"dry_run": True})
    assert (reply.status_code, reply.json()["code"]) == (422, "INVALID_FIELD")
    assert "takes no body" in reply.json()["error"]
    assert desk.state() == before


@pytest.mark.parametrize("row", STRICT, ids=named)
def test_a_parameter_that_no_route_knows_is_refused_and_nothing_changes(
    desk: Desk, row: Endpoint
) -> None:
    url, body = usual(row.method, row.path)
    url += "&" if "?" in url else "?"
    desk.reset()
    before = desk.state()
    reply = desk.ask(row.method, f"{url}no_such=1", desk.here.token, body)
    assert reply.status_code == 400
    if row.method != "HEAD":
        assert "there is no parameter 'no_such'; " in reply.json()["error"]
    assert desk.state() == before


@pytest.mark.parametrize(
    ("method", "url", "body", "meant"),
    [
        ("POST", "/auth/keys", {"label": "guest", "rule": [{"/docs/**": "-r--l---"}]}, "rules"),
        ("POST", "/auth/keys", {"expires": 7}, "expires_in_days"),
        ("POST", "/sync/conflicts/open/clash", {"Pick": "loser"}, "pick"),
        ("POST", "/sync/peers", {"address": "http://b:1", "path": ["/docs/**"]}, "sync_paths"),
        ("POST", "/sync/peers", {"address": "http://b:1", "exclude": ["/x/**"]}, "excludes"),
        ("POST", "/files/fetch", {"items": [{"path": "/a", "range": {"strt": 1}}]}, "range.start"),
        ("POST", "/blobs/commit", {"files": [{"path": "/a", "bse": ""}]}, "files.base"),
        ("PUT", "/system/lifecycle", {"snapshot_retention": {"manual": 1}}, "manual_months"),
        ("POST", "/system/cron", {"task_type": "gc", "schedule": "0 3 * * *", "arg": {}}, "args"),
        ("POST", "/system/gc?dryrun=true", None, "dry_run"),
        ("GET", "/files/open/a.txt?snapshots=kept", None, "snapshot"),
        ("GET", "/files/open?Limit=1", None, "limit"),
        ("DELETE", "/files/open/d?recursiv=true", None, "recursive"),
    ],
)
def test_who_misspells_a_name_is_told_the_right_one(
    desk: Desk, method: str, url: str, body: Any, meant: str
) -> None:
    desk.reset()
    before = desk.state()
    reply = desk.ask(method, url, desk.here.token, body)
    assert reply.status_code in {400, 422}
    assert "did you mean '" in reply.json()["error"]
    assert f"{meant}'?" in reply.json()["error"]
    assert desk.state() == before


def test_a_newer_node_may_say_more_than_this_one_knows(call: Browser) -> None:
    body = {"t0": 5, "told_since": {"a": 1}}
    assert call("POST", "/sync/clock?since=1", json=body).status_code == 400
    introduced = call("POST", "/sync/clock?since=1", json=body, headers={FROM_HEADER: "9"})
    proven = call("POST", "/sync/clock?since=1", json=body, token=call.here.mint(scope="sync"))
    for reply in (introduced, proven):
        assert (reply.status_code, reply.json()["t0"]) == (200, 5)
    wrong = call("POST", "/sync/clock", json={"t0": "x", "y": 1}, headers={FROM_HEADER: "9"})
    assert wrong.status_code == 422


def test_routes_that_are_one_at_heart_take_the_same_parameters() -> None:
    taken: dict[object, set[frozenset[str]]] = {}
    for row in ENDPOINTS:
        names = frozenset(one.name for one in row.parameters if one.place == "query")
        taken.setdefault(row.handler, set()).add(names)
    assert [handler for handler, sets in taken.items() if len(sets) > 1] == []


def test_what_programs_add_to_a_query_is_passed_over(call: Browser) -> None:
    call("PUT", "/files/a", content=b"x")
    for added in ("_=1700000000000", "_t=1", "_dc=1", "1700000000000", "utm_source=mail", "ts=5"):
        assert call("GET", f"/files/a?{added}").content == b"x"
    assert call("GET", "/system/health?probe=lb-7", token="").status_code == 200
    assert call("GET", "/metrics?format=prometheus").status_code == 200


def test_a_name_with_a_question_mark_is_never_taken_for_a_shorter_one(call: Browser) -> None:
    refused = call("PUT", "/files/why?.txt", content=b"x")
    assert refused.status_code == 400
    assert "%3F" in refused.json()["error"]
    assert call("GET", "/files").json()["total"] == 0


@pytest.mark.parametrize("body", [b"", b"{}", b" null "])
def test_an_empty_body_says_nothing(call: Browser, body: bytes) -> None:
    assert call("POST", "/system/tasks/cleanup", content=body).status_code == 200
