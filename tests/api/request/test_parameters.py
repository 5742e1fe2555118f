"""Unknown parameters and fields are rejected rather than silently ignored."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from aeorsync.errors import BadRequestError
from aeorsync.node.api.request.authenticator import query_token
from aeorsync.node.api.web.openapi import build_document
from aeorsync.node.api.web.query import Query
from aeorsync.node.server.endpoints import ENDPOINTS
from aeorsync.wire.headers import FROM_HEADER
from tests.api.access_harness import AccessHarness
from tests.support.api.access_matrix import ROWS, fill
from tests.support.api.nodes import NodeClient, run_node_with_client


def test_a_parameter_is_decoded_once() -> None:
    query = Query(b"a=%41&b=x+y&c=&a=A")
    assert (query.text("a"), query.text("b"), query.text("c")) == ("A", "x y", "")
    assert Query(b"a=%2541").text("a") == "%41"
    assert query.text("d") is None


def test_a_parameter_has_one_value_unless_it_may_be_repeated() -> None:
    query = Query(b"a=1&a=2&b=3&b=3&f=true&f=1")
    assert query.all_values("a") == ["1", "2"]
    assert query.all_values("c") == []
    assert query.text("b") == "3"
    for read in (query.text, query.flag, lambda name: query.integer(name, 0)):
        with pytest.raises(BadRequestError, match="has two values"):
            read("a")


def test_a_flag_is_true_or_false_and_nothing_else() -> None:
    for text in (b"true", b"1", b"True"):
        assert Query(b"f=" + text).flag("f"), text
    assert Query(b"f=false&g=1").flag("f") is Query(b"").flag("f") is False
    for text in (b"", b"yes", b"TRUE", b"2"):
        with pytest.raises(BadRequestError):
            Query(b"f=" + text).flag("f")


def test_integer_parameter_has_a_minimum_and_a_default() -> None:
    query = Query(b"n=5&m=-1&e=")
    assert query.integer("n", 0) == 5
    assert query.integer("m", -1) == -1
    assert query.integer("e", 0, 9) == 9
    assert query.integer("x", 0) is None
    with pytest.raises(BadRequestError):
        query.integer("m", 0)


@settings(max_examples=30)
@example(b"a=%ff&token=\xff")
@given(st.binary(max_size=200))
def test_arbitrary_query_string_does_not_crash_the_parser(raw: bytes) -> None:
    query_token(raw)
    for read in (Query.flag, Query.text, lambda query, name: query.integer(name, 0)):
        with suppress(BadRequestError):
            read(Query(raw), "a")


TOLD = build_document(ENDPOINTS)["paths"]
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
STRICT = [row for row in ENDPOINTS if not row.ignores_unknown_parameters]


def valid_request(method: str, path: str) -> tuple[str, Any]:
    """A URL and a body that the route takes."""
    rows = ROWS.get((method, path)) or ROWS[method, path.replace("{path}", "{path:path}")]
    row = next((one for one in rows if not one.fields), rows[0])
    return fill(row.url, "open"), fill(row.body, "open")


def send_rejected(desk: AccessHarness, method: str, url: str, body: Any) -> tuple[int, str]:
    """Send a request as root, check that it changed nothing, and return its status and text."""
    desk.reset()
    before = desk.state()
    reply = desk.send_request(method, url, desk.here.token, body)
    assert desk.state() == before, (method, url)
    return reply.status_code, reply.text


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AccessHarness]:
    with (
        asyncio.Runner() as runner,
        run_node_with_client(runner, tmp_path_factory.mktemp("said")) as call,
    ):
        yield AccessHarness(runner, call.here)


def test_unknown_body_field_is_rejected_on_every_route(desk: AccessHarness) -> None:
    for method, path in SPEAKING:
        url, body = valid_request(method, path)
        status, text = send_rejected(desk, method, url, {**(body or {}), "no_such_field": [1]})
        assert (status, "INVALID_FIELD" in text) == (422, True), (method, path)
        assert "there is no field 'no_such_field'; " in text, (method, path)


def test_body_is_rejected_on_routes_that_take_none(desk: AccessHarness) -> None:
    for row in DEAF:
        status, text = send_rejected(
            desk, row.method, valid_request(row.method, row.path)[0], {"dry_run": True}
        )
        code = "<s:message>" if row.error_response else "INVALID_FIELD"
        if row.path.startswith("/ocs/"):
            code = "<statuscode>422</statuscode>"
        assert (status, code in text) == (422, True), (row.method, row.path)
        assert "takes no body" in text, (row.method, row.path)


def test_unknown_query_parameter_is_rejected(desk: AccessHarness) -> None:
    for row in STRICT:
        url, body = valid_request(row.method, row.path)
        url += "&no_such=1" if "?" in url else "?no_such=1"
        status, text = send_rejected(desk, row.method, url, body)
        assert status == 400, (row.method, url)
        assert row.method == "HEAD" or "there is no parameter 'no_such'; " in text, url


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
def test_misspelled_name_gets_a_suggestion(
    desk: AccessHarness, method: str, url: str, body: Any, meant: str
) -> None:
    status, text = send_rejected(desk, method, url, body)
    assert (status in {400, 422}, "did you mean '" in text, f"{meant}'?" in text) == (True,) * 3


def test_unknown_fields_from_a_peer_are_ignored(common: NodeClient) -> None:
    body = {"t0": 5, "told_since": {"a": 1}}
    assert common.status("POST", "/sync/clock?since=1", json=body) == 400
    introduced = common("POST", "/sync/clock?since=1", json=body, headers={FROM_HEADER: "9"})
    proven = common("POST", "/sync/clock?since=1", json=body, token=common.here.mint(scope="sync"))
    for reply in (introduced, proven):
        assert (reply.status_code, reply.json()["t0"]) == (200, 5)
    wrong = common("POST", "/sync/clock", json={"t0": "x", "y": 1}, headers={FROM_HEADER: "9"})
    assert wrong.status_code == 422


def test_cache_busting_and_tracking_parameters_are_ignored(still: NodeClient) -> None:
    for added in ("_=1700000000000", "_t=1", "_dc=1", "1700000000000", "utm_source=mail", "ts=5"):
        assert still.read(f"/a?{added}") == b"/a"
    assert still.status("GET", "/system/health?probe=lb-7", token="") == 200
    assert still.status("GET", "/metrics?format=prometheus") == 200


def test_unescaped_question_mark_in_a_file_name_is_rejected(still: NodeClient) -> None:
    reply = still("PUT", "/files/why?.txt", content=b"x")
    assert (reply.status_code, "%3F" in reply.json()["error"]) == (400, True)


@pytest.mark.parametrize("body", [b"", b"{}", b" null "])
def test_empty_body_is_accepted_on_a_route_that_takes_none(
    common: NodeClient, body: bytes
) -> None:
    assert common.status("POST", "/system/tasks/cleanup", content=body) == 200
