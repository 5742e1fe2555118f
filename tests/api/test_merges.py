"""Merging conflicts through the API, and by the policy `merge`."""

from unittest.mock import patch

import pytest

from aeorsync.cli.files.history import history_lines
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import parse
from aeorsync.core.private.layout import KDF_FILE
from aeorsync.node.cluster.peers.scope import WriteRights
from aeorsync.node.server import merging
from aeorsync.node.server.merging import ConflictMerger
from tests.api.conflict_requests import conflict_paths, get_conflict, resolve_conflict
from tests.support.api.nodes import NodeClient
from tests.support.messages import assert_mentions
from tests.support.storage.repositories import entry_at, put

OLD, OURS, THEIRS, MERGED = b"a\nb\nc\n", b"A\nb\nc\n", b"a\nb\nC\n", b"A\nb\nC\n"
MERGED_HEADER = {"X-AeorSync-Merged": "true"}


def diverge(call: NodeClient, path: str = "/a", theirs: bytes = THEIRS, token=None) -> None:
    etag = call.json("PUT", f"/files{path}", content=OLD)["etag"]
    call.json("PUT", f"/files{path}", content=b"draft\n")
    call.json("PUT", f"/files{path}", content=OURS)
    base = {"X-AeorSync-Base": etag}
    call.json("PUT", f"/files{path}", content=theirs, headers=base, token=token)


def set_policy(call: NodeClient, folder: str = "/") -> None:
    reply = call.json("PUT", "/sync/policies", json={"path": folder, "conflicts": "merge"})
    assert reply["conflicts"] == "merge"


def key_with(call: NodeClient, flags: str) -> str:
    return call.json("POST", "/auth/keys", json={"rules": [{"/**": flags}]})["key"]


def reason(call: NodeClient, path: str = "/a", **more: object) -> str:
    before = call.repository.head.root
    reply = resolve_conflict(call, path, pick="merge", **more)
    assert (reply.status_code, reply.json()["code"]) == (409, "NOT_MERGEABLE")
    assert call.repository.head.root == before
    return reply.json()["reason"]


def test_a_merge_makes_one_new_version_keeps_both_sides_and_can_be_undone(call: NodeClient):
    diverge(call)
    base = get_conflict(call)["base"]
    assert base["content_hash"] == content_hash(OLD).hex()
    assert call("GET", base["href"]).content == OLD
    done = resolve_conflict(call, pick="merge").json()
    assert (call.read("/a"), conflict_paths(call)) == (MERGED, [])
    assert {call.read(f"/a?version={one['version']}") for one in done["kept"]} == {OURS, THEIRS}
    assert resolve_conflict(call, pick="merge").status_code == 404
    assert resolve_conflict(call, undo=done["version"]).is_success
    assert get_conflict(call)["base"]["content_hash"] == base["content_hash"]


@pytest.mark.parametrize(
    ("theirs", "expected"),
    [(b"X\nb\nc\n", "overlap"), (b"a\nb\n\0", "binary"), (OLD + b"x" * 2**20, "too_large")],
    ids=["overlap", "binary", "large"],
)
def test_a_refused_merge_names_its_reason_and_changes_nothing(call, theirs, expected):
    diverge(call, theirs=theirs)
    assert reason(call) == expected


def test_a_merge_honors_if_match_and_rejects_contradicting_fields(call: NodeClient):
    diverge(call)
    stale = {"If-Match": get_conflict(call)["versions"][0]["etag"]}
    assert call.status("POST", "/sync/conflicts/a", json={"pick": "merge"}, headers=stale) == 412
    for body in ({"pick": "merge", "keep_both": ""}, {"pick": "winner", "by_policy": True}):
        assert resolve_conflict(call, **body).status_code == 400
    assert conflict_paths(call) == ["/a"]


def test_a_bulk_merge_reports_each_path_and_continues_after_a_path(call: NodeClient):
    diverge(call, "/a", b"X\nb\nc\n")
    diverge(call, "/b")
    diverge(call, "/c")
    items = resolve_conflict(call, "", pick="merge", prefix="/", after="/b").json()["items"]
    assert [one["path"] for one in items] == ["/c"]
    items = resolve_conflict(call, "", pick="merge", prefix="/").json()["items"]
    assert [(one["resolved"], one["reason"]) for one in items] == [
        (False, "overlap"),
        (True, None),
    ]


@pytest.mark.parametrize("flags", ["c-ud----", "cr-dl---"])
def test_a_key_that_cannot_read_and_update_cannot_merge(call: NodeClient, flags: str):
    diverge(call)
    token = key_with(call, flags)
    assert resolve_conflict(call, pick="merge", token=token).status_code == 404
    [item] = resolve_conflict(call, "", token, pick="merge", paths=["/a"]).json()["items"]
    assert (item["code"], conflict_paths(call)) == ("NOT_FOUND", ["/a"])


@pytest.mark.parametrize(
    "body", [{"pick": "merge"}, {"pick": "winner"}, {"keep_both": ""}, {"undo": "1-1"}]
)
def test_a_read_only_key_is_told_that_it_may_not_resolve_the_conflict(call: NodeClient, body):
    diverge(call)
    reader, blind = key_with(call, "-r--l---"), key_with(call, "c-------")
    assert_mentions(resolve_conflict(call, token=reader, **body).text, "read /a", "not change")
    assert "may read" not in resolve_conflict(call, token=blind, **body).text
    assert conflict_paths(call) == ["/a"]


@pytest.mark.parametrize(("theirs", "reason"), [(THEIRS, None), (b"a\nB\nc\n", "overlap")])
def test_a_conflict_reports_on_request_whether_it_can_be_merged(call: NodeClient, theirs, reason):
    diverge(call, theirs=theirs)
    before = call.repository.head.root
    assert "merge" not in get_conflict(call)
    conflict = call.json("GET", "/sync/conflicts/a?check_merge=true")
    assert conflict["merge"] == {"possible": reason is None, "reason": reason}
    assert call.repository.head.root == before


@pytest.mark.parametrize(("pick", "merged"), [("merge", {OURS, THEIRS}), ("winner", set())])
def test_the_history_marks_merged_versions_also_after_a_rename(call: NodeClient, pick, merged):
    diverge(call)
    assert resolve_conflict(call, pick=pick).is_success
    reply = call.json("GET", "/versions/history/a")
    assert reply["history"][0].get("is_merge", False) is bool(merged)
    statuses = [line.plain for line in history_lines(reply, 10)]
    assert sum("merged" in line for line in statuses) == (3 if merged else 0)
    assert any("discarded" in line for line in statuses) is not bool(merged)
    call.json("PATCH", "/files/a", json={"to": "/b"})
    kept = call.json("GET", "/versions/history/b")["kept"]
    hashes = {one["content_hash"] for one in kept if one.get("merged")}
    assert hashes == {content_hash(text).hex() for text in merged}


def merge_labels(call: NodeClient) -> tuple[bool, bool, set[bytes]]:
    """Return whether the history and a diff call /a a merge, and the texts that it merged."""
    history = call.json("GET", "/versions/history/a")
    [listed] = call.json("POST", "/sync/diff", json={"paths": ["/a"]})["changes"]["files_added"]
    sides = {call.read(f"/a?version={v['version']}") for v in history["kept"] if v.get("merged")}
    return history["history"][0].get("is_merge", False), listed.get("merged", False), sides


def test_a_text_that_a_client_merged_is_labeled_as_a_merge(call: NodeClient):
    diverge(call)
    call.json("PUT", "/files/a", content=MERGED, headers=MERGED_HEADER)
    assert merge_labels(call) == (True, True, {OURS, THEIRS})
    call.json("PUT", "/files/a", content=b"later\n")
    assert merge_labels(call) == (False, False, {OURS, THEIRS})


def test_only_an_upload_that_says_so_and_resolves_a_conflict_is_a_merge(call: NodeClient):
    diverge(call)
    one_side = {"X-AeorSync-Base": get_conflict(call)["versions"][0]["etag"], **MERGED_HEADER}
    for text, headers in ((b"side\n", one_side), (MERGED, {}), (b"later\n", MERGED_HEADER)):
        call.json("PUT", "/files/a", content=text, headers=headers)
        assert merge_labels(call) == (False, False, set())


def test_lines_chosen_by_hand_are_not_lost_to_a_concurrent_resolution(call: NodeClient):
    diverge(call, theirs=b"X\nb\nC\n")
    base = {"X-AeorSync-Base": get_conflict(call)["etag"]}
    call.json("PUT", "/files/a", content=b"A\nb\nC\n", headers=base | MERGED_HEADER)
    call.json("PUT", "/files/a", content=b"Y\nb\nC\n", headers=base)
    assert reason(call) == "no_ancestor"


def test_the_policy_does_not_merge_for_an_author_who_cannot_read(call: NodeClient):
    set_policy(call)
    diverge(call, token=key_with(call, "c-u-----"))
    assert reason(call, by_policy=True) == "write_only"


def test_a_node_never_merges_the_files_of_a_private_folder(call: NodeClient):
    put(call.repository, f"/diary.private/{KDF_FILE}", b"{}")
    diverge(call, "/diary.private/A")
    assert reason(call, "/diary.private/A") == "private"


def test_a_merge_waits_for_content_that_no_reachable_node_has(call: NodeClient):
    diverge(call)
    with patch(
        "aeorsync.node.api.past_versions._incomplete_contents", lambda _, found: iter(found)
    ):
        assert reason(call) == "unavailable"


def test_the_policy_merges_existing_and_new_conflicts_but_only_in_its_folder(call: NodeClient):
    merger = ConflictMerger(call.here.node)
    for path in ("/notes/old", "/other"):
        diverge(call, path)
    call.run(merger.merge_due_conflicts())
    assert conflict_paths(call) == ["/notes/old", "/other"]
    set_policy(call, "/notes")
    call.run(merger.merge_due_conflicts())
    diverge(call, "/notes/new")
    diverge(call, "/notes/overlap", b"X\nb\nc\n")
    call.run(merger.merge_due_conflicts())
    assert conflict_paths(call) == ["/notes/overlap", "/other"]
    assert call.read("/notes/old") == call.read("/notes/new") == MERGED
    assert reason(call, "/other", by_policy=True) == "no_policy"
    with patch.object(merging, "prepare_merge") as prepare:
        put(call.repository, "/notes/unrelated", b"x")
        call.run(merger.merge_due_conflicts())
    prepare.assert_not_called()


def test_the_policy_leaves_an_undone_merge_alone_also_after_a_restart(call: NodeClient):
    set_policy(call)
    diverge(call)
    call.run(ConflictMerger(call.here.node).merge_due_conflicts())
    [version] = entry_at(call.repository, "/a").versions
    assert (version.is_merge, version.author) == (True, 0)
    assert resolve_conflict(call, undo=version.id).is_success
    call.run(ConflictMerger(call.here.node).merge_due_conflicts())
    assert conflict_paths(call) == ["/a"]


def test_a_node_that_may_not_write_to_a_folder_does_not_merge_there(call: NodeClient):
    node = call.here.node
    node.member.rights = WriteRights(7, lambda: node.repository.policies.table)
    diverge(call)
    node.repository.policies.update(parse("/"), {"conflicts": "merge", "writers": (9,)}).result()
    call.run(ConflictMerger(node).merge_due_conflicts())
    assert conflict_paths(call) == ["/a"]


def restore_snapshot(call: NodeClient) -> None:
    call.json("POST", "/versions/snapshots", json={"name": "before"})
    assert resolve_conflict(call, pick="merge").is_success
    call.json("POST", "/versions/restore/a", json={"snapshot": "before"})


def move_over_a_similar_file(call: NodeClient) -> None:
    call.json("PATCH", "/files/a", json={"to": "/b"})
    call.json("PUT", "/files/a", content=MERGED)
    headers = {"Destination": "/dav/a", "Overwrite": "T"}
    assert call("MOVE", "/dav/b", headers=headers).is_success


@pytest.mark.parametrize("recreate", [restore_snapshot, move_over_a_similar_file])
def test_a_recreated_conflict_is_not_merged_against_the_text_that_it_replaced(call, recreate):
    diverge(call)
    recreate(call)
    set_policy(call)
    assert (reason(call), reason(call, by_policy=True)) == ("no_ancestor", "undone")


def test_a_conflict_inside_a_fork_is_not_merged_against_the_base_of_the_fork(call: NodeClient):
    call.json("PUT", "/files/a", content=OLD)
    call.json("POST", "/versions/forks", json={"name": "f"})
    etag = call.json("PUT", "/files/a?fork=f", content=b"new\n" + OLD)["etag"]
    for text in (b"a\nB\nc\n", b"new\n" + OLD + b"d\n"):
        call.json("PUT", "/files/a?fork=f", content=text, headers={"X-AeorSync-Base": etag})
    call.json("POST", "/versions/forks/f/promote")
    assert reason(call) == "no_ancestor"


def test_the_edits_of_a_fork_are_merged_with_those_made_meanwhile(call: NodeClient):
    call.json("PUT", "/files/a", content=OLD)
    call.json("POST", "/versions/forks", json={"name": "f"})
    for text in (b"draft\n", OURS):
        call.json("PUT", "/files/a", content=text)
    call.json("PUT", "/files/a?fork=f", content=THEIRS)
    call.json("POST", "/versions/forks/f/promote")
    assert resolve_conflict(call, pick="merge").is_success
    assert call.read("/a") == MERGED
