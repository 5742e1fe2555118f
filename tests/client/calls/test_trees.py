"""Folder operations, snapshots, version history and forks."""

import asyncio

import httpx
import pytest

from aeorsync.client import AsyncClient, Client
from aeorsync.client.calls import trees
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    NotFoundError,
    UnauthorizedError,
)
from tests.support.library.clients import remove, store
from tests.support.nodes.processes import NodeProcess


@pytest.fixture
def full(client: Client, http: httpx.Client, folder: str) -> str:
    """A folder with sample files."""
    store(http, f"{folder}/b.txt", b"bb")
    store(http, f"{folder}/a.txt", b"a")
    store(http, f"{folder}/sub/deep/c.txt", b"ccc")
    client.link(f"{folder}/link", "a.txt")
    client.mkdir(f"{folder}/empty")
    return folder


def test_a_folder_is_listed_page_by_page(
    client: Client, full: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = ["empty", "sub", "a.txt", "b.txt", "link"]
    assert [entry.name for entry in client.list(full)] == names
    monkeypatch.setattr(trees, "MAX_PAGE_ROWS", 2)
    assert [entry.name for entry in client.list(full)] == names
    kinds = [entry.kind for entry in client.list(full)]
    assert kinds == ["directory", "directory", "file", "file", "symlink"]
    assert [entry.name for entry in client.list(full, glob="*.txt", sort="size")] == names[2:4]
    [deep] = client.list(full, depth=-1, glob="c.*")
    assert deep.path == f"{full}/sub/deep/c.txt"
    for no_folder in (f"{full}/a.txt", f"{full}/nothing"):
        with pytest.raises((NotFoundError, BadRequestError)):
            list(client.list(no_folder))


def test_unchanged_entries_are_listed_once_despite_concurrent_deletions(
    client: Client, http: httpx.Client, folder: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(trees, "MAX_PAGE_ROWS", 3)
    for at in range(16):
        store(http, f"{folder}/{at:02d}-{'goes' if at % 2 else 'stays'}")
    seen, went = [], iter(range(1, 16, 2))
    for entry in client.list(folder, after=""):
        seen.append(entry.name)
        if len(seen) % 2:
            remove(http, f"{folder}/{next(went):02d}-goes")
    stay = [f"{at:02d}-stays" for at in range(0, 16, 2)]
    assert [name for name in seen if "stays" in name] == stay
    assert {entry.name for entry in client.list(folder)} >= set(stay)
    assert [entry.name for entry in client.list(folder, after="10-stays")][-2:] == stay[-2:]


def test_listing_can_be_closed_early(node: NodeProcess, client: Client, full: str) -> None:
    async def look() -> list[str]:
        async with AsyncClient(node.url, node.key) as other:
            listing = other.list(full)
            first = await anext(listing)
            await listing.aclose()
            assert [entry async for entry in listing] == []
            return [first.name] + [entry.name async for entry in other.walk(full) if entry.target]

    assert asyncio.run(look()) == ["empty", "link"]
    for entry in client.list(full):
        assert entry.name == "empty"
        break


def test_files_and_folders_are_found_by_a_part_of_their_names(
    client: Client, full: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(trees, "MAX_PAGE_ROWS", 1)
    found = [entry.path.removeprefix(full) for entry in client.search("E", full)]
    assert found == ["/empty", "/sub/deep"]


def test_walk_skips_folders_that_are_deleted_concurrently(client: Client, full: str) -> None:
    told = []
    for entry in client.walk(full):
        if entry.name == "empty":
            client.delete(f"{full}/sub", recursive=True)
        told.append(entry.name)
    assert "b.txt" in told
    assert "deep" not in told
    with pytest.raises(NotFoundError):
        list(client.walk(f"{full}/sub"))


def test_walk_yields_each_folder_before_its_contents(client: Client, full: str) -> None:
    told = [entry.path.removeprefix(full) for entry in client.walk(full)]
    assert told == ["/empty", "/sub", "/a.txt", "/b.txt", "/link", "/sub/deep", "/sub/deep/c.txt"]


def test_paths_are_moved_copied_deleted_and_undeleted(client: Client, full: str) -> None:
    client.move(f"{full}/a.txt", f"{full}/moved.txt")
    with pytest.raises(ConflictError):
        client.move(f"{full}/moved.txt", f"{full}/b.txt")
    copied = client.copy([f"{full}/sub", f"{full}/nope"], f"{full}/copies")
    assert f"{full}/copies/sub/deep/c.txt" in copied.copied
    assert len(copied.errors) == 1
    with pytest.raises(BadRequestError, match="not empty"):
        client.delete(f"{full}/sub")
    client.delete(f"{full}/sub", recursive=True)
    assert not client.exists(f"{full}/sub")
    assert f"{full}/sub/deep/c.txt" in [one.path for one in client.trash(full)]
    client.undelete(f"{full}/sub/deep/c.txt")
    assert client.read(f"{full}/sub/deep/c.txt") == b"ccc"
    assert not client.mkdir(f"{full}/sub")


def test_deletion_based_on_an_old_version_is_refused_or_becomes_a_conflict(
    client: Client, folder: str
) -> None:
    path = f"{folder}/a"
    old = client.put(path, b"old").etag
    client.put(path, b"new")
    with pytest.raises(Exception, match="If-Match"):
        client.delete(path, if_match=old)
    assert client.delete(path, base=old).conflict
    assert client.read(path) == b"new"
    assert client.conflict(path).conflict_type == "ModifyDelete"
    client.resolve(path, "winner")


def test_symlink_edit_from_an_old_base_becomes_a_conflict(client: Client, folder: str) -> None:
    etag = client.link(f"{folder}/l", "a").etag
    client.link(f"{folder}/l", "b")
    client.link(f"{folder}/l", "c", base=etag)
    assert client.stat(f"{folder}/l").target in {"b", "c"}
    assert client.stat(f"{folder}/l").conflict


def test_snapshots_and_versions_are_created_read_and_restored(client: Client, folder: str) -> None:
    path = f"{folder}/a"
    client.put(path, b"one")
    kept = client.snapshot(f"s-{folder[6:30]}", {"why": "test"})
    assert kept.metadata["why"] == "test"
    client.put(path, b"two")
    assert client.read(path, snapshot=kept.name) == b"one"
    assert [entry.name for entry in client.list(folder, snapshot=kept.id)] == ["a"]
    rows = client.history(path).history
    assert [row.snapshot for row in rows] == ["HEAD", kept.name]
    assert client.restore(path, version=rows[1].version).changed == 1
    assert client.read(path) == b"one"
    client.put(path, b"three")
    assert client.restore(path, snapshot=kept.name).changed == 1
    client.put(path, b"three")
    restored = client.restore(snapshot=kept.name)
    assert restored.auto_snapshot
    assert client.read(path) == b"one"
    client.rename_snapshot(kept.name, "other name")
    assert "other name" in [one.name for one in client.snapshots()]
    client.delete_snapshot("other name")
    assert kept.id not in [one.id for one in client.snapshots()]


def test_fork_isolates_changes_until_it_is_promoted(client: Client, folder: str) -> None:
    path = f"{folder}/a"
    client.put(path, b"one")
    name = f"f-{folder[6:30]}"
    client.fork(name)
    body = b"x" * 1_100_000
    client.put(path, body, fork=name)
    client.put(f"{folder}/b", b"two", fork=name)
    client.delete(f"{folder}/b", fork=name)
    assert client.read(path, fork=name) == body
    assert client.read(path) == b"one"
    assert name in [fork.name for fork in client.forks()]
    assert client.promote(name).conflicts == 0
    assert client.read(path) == body
    client.fork(name)
    client.abandon(name)
    assert name not in [fork.name for fork in client.forks()]


def test_the_server_reports_its_health_and_status(client: Client) -> None:
    assert client.health()["status"] in {"healthy", "degraded", "unhealthy"}
    assert client.status()["node_id"]
    assert client.trigger()["peers_synced"] == 0
    assert client.stop_cycles() == {"stopped": []}
    assert client.placement("/nowhere")["is_here"] is None


def test_limited_key_can_access_only_permitted_paths(
    client: Client, node: NodeProcess, folder: str
) -> None:
    client.put(f"{folder}/mine/a", b"a")
    client.put(f"{folder}/other/b", b"b")
    made = client.make_key("guest", days=1, rules=[{f"{folder}/mine/**": "crudl---"}])
    assert made.key
    assert made.key not in repr(made)
    body = bytes(range(256)) * 5_000
    with Client(node.url, made.key) as guest:
        assert guest.read(f"{folder}/mine/a") == b"a"
        assert not guest.exists(f"{folder}/other/b")
        assert guest.put(f"{folder}/mine/long", body).size == len(body)
        assert guest.read(f"{folder}/mine/long") == body
        for data in (b"x", body):
            with pytest.raises((NotFoundError, DeniedError)):
                guest.put(f"{folder}/other/c", data)
        assert [entry.name for entry in guest.list(f"{folder}/mine")] == ["a", "long"]
        assert [entry.name for entry in guest.list(folder)] == ["mine"]
        assert made.key_id in {key.key_id for key in tuple(guest.keys())}
        client.revoke_key(made.key_id)
        with pytest.raises(UnauthorizedError):
            guest.stat(f"{folder}/mine/a")
    found = list(client.keys())
    assert [key.is_revoked for key in found if key.key_id == made.key_id] == [True]
