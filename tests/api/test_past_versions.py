"""A version discarded by resolving a conflict can be restored, however it was resolved."""

from collections.abc import Callable
from contextlib import closing

import httpx
import pytest

from tests.api.blob_calls import commit, commit_framed, file_entry
from tests.api.conflict_requests import create_conflict, get_conflict, resolve_conflict
from tests.support.api.nodes import NodeClient
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import entry_at, memory_repository, pull, put


def discarded_versions(call: NodeClient) -> dict[bytes, str]:
    """Map the contents of each discarded version in the history to its version id."""
    rows = call.json("GET", "/versions/history/a")["kept"]
    ids = [row["version"] for row in rows if row["end"] != "in conflict"]
    return {call.read(f"/a?version={one}"): one for one in ids}


def restore(call: NodeClient, version: str, token: str | None = None) -> httpx.Response:
    return call("POST", "/versions/restore/a", json={"version": version}, token=token)


def side(call: NodeClient, at: int, field: str) -> str:
    return get_conflict(call)["versions"][at][field]


def base_of_both(call: NodeClient) -> dict[str, str]:
    return {"X-AeorSync-Base": get_conflict(call)["etag"]}


def edit_the_winner(call: NodeClient, text: bytes) -> httpx.Response:
    edit = file_entry("/a", text, base=side(call, 0, "etag"), content_type="text/plain")
    return commit_framed(call, [edit], [text])


WAYS: dict[str, tuple[Callable[[NodeClient], httpx.Response], list[int] | None]] = {
    "pick": (lambda call: resolve_conflict(call, pick="winner"), [5]),
    "give up": (lambda call: resolve_conflict(call, give_up=side(call, 1, "id")), [5]),
    "settle many": (lambda call: resolve_conflict(call, "", pick="winner", prefix="/"), [5]),
    "dismiss": (lambda call: call("POST", "/sync/dismiss/a"), [5]),
    "write over both": (lambda call: call("PUT", "/files/a", content=b"merged"), [6, 5]),
    "write from both": (lambda call: call("PUT", "/files/a", headers=base_of_both(call)), None),
    "delete": (lambda call: call("DELETE", "/files/a"), [5]),
    # A synced folder does this if only the conflict copy is left, or is moved over the file.
    "delete the loser": (
        lambda call: commit(call, deletes=[{"path": "/a", "base": side(call, 1, "etag")}]),
        None,
    ),
    "copy over the file": (lambda call: edit_the_winner(call, b"loser"), None),
}
"""Each way to resolve, with the sizes of the versions that its response lists as kept."""


@pytest.mark.parametrize("way", WAYS)
def test_discarded_version_is_in_the_history_and_can_be_restored(
    call: NodeClient, way: str
) -> None:
    create_conflict(call)
    act, sizes = WAYS[way]
    told = act(call).raise_for_status().json()
    assert sizes is None or [one["size"] for one in told.get("items", [told])[0]["kept"]] == sizes
    before, given = call.read("/a"), b"winner" if way == "copy over the file" else b"loser"
    told = restore(call, discarded_versions(call)[given]).json()
    assert (told["changed"], call.read("/a")) == (1, given)
    # The restore also keeps the version that it replaces.
    replaced = {call.read(f"/a?version={one['version']}") for one in told["kept"]}
    assert way == "delete" or before in replaced


def test_response_includes_the_restore_command(call: NodeClient) -> None:
    create_conflict(call, "/with a blank")
    loser = get_conflict(call, "/with a blank")["versions"][1]["id"]
    [told] = resolve_conflict(call, "/with a blank").json()["kept"]
    command = f"aeorsync restore '/with a blank' --version {loser}"
    assert (told["version"], told["restore"]) == (loser, command)


def test_editing_one_side_of_a_conflict_discards_nothing(call: NodeClient) -> None:
    keep_no_versions(call.repository)
    create_conflict(call)
    for text in (b"once", b"twice"):
        edit_the_winner(call, text).raise_for_status()
    assert (len(get_conflict(call)["versions"]), discarded_versions(call)) == (2, {})


def test_restore_is_idempotent_and_works_with_snapshots_disabled(call: NodeClient) -> None:
    create_conflict(call)
    [told] = resolve_conflict(call).json()["kept"]
    call.json("PUT", "/system/lifecycle", json={"snapshot_writes_enabled": False})
    assert [restore(call, told["version"]).json()["changed"] for _ in range(2)] == [1, 0]
    assert (call.read("/a"), sorted(discarded_versions(call))) == (b"loser", [b"loser", b"winner"])


def test_restoring_a_discarded_version_needs_write_permission(call: NodeClient) -> None:
    create_conflict(call)
    [told] = resolve_conflict(call).json()["kept"]
    for rule, status, text in (
        (("/other/**", "crudl---"), 403, b"winner"),
        (("/a", "-r--l---"), 404, b"winner"),
        (("/a", "crudl---"), 200, b"loser"),
    ):
        reply = restore(call, told["version"], call.here.key(rule))
        assert (reply.status_code, call.read("/a")) == (status, text), rule


def test_receiver_keeps_versions_discarded_by_an_older_node(
    call: NodeClient,
) -> None:
    create_conflict(call)
    with closing(memory_repository(2)) as older:
        pull(older, call.repository)
        put(older, "/a", b"merged")
        entry = entry_at(older, "/a")
        call.repository.receive_chunks(older.stored_chunks([entry.versions[0].content.refs[:32]]))
    call.repository.merge_peer_entries([(b"a", entry)], 2).result(timeout=30)
    assert sorted(discarded_versions(call)) == [b"loser", b"winner"]


def test_write_in_a_fork_reports_no_kept_versions(call: NodeClient) -> None:
    call("POST", "/versions/forks", json={"name": "f"})
    for text in (b"one", b"two"):
        call("PUT", "/files/a?fork=f", content=text, headers={"X-AeorSync-Base": '""'})
    assert "kept" not in call("PUT", "/files/a?fork=f", content=b"three").json()
