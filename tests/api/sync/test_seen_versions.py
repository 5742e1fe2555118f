"""The status of a version that a client holds: current, superseded or never seen."""

from contextlib import closing
from typing import Any

import pytest

from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.core.hashing import content_hash
from aeorsync.core.versions import Entry
from aeorsync.node.api.sync.seen_versions import VersionStatus, version_status
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import entry_at, memory_repository, put


def write(call: NodeClient, path: str, text: str, **headers: str) -> dict[str, Any]:
    """Write a file and return its new version and ETag, as a diff reports them."""
    assert call.status("PUT", f"/files{path}", content=text, headers=headers) == 201
    changes = call.json("POST", "/sync/diff", json={})["changes"]
    [file] = [one for one in changes["files_added"] if one["path"] == path]
    return {"version": file["version"], "etag": file["etag"]}


def query_seen(call: NodeClient, token: str | None = None, **versions: dict[str, Any]) -> Any:
    body = {"versions": {f"/{name}": one for name, one in versions.items()}}
    return call.json("POST", "/sync/seen", json=body, token=token)


def test_version_is_current_until_replaced_or_deleted_even_in_a_conflict(
    call: NodeClient,
) -> None:
    a, b = write(call, "/a", "1"), write(call, "/b", "1")
    assert query_seen(call, a=a, b=b) == {"stands": ["/a", "/b"], "past": []}
    second = write(call, "/a", "2")
    call.json("DELETE", "/files/b")
    assert query_seen(call, a=a, b=b) == {"stands": [], "past": ["/a", "/b"]}
    write(call, "/a", "3", **{"X-AeorSync-Base": a["etag"]})
    assert (query_seen(call, a=second)["stands"], query_seen(call, a=a)["past"]) == (
        ["/a"],
        ["/a"],
    )


def test_forged_versions_are_unseen_and_hidden_paths_are_reported_as_hidden(
    call: NodeClient,
) -> None:
    a, b = write(call, "/a", "1"), write(call, "/b", "1")
    nothing = {"stands": [], "past": []}
    assert query_seen(call, b=a) == nothing
    incarnation, _, number = a["version"].partition("-")
    following = f"{incarnation}-{int(number, 16) + 1:x}"
    for version in (following, f"0{a['version']}", "", "-", "x-y", "1-1"):
        assert query_seen(call, a={**a, "version": version}) == nothing, version
    for etag in ("", '"x"', "*", a["etag"][:-3] + 'A"'):
        assert query_seen(call, a={**a, "etag": etag}) == nothing, etag
    told = query_seen(call, call.here.key(("/a", "-r--l---")), a=a, b=b, none=b)
    assert told == {"stands": ["/a"], "past": [], "hidden": ["/b", "/none"]}


def test_a_version_with_a_voided_etag_is_compared_with_its_own_readable_path_only(
    call: NodeClient,
) -> None:
    a, b = ({**write(call, path, "1"), "etag": "voided"} for path in ("/a", "/b"))
    call.json("DELETE", "/files/b")
    assert query_seen(call, a=a, b=b, other=a) == {"stands": ["/a"], "past": ["/b"]}
    assert query_seen(call, a=b) == {"stands": [], "past": []}
    reply = query_seen(call, call.here.key(("/a", "-r--l---")), b=b)
    assert reply == {"stands": [], "past": [], "hidden": ["/b"]}


def test_version_status_distinguishes_pruned_deletions_from_unseen_versions() -> None:
    with closing(memory_repository()) as repository:
        first = put(repository, "/a", b"1")
        before, known = entry_at(repository, "/a"), repository.known_versions()
        later = put(repository, "/a", b"2")
    assert version_status(before, first.dot, (), known) is VersionStatus.STANDS
    assert version_status(None, first.dot, (), known) is VersionStatus.PAST
    assert version_status(None, first.dot, (), {}) is VersionStatus.UNSEEN
    assert version_status(before, later.dot, (), known) is VersionStatus.UNSEEN
    assert version_status(before, later.dot, Entry((later,)).context, known) is VersionStatus.AHEAD
    assert version_status(Entry((later,)), first.dot, (), {}) is VersionStatus.PAST


def test_request_from_a_peer_is_not_forwarded_to_other_peers(
    common: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[str] = []
    member = common.here.node.member
    monkeypatch.setattr(member, "dial_restricted_peers", lambda: asked.append("others") or [])
    body = {"versions": {"/folder": {"version": "", "etag": ""}}}  # nobody has seen it
    reply = common("POST", "/sync/seen", json=body, token=common.here.mint(scope=SYNC_SCOPE))
    assert (reply.status_code, asked) == (200, [])
    assert common("POST", "/sync/seen", json=body).status_code == 200
    assert asked == ["others"], "a folder client relies on this node to ask them"


def test_too_many_versions_or_an_invalid_path_are_rejected(common: NodeClient) -> None:
    some = {f"/{number}": {"version": "1-1", "etag": "x"} for number in range(10_001)}
    assert common("POST", "/sync/seen", json={"versions": some}).status_code == 413
    broken = {"versions": {"a\0": {"version": "1-1", "etag": "x"}}}
    assert common("POST", "/sync/seen", json=broken).status_code == 400


def test_earlier_content_of_a_path_is_reported_as_older(call: NodeClient) -> None:
    def older(text: str, token: str | None = None) -> list[str]:
        contents = {"/a": content_hash(text.encode()).hex(), "/b": "", "/a/b": "no hash"}
        body = {"versions": {}, "contents": contents}
        return call.json("POST", "/sync/seen", json=body, token=token).get("older", [])

    for text in "1234":
        call("PUT", "/files/a", content=text)
        call.here.wait(2_000)
    assert [older(text) for text in "12345"] == [["/a"]] * 3 + [[], []]
    assert older("1", call.here.key(("/b", "-r--l---"))) == []
    call.json("DELETE", "/files/a")
    assert older("4") == older("1") == ["/a"]


@pytest.mark.parametrize("large", [0, 1000], ids=["run apart", "in the writer thread"])
def test_a_deletion_in_a_batch_is_confirmed_by_its_header(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch, large: int
) -> None:
    monkeypatch.setattr("aeorsync.node.api.files.change_groups.MAX_GROUP_ENTRIES", large)
    held = {name: write(call, f"/{name}", name) for name in ("d/a", "d/e/b", "d/z", "top", "c")}
    changes = [{"op": "delete", "path": path, "recursive": True} for path in ("/d", "/top")]
    headers = {"X-AeorSync-Confirmed": "true"}
    call.json("POST", "/files/batch", json={"changes": changes}, headers=headers)
    call.json("DELETE", "/files/c")
    assert query_seen(call, **held)["confirmed"] == ["/d/a", "/d/e/b", "/d/z", "/top"]


def test_later_confirmation_skips_live_and_hidden_files(
    call: NodeClient,
) -> None:
    held = {name: write(call, f"/{name}", name) for name in ("live", "gone", "hidden")}
    for name in ("gone", "hidden"):
        call.json("DELETE", f"/files/{name}")
    token = call.here.key(("/hidden", "--------"), ("/**", "crudl---"))
    body = {"versions": {f"/{name}": one for name, one in held.items()}, "confirm": True}
    reply = call.json("POST", "/sync/deletions", json=body, token=token)
    call.json("DELETE", "/files/live")
    assert (list(reply["deleted_at"]), query_seen(call, **held)["confirmed"]) == (
        ["/gone"],
        ["/gone"],
    )
