"""The authorization matrix: every route, called by every kind of caller.

`ROWS` lists the permission that each route requires. A route without a row fails
``./scripts/check``, so each new route has to declare who may call it:

    ANYBODY    no bearer token needed
    TOKEN      any valid bearer except a peer's
    SOMEBODY   the same, unless the caller has been granted nothing
    WRITER     the same, if the caller may create or update anything
    PERSON     a person's login, or root without rules
    ROOT       root without rules; under /sync also a peer
    ADMIN      root without rules, but no peer
    flags      one of these letters for the path in the row; each such row is tested with a
               path that the keys cover, `/open/...`, and one that they do not, `/secret/...`

A refused caller gets an error status, and nothing changes. If the URL or the body contains a path
that the key may not access, the response is 404, as if the path did not exist.
"""

import asyncio
from collections.abc import Iterator

import pytest

from aeorsync.core.paths import parse, to_key
from aeorsync.core.versions import Kind
from tests.api.access_harness import STRANGERS, AccessHarness, Caller
from tests.support.api.access_matrix import (
    ADMIN,
    ANYBODY,
    APP_FILES,
    DAV,
    LET_IN,
    OTHER_PROTOCOLS,
    PERSON,
    ROWS,
    SOMEBODY,
    TOKEN,
    WRITER,
    Row,
    fill,
)
from tests.support.api.nodes import run_node_with_client
from tools.crashes.stories import scratch

CASES = [
    pytest.param(method, path, row, top, id=f"{method} {path} {at}-{top}")
    for (method, path), rows in ROWS.items()
    for at, row in enumerate(rows)
    for top in (("open", "secret") if row.names_a_folder else ("open",))
]
PATH_CASES = [
    pytest.param(method, row, id=f"{method} {path} {at}")
    for (method, path), rows in ROWS.items()
    for at, row in enumerate(rows)
    if row.is_about_paths and row.names_a_folder
]


def expected(caller: Caller, row: Row, top: str, *, in_sync: bool) -> int:
    """Return the status that a caller should get."""
    if row.takes == ANYBODY or caller.name in STRANGERS:
        return row.status if row.takes == ANYBODY else 401
    if caller.name == "peer":
        return row.status if in_sync and row.takes != ADMIN else 403
    is_login = caller.name == "login"
    if caller.flags is None or row.takes == TOKEN or (row.takes == PERSON and is_login):
        return row.status
    if row.needs_grant and not caller.has_grant:
        return 403
    if not row.is_about_paths or row.takes == "y":
        may_write = row.takes == WRITER and set("cu") & set(caller.flags)
        is_let_in = may_write or (row.takes == SOMEBODY and caller.has_grant)
        return row.status if is_let_in else 403
    has = set(row.takes) & set(caller.flags)
    may = has == set(row.takes) if row.needs_all else has
    # A share shows no state that may be older than its folder.
    is_too_old = is_login and ("fork=" in row.url or "at" in (row.body or ()))
    return row.status if top == "open" and may and not is_too_old else 404


@pytest.fixture(scope="module")
def desk(one_thread: None) -> Iterator[AccessHarness]:  # noqa: ARG001
    with (
        scratch() as folder,
        asyncio.Runner() as runner,
        run_node_with_client(runner, folder) as node,
    ):
        made = AccessHarness(runner, node.here)
        made.run = node.run  # which does not set up signals for each request
        yield made


@pytest.mark.parametrize(("method", "path", "row", "top"), CASES)
def test_every_caller_gets_the_status_that_its_permissions_imply(
    desk: AccessHarness, method: str, path: str, row: Row, top: str
) -> None:
    wrong, before = [], None
    for caller in desk.callers:
        if desk.state() != before:
            desk.reset()
            if path.startswith("/versions"):
                desk.reset_versions()
            before = desk.state()
        reply = desk.send_request(
            method, fill(row.url, top), caller.bearer, fill(row.body, top), row.data, row.fields
        )
        status = expected(caller, row, top, in_sync=path.startswith("/sync/"))
        got = reply.status_code
        is_right = got == status if status != LET_IN else got not in {401, 403}
        if (
            status == 404
            and path in {DAV, APP_FILES}
            and top == "open"
            and set(caller.flags or "-") != {"-"}
        ):
            is_right = got in {403, 404}
        if not is_right:
            wrong.append(f"{caller.name}: {got} instead of {status}: {reply.text[:120]}")
        if got in {401, 403, 404} and desk.state() != before:
            wrong.append(f"{caller.name}: refused, and yet something changed")
        if got >= 400 and method != "HEAD" and path.split("/")[1] in OTHER_PROTOCOLS - {"dav"}:
            element = "<ocs><meta><status>failure" if path.startswith("/ocs/") else "<s:message>"
            assert element in reply.text or path.endswith("/poll")
        elif got >= 400 and method != "HEAD":
            problem = reply.json()
            assert set(problem) >= {"error", "code"}
    assert wrong == []


@pytest.mark.parametrize(("method", "row"), PATH_CASES)
def test_denied_path_is_indistinguishable_from_a_missing_path(
    desk: AccessHarness, method: str, row: Row
) -> None:
    """The responses for a denied path that exists and one that does not are identical."""
    denied = [caller for caller in desk.callers if caller.flags is not None]
    if row.needs_grant:
        denied = [caller for caller in denied if caller.has_grant]
    for caller in denied:
        desk.reset()
        url, body = fill(row.url, "secret"), fill(row.body, "secret")
        there = desk.send_request(method, url, caller.bearer, body, row.data, row.fields)
        url, body = fill(row.url, "sunset"), fill(row.body, "sunset")
        nowhere = desk.send_request(method, url, caller.bearer, body, row.data, row.fields)
        assert there.status_code == nowhere.status_code == 404
        assert there.content.replace(b"secret", b"sunset") == nowhere.content
        for reply in (there, nowhere):
            del reply.headers["x-request-id"]
        assert there.headers == nowhere.headers


def test_copy_into_or_out_of_a_denied_path_copies_nothing(desk: AccessHarness) -> None:
    for caller in desk.callers:
        if caller.flags is None:
            continue
        for source, folder in (("secret", "open"), ("open", "secret"), ("secret", "secret")):
            desk.reset()
            before = desk.state()
            body = {"paths": [f"/{source}/a.txt"], "destination": f"/{folder}/d"}
            reply = desk.send_request("POST", "/files/copy", caller.bearer, body)
            assert reply.json()["copied"] == []
            assert desk.state() == before


def test_batch_changes_nothing_in_denied_paths(desk: AccessHarness) -> None:
    changes = [
        {"op": "delete", "path": "/secret/a.txt"},
        {"op": "delete", "path": "/secret", "recursive": True},
        {"op": "move", "path": "/secret/a.txt", "to": "/open/new"},
        {"op": "move", "path": "/open/a.txt", "to": "/secret/new"},
        {"op": "restore", "path": "/secret/gone"},
    ]
    desk.reset()
    before = desk.state()
    for caller in (one for one in desk.callers if one.flags is not None):
        reply = desk.send_request("POST", "/files/batch", caller.bearer, {"changes": changes})
        assert {one["status"] for one in reply.json()["results"]} == {404}
        assert desk.state() == before


def test_move_into_or_out_of_a_denied_path_is_rejected(desk: AccessHarness) -> None:
    for caller in desk.callers:
        if caller.flags is None:
            continue
        for source, target in (("secret", "open"), ("open", "secret")):
            desk.reset()
            before = desk.state()
            body = {"to": f"/{target}/moved"}
            reply = desk.send_request("PATCH", f"/files/{source}/a.txt", caller.bearer, body)
            assert reply.status_code == 404
            assert desk.state() == before


def test_tree_has_the_expected_conflict_deletion_and_symlink(desk: AccessHarness) -> None:
    desk.reset()
    with desk.here.node.repository.view() as view:
        clash, gone = (
            view.entry(to_key(parse("/open/clash"))),
            view.live_entry(parse("/open/gone")),
        )
        link = view.visible_at(parse("/secret/link"))
    assert clash is not None
    assert len(clash.versions) == 2
    assert gone is None
    assert link is not None
    assert link.winner.kind == Kind.SYMLINK
