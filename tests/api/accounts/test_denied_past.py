"""A denial covers what its items were under their earlier paths, on every route."""

from typing import Any

import pytest

from tests.support.api.bindings import (
    NONE,
    READ,
    WRITE,
    Holder,
    delete,
    expire_tombstones,
    move,
    now,
    put,
)
from tests.support.api.nodes import NodeClient

PATH = "/docs/team/wages"
DAY_MS = 86_400_000
WAYS_IN: dict[str, list[tuple[Any, ...]]] = {
    "moved": [(move, PATH, "/docs/hr/wages")],
    "moved twice": [(move, PATH, "/docs/wages2"), (move, "/docs/wages2", "/docs/hr/x")],
    "moved and deleted": [(move, PATH, "/docs/hr/x"), (delete, "/docs/hr/x")],
    "moved on": [(move, PATH, "/docs/hr/x"), (move, "/docs/hr/x", "/vault")],
    "with its folder": [(move, "/docs/team", "/docs/hr/team")],
    "deleted before its folder moved": [
        (delete, PATH),
        (move, "/docs/team", "/docs/hr/team"),
        (put, "/docs/team/next"),
        (move, "/docs/team", "/docs/crew"),
    ],
    "deleted in another folder": [
        (move, PATH, "/docs/crew/wages"),
        (delete, "/docs/crew/wages"),
        (move, "/docs/crew", "/docs/hr/crew"),
    ],
}


def write_versions(call: NodeClient, *texts: str) -> list[str]:
    versions = []
    for text in texts:
        put(call, PATH, text=text)
        versions.append(call("HEAD", f"/files{PATH}").headers["x-aeorsync-version"])
        now(call)
    return versions


def all_but_hr(call: NodeClient) -> Holder:
    return Holder(call, {"/docs/hr": NONE, "/docs": WRITE}, ["/docs/hr"])


@pytest.mark.parametrize("steps", WAYS_IN.values(), ids=WAYS_IN)
def test_no_route_shows_or_restores_the_past_of_a_denied_file(call, steps):
    put(call, "/docs/hr/rules", "/docs/menu")
    versions = write_versions(call, "secret 1", "secret 2")
    call.json("POST", "/versions/snapshots", json={"name": "early"})
    call.json("POST", "/versions/forks", json={"name": "trial"})
    before = now(call)
    for action, *paths in (*steps, (delete, "/docs/menu")):
        action(call, *paths)
        now(call)
    eve = all_but_hr(call)

    def ask(method: str, url: str, body: Any = None):
        return call(method, url, headers=eve.headers, json=body)

    for request in (
        ("GET", "/files/docs/?snapshot=early&depth=5"),
        ("GET", "/files/download?path=/docs&snapshot=early"),
        ("GET", "/files/download?path=/docs&fork=trial"),
        ("POST", "/query?snapshot=early", {"path": "/docs"}),
        ("GET", "/files/deleted?path=/docs"),
        ("GET", "/versions/timeline/docs"),
        ("POST", "/versions/restore/docs", {"at": before, "dry_run": True}),
    ):
        listing = ask(*request).content
        assert (b"menu" in listing, b"wages" in listing) == (True, False), request
    assert eve.read(PATH, snapshot="early") is eve.read(PATH, fork="trial") is None
    ask("POST", "/files/copy?fork=trial", {"paths": [PATH], "destination": "/docs"})
    assert eve.read("/docs/wages", fork="trial") is None
    assert ask("GET", f"/versions/history{PATH}").status_code == 404
    for version in versions:
        assert eve.read(PATH, version=version) is None
        assert ask("POST", f"/versions/restore{PATH}", {"version": version}).is_error
    assert ask("POST", "/files/restore", {"path": PATH}).status_code == 404
    ask("POST", "/files/restore", {"path": "/docs/team", "recursive": True})
    assert ask("POST", "/versions/restore/docs", {"at": before}).is_success
    assert (eve.read(PATH), eve.read("/docs/menu")) == (None, "/docs/menu")


def test_the_next_file_at_the_path_has_its_own_history(call):
    eve = Holder(call, {"/docs/hr": NONE, "/docs": READ}, [])
    [secret] = write_versions(call, "secret")
    move(call, PATH, "/docs/hr/wages")
    draft, _ = write_versions(call, "draft", "final")
    assert (eve.read(PATH, version=secret), eve.read(PATH, version=draft)) == (None, "draft")
    assert secret not in call("GET", f"/versions/history{PATH}", headers=eve.headers).text


@pytest.mark.parametrize("route", [("/docs/hr/x", "/docs/x"), ("/other/x", "/other/y")])
def test_a_file_that_is_not_denied_now_keeps_its_past(call, route):
    draft, _ = write_versions(call, "draft", "final")
    move(call, PATH, route[0])
    move(call, *route)
    assert all_but_hr(call).read(PATH, version=draft) == "draft"


def test_a_snapshot_hides_a_denied_file_after_the_record_of_its_move_has_expired(call):
    put(call, PATH, "/docs/menu")
    call.json("POST", "/versions/snapshots", json={"name": "early"})
    move(call, PATH, "/docs/hr/wages")
    eve = all_but_hr(call)
    call.here.wait(31 * DAY_MS)
    expire_tombstones(call)
    assert eve.read(PATH, snapshot="early") is None
    assert eve.read("/docs/menu", snapshot="early") == "/docs/menu"
