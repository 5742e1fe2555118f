"""Resource limits: no key delays others, and oversized requests are rejected early."""

import threading
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, cast
from unittest.mock import patch

import httpx
import msgspec
import pytest

from aeorsync.core.globs import Glob
from aeorsync.errors import TooLargeError
from aeorsync.node.api import commits
from aeorsync.node.api.files import fetch
from aeorsync.node.api.files.fetch import FetchRequest
from aeorsync.node.api.state import caller_limits
from aeorsync.node.api.state.caller_limits import MIN_INLINE_ROWS, WalkLimit
from aeorsync.node.storage.repository import Repository
from aeorsync.wire import framing, limits
from aeorsync.wire.sync import FRAMES_TYPE
from tests.support.api.nodes import NodeClient

READS = {"**": "-r--l---"}
FILES = [{"path": f"/d/{at}", "chunks": []} for at in range(2 * MIN_INLINE_ROWS)]


def wildcard_rules(letter: str) -> list[dict[str, str]]:
    return [*({f"/d/{'*a' * 19}*{letter}{at}*": "--------"} for at in range(99)), READS]


def key_with(
    call: NodeClient, rules: list[dict[str, str]], maker: str | None = None
) -> httpx.Response:
    return call("POST", "/auth/keys", json={"rules": rules}, token=maker)


@pytest.fixture
def turns(monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """The callers that acquired a slot for long-running work."""
    taken: list[bytes] = []
    run = WalkLimit.run

    def noted(self: WalkLimit, walk: Callable[[], object], owner: bytes, *rest: Any) -> Any:
        taken.append(owner)
        return run(self, walk, owner, *rest)

    monkeypatch.setattr(WalkLimit, "run", noted)
    return taken


def fail_if_called(*_: object) -> None:
    pytest.fail("that is the work which is to be spared")


def test_listing_with_slow_rules_is_subject_to_the_concurrency_limit(
    call: NodeClient, turns: list[bytes]
) -> None:
    call.json("POST", "/blobs/commit", json={"files": FILES})
    plain, slow = (key_with(call, rules).json()["key"] for rules in ([READS], wildcard_rules("b")))
    for before, url in enumerate(("/files/d/", "/files/d/?after=")):
        told = call.json("GET", url, token=plain)
        assert (len(told["items"]), len(turns)) == (2 * MIN_INLINE_ROWS, before)
        assert (call.json("GET", url, token=slow), len(turns)) == (told, before + 1)


def test_derived_keys_share_the_concurrency_limit_of_their_parent(
    call: NodeClient, turns: list[bytes]
) -> None:
    keys = [key_with(call, [READS]).json()["key"] for _ in range(2)]
    keys += [key_with(call, [], keys[-1]).json()["key"]]
    keys += [key_with(call, [READS], keys[-1]).json()["key"]]
    for key in keys:
        assert call("GET", "/files?name=a", token=key).status_code == 200
    assert turns[0] != turns[1] == turns[2] == turns[3]


def test_slow_rules_cannot_be_accumulated_through_derived_keys(call: NodeClient) -> None:
    first = key_with(call, wildcard_rules("b")).json()["key"]
    refused = key_with(call, wildcard_rules("c"), first)
    assert refused.status_code == 400
    assert "inherited from parent keys" in refused.json()["error"]
    assert key_with(call, [{"/d/**": "-r--l---"}], first).status_code == 201


def test_slow_rules_are_not_matched_on_the_writer_thread(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    key = key_with(call, [*wildcard_rules("b")[:20], {"**": "crudl---"}]).json()["key"]
    threads, matches = set[str](), Glob.matches

    def noted(glob: Glob, path: str) -> bool:
        if path.startswith("/d/"):
            threads.add(threading.current_thread().name)
        return matches(glob, path)

    monkeypatch.setattr(Glob, "matches", noted)
    assert call("POST", "/blobs/commit", json={"files": FILES}, token=key).is_success
    assert call("DELETE", "/files/d?recursive=true", token=key).is_success
    assert threads == {"aeorsync"}


def test_body_with_an_excessive_content_length_is_not_read(common: NodeClient) -> None:
    read = []

    async def body() -> AsyncIterator[bytes]:
        read.append(True)
        yield b"{}"

    length = {"Content-Length": str(limits.MAX_FETCH_BODY + 1)}
    assert common("POST", "/files/fetch", content=body(), headers=length).status_code == 413
    assert not read


def test_commit_that_can_never_fit_into_memory_gets_413_not_429(
    common: NodeClient,
) -> None:
    assert caller_limits.MAX_PARSED_BYTES < caller_limits.MEMORY_BUDGET_BYTES // 2, (
        "one caller may hold that much"
    )
    with patch.object(caller_limits, "MAX_PARSED_BYTES", 100_000):
        assert common.status("POST", "/blobs/commit", json={"files": FILES * 10}) == 413


def test_commit_size_is_checked_before_its_changes_are_decoded(
    common: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commits, "_file_plan", fail_if_called)
    monkeypatch.setattr(commits, "_decode", fail_if_called)
    for count in (limits.MAX_COMMIT + 1, 70_000):
        body = {"files": [{"path": "/a"}] * count}
        assert common("POST", "/blobs/commit", json=body).status_code == 413
        frame = framing.encode(framing.Kind.HEADER, msgspec.msgpack.encode(body))
        framed = {"Content-Type": FRAMES_TYPE}
        assert common("POST", "/blobs/commit", content=frame, headers=framed).status_code == 413


@pytest.mark.parametrize("span", [{"mode": "lines", "start": 1}, {"mode": "json_pointer"}])
def test_a_fetch_that_would_search_too_much_is_refused_before_a_byte_is_read(
    common: NodeClient, monkeypatch: pytest.MonkeyPatch, span: dict[str, object]
) -> None:
    common("PUT", "/files/a", content=b"[\n]" + b" " * limits.MIB)
    common("GET", "/files/a")
    monkeypatch.setattr(Repository, "read", fail_if_called)
    body = {"items": [{"path": "/a", "range": span, "max_bytes": 9}] * 256}
    refused = common("POST", "/files/fetch", json=body)
    assert (refused.status_code, "to be scanned" in refused.text) == (413, True)


def test_only_large_fetches_and_patches_use_a_concurrency_slot(
    call: NodeClient, turns: list[bytes]
) -> None:
    patch = {"Content-Type": "application/merge-patch+json"}
    for count, taken in ((1, 0), (30_000, 2)):
        names = {f"name {at}": at for at in range(count)}
        assert call("PATCH", "/files/a.json", json=names, headers=patch).is_success
        items = [{"path": "/a.json", "max_bytes": 1}] * min(count, 2 * MIN_INLINE_ROWS)
        assert call("POST", "/files/fetch", json={"items": items}).is_success
        assert len(turns) == taken


def test_fetch_of_too_many_paths_is_rejected_without_reading_the_rest() -> None:
    def paths() -> Iterator[str]:
        yield from map(str, range(limits.MAX_FETCH_ITEMS + 1))
        pytest.fail("looked further")

    with pytest.raises(TooLargeError):
        fetch._requested_items(FetchRequest(paths=cast("list[str]", paths())))
    assert (
        len(fetch._requested_items(FetchRequest(paths=["/a"] * 2 * limits.MAX_FETCH_ITEMS))) == 1
    )


@pytest.mark.parametrize(("rule", "is_told"), [(READS, True), ({"/team/**": "crudl---"}, False)])
def test_snapshot_and_fork_names_need_read_permission_on_the_root(
    call: NodeClient, rule: dict[str, str], *, is_told: bool
) -> None:
    key = key_with(call, [rule]).json()["key"]
    call("PUT", "/files/team/plan", content=b"old")
    for kind in ("snapshots", "forks"):
        call("POST", f"/versions/{kind}", json={"name": "before the layoffs"})
        assert len(call.json("GET", f"/versions/{kind}", token=key)["items"]) == is_told
    call("PUT", "/files/team/plan", content=b"new")
    # For other callers, the history identifies snapshots by id.
    reply = call("GET", "/versions/history/team/plan", token=key)
    assert ("layoffs" in reply.text) == is_told
    called = reply.json()["history"][-1]["snapshot"]
    assert call.read(f"/team/plan?snapshot={called}", token=key) == b"old"
    guessed = call("GET", "/files/team/plan?snapshot=before the layoff", token=key)
    assert guessed.status_code == 404
    assert is_told or "layoffs" not in guessed.text
