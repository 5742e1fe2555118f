"""The store of a private folder follows its marker file."""

from httpx import Response

from aeorsync.core.private import layout
from tests.api.api_requests import listed_paths
from tests.api.blob_calls import commit, commit_files, file_entry, upload
from tests.support.api.limited_keys import key
from tests.support.api.nodes import NodeClient
from tests.support.api.private_folders import (
    DENY,
    ROOT,
    SEALED,
    STORE,
    WRITE,
    create_private_folder,
    put,
    subtree_key_rules,
)


def test_a_moved_marker_file_takes_the_store_along(call: NodeClient) -> None:
    create_private_folder(call)
    call.json("PATCH", f"/files{ROOT}", json={"to": "/work/journal"})
    assert call.read("/work/journal.private/BBB/CCC") == b"sealed too"
    assert listed_paths(call, "/home") == ["/home/plain.txt"]


def test_a_marker_file_stays_if_its_store_cannot_follow(call: NodeClient) -> None:
    create_private_folder(call)
    put(call, "/taken.private/a", b"ordinary")
    token = key(call, *subtree_key_rules(f"{STORE}/BBB", DENY), ("**", WRITE))
    assert call.status("PATCH", f"/files{ROOT}", json={"to": "/taken"}) == 409
    assert call.status("PATCH", f"/files{ROOT}", json={"to": "/free"}, token=token) == 409
    assert (call.read(ROOT), call.read(SEALED)) == (layout.MARKER_CONTENT, b"sealed too")


def rename_parent(call: NodeClient, *markers: str, token: str | None = None) -> Response:
    """Commit what a synced folder sends after ``mv home work``."""
    upload(call, layout.MARKER_CONTENT, token=token)
    moved = [file_entry(path.replace("/home", "/work"), layout.MARKER_CONTENT) for path in markers]
    deletes = [{"path": path} for path in ("/home/plain.txt", *markers)]
    folders = [{"path": "/work"}, {"path": "/work/diary.private"}]
    return commit(call, *moved, deletes=deletes, folders=folders, token=token)


def test_each_store_follows_its_marker_file_when_a_client_renames_the_parent(
    call: NodeClient,
) -> None:
    create_private_folder(call)
    put(call, "/home/a/diary", layout.MARKER_CONTENT, layout.MARKER_TYPE)
    put(call, f"/home/a/diary.private/{layout.KDF_FILE}", b"another")
    rename_parent(call, ROOT, "/home/a/diary").raise_for_status()
    assert call.read("/work/diary.private/BBB/CCC") == b"sealed too"
    assert call.read(f"/work/a/diary.private/{layout.KDF_FILE}") == b"another"
    assert call("GET", "/files/work/diary").headers["content-type"] == layout.MARKER_TYPE
    assert listed_paths(call, "/home", depth=-1) == []


def test_private_folders_of_one_name_keep_their_stores_when_both_parents_are_renamed(
    call: NodeClient,
) -> None:
    upload(call, layout.MARKER_CONTENT)
    moves = [("/a/diary", "/z/diary", 1), ("/b/diary", "/y/diary", 2)]
    for old, _, mtime in moves:
        commit_files(
            call,
            file_entry(
                old, layout.MARKER_CONTENT, content_type=layout.MARKER_TYPE, mtime_ns=mtime
            ),
        )
        put(call, f"{old}.private/{layout.KDF_FILE}", old.encode())
    moved = (file_entry(new, layout.MARKER_CONTENT, mtime_ns=mtime) for _, new, mtime in moves)
    commit_files(call, *moved, deletes=[{"path": old} for old, _, _ in moves])
    for old, new, _ in moves:
        assert call.read(f"{new}.private/{layout.KDF_FILE}") == old.encode()


def test_a_commit_may_delete_the_directories_that_the_store_leaves(call: NodeClient) -> None:
    create_private_folder(call)
    upload(call, layout.MARKER_CONTENT)
    deletes = [{"path": path} for path in (STORE, ROOT, "/home/plain.txt", "/home")]
    reply = commit(
        call, file_entry("/work/diary", layout.MARKER_CONTENT), deletes=deletes
    ).raise_for_status()
    assert [one["path"] for one in reply.json()["deletes"]] == [one["path"] for one in deletes]
    assert listed_paths(call) == ["/work"]


def test_a_commit_that_would_split_a_private_folder_changes_nothing(call: NodeClient) -> None:
    create_private_folder(call)
    token = key(call, *subtree_key_rules(f"{STORE}/BBB", DENY), ("**", WRITE))
    assert rename_parent(call, ROOT, token=token).status_code == 409
    assert (call.read(ROOT), listed_paths(call)) == (layout.MARKER_CONTENT, ["/home"])
