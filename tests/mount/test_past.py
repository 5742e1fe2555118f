"""The listing of a past folder has every entry of that time, and each file can be read."""

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from itertools import count

import pytest
from msgspec.structs import replace

from aeorsync import AsyncClient, BadRequestError, Client, NotFoundError
from aeorsync.client.base import BaseClient
from aeorsync.core.hashing import content_hash
from aeorsync.core.versions import Kind
from aeorsync.device.folder.model.remote import RemoteState
from aeorsync.device.mount import past
from aeorsync.device.mount.past import PastEntry, list_past
from tests.support.library.private_folders import chunks_of, moment, plant
from tests.support.nodes.processes import NodeProcess
from tests.support.private.fast_kdf import quick_stretch

__all__ = ["quick_stretch"]

_NUMBERS = count()
MTIME_NS = 1_700_000_000_123_000_000
TREE = {
    "a": b"first",
    "d": None,
    "d/deep": None,
    "d/deep/gone": b"deleted later",
    "d/same": b"unchanged",
    "d-run": b"#!",
    "empty": None,
    "link": "a",
}
"""The content of each file, the target of each symlink, and None for each directory."""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("past") / "data") as process:
        yield process


class Site:
    """A plain or private folder that holds `TREE` at ``top``, and a read-only key for it."""

    def __init__(self, node: NodeProcess, client: Client, *, is_private: bool) -> None:
        self.node, self.client, self.is_private = node, client, is_private
        self.name = f"site{next(_NUMBERS)}"
        self.root, self.top = f"/{self.name}", f"/{self.name}/top"
        self.problems: dict[str, str] = {}
        self.files = client
        if is_private:
            client.make_private(self.root, passphrase="sesame")
            self.files = client.private(self.root, passphrase="sesame")
        for name, content in TREE.items():
            path = f"{self.top}/{name}"
            if isinstance(content, bytes):
                self.files.put(path, content, executable=name == "d-run", mtime_ns=MTIME_NS)
        self.files.link(f"{self.top}/link", "a")
        self.files.mkdir(f"{self.top}/empty")
        self.key = client.make_key(rules=[{f"{self.root}{{,.private}}{{,/**}}": "-r--l---"}]).key

    def edit(self) -> None:
        self.files.put(f"{self.top}/a", b"second")
        self.files.put(f"{self.top}/d-run", b"no script", executable=False)
        self.files.put(f"{self.top}/new/file", b"created later")
        self.files.link(f"{self.top}/link", "d")
        self.files.delete(f"{self.top}/d/deep", recursive=True)

    @asynccontextmanager
    async def reader(self) -> AsyncIterator[BaseClient]:
        async with AsyncClient(self.node.url, self.key) as client:
            yield (
                await client.private(self.root, passphrase="sesame") if self.is_private else client
            )

    async def list(self, client: BaseClient, path: str, **when) -> list[PastEntry]:
        batches = list_past(client, path, on_problem=self.problems.__setitem__, **when)
        return [entry async for batch in batches for entry in batch]

    async def tree(self, path: str, **when) -> dict[str, bytes | str | None]:
        """Return a past folder in the form of `TREE`, after checking the entries."""
        found: dict[str, bytes | str | None] = {"": None}
        async with self.reader() as client:
            for entry in await self.list(client, path, **when):
                state = entry.state
                assert entry.path not in found
                assert found[entry.path.rpartition("/")[0]] is None
                found[entry.path] = state.content.decode() if state.kind == Kind.SYMLINK else None
                if state.kind != Kind.FILE:
                    continue
                which = when if "snapshot" in when else {"version": state.version}
                source = entry.source or f"{path}/{entry.path}"
                data = found[entry.path] = await client.read(source, **which)
                async with client.open(source, start=1, stop=4, **which) as download:
                    assert await download.read() == data[1:4]
                assert (state.content, state.size) == (content_hash(data), len(data))
                assert (state.executable, state.mtime_ns) == (data == b"#!", MTIME_NS)
                assert not state.chunks
        del found[""]
        return found


@pytest.fixture(params=["plain", "private"])
def site(request, node, monkeypatch) -> Iterator[Site]:
    monkeypatch.setattr(past, "BATCH_SIZE", 3)
    with Client(node.url, node.key) as client:
        yield Site(node, client, is_private=request.param == "private")


async def test_read_only_key_lists_and_reads_a_time_and_a_snapshot(site):
    site.client.snapshot(site.name)
    then = moment()
    site.edit()
    assert await site.tree(site.top, at=then) == TREE
    assert await site.tree(site.top, snapshot=site.name) == TREE
    assert (await site.tree(site.root, at=then)).keys() == {"top", *(f"top/{x}" for x in TREE)}
    assert not site.problems


async def test_deleted_folder_is_listed_even_if_a_file_has_taken_its_name(site):
    then = moment()
    site.files.delete(site.top, recursive=True)
    assert await site.tree(site.top, at=then) == TREE
    site.files.put(site.top, b"a file now")
    assert await site.tree(site.top, at=then) == TREE


async def test_renamed_folder_is_listed_under_both_names(site):
    then = moment()
    site.files.move(site.top, f"{site.root}/renamed")
    assert await site.tree(site.top, at=then) == TREE
    assert await site.tree(f"{site.root}/renamed", at=then) == TREE


async def test_changes_during_the_listing_are_not_shown(site, monkeypatch):
    then, read_page = moment(), past.read_page

    def edit_and_read_page(*args):
        monkeypatch.setattr(past, "read_page", read_page)
        site.edit()
        return read_page(*args)

    monkeypatch.setattr(past, "read_page", edit_and_read_page)
    assert await site.tree(site.top, at=then) == TREE


async def test_path_that_was_no_folder_and_a_missing_snapshot_are_not_found(site):
    site.client.snapshot(site.name)
    then = moment()
    site.edit()
    async with site.reader() as client:
        for name in ("a", "new", "never"):
            with pytest.raises(NotFoundError, match=f"there was no folder {site.top}/{name} at"):
                await site.list(client, f"{site.top}/{name}", at=then)
            with pytest.raises(NotFoundError, match=f"{site.top}/{name} .* snapshot {site.name}"):
                await site.list(client, f"{site.top}/{name}", snapshot=site.name)
        assert await site.list(client, f"{site.top}/empty", at=then) == []
        with pytest.raises(NotFoundError, match=r"no .*snapshot"):
            await site.list(client, site.top, snapshot="unknown")
        with pytest.raises(BadRequestError, match="either"):
            await site.list(client, site.top)


async def test_files_whose_version_is_not_kept_are_reported_and_left_out(site, monkeypatch):
    then, fetch = moment(), past.fetch_folder_at_time
    site.edit()
    unknown, expired = f"{site.top}/a", f"{site.top}/d-run"

    async def fetch_with_losses(*args):
        earlier = await fetch(*args)
        del earlier.changes[unknown]
        earlier.unknown.append(unknown)
        earlier.changes[expired] = replace(earlier.changes[expired], version="1-1")
        return earlier

    monkeypatch.setattr(past, "fetch_folder_at_time", fetch_with_losses)
    assert (await site.tree(site.top, at=then)).keys() == TREE.keys() - {"a", "d-run"}
    assert site.problems.keys() == {unknown, expired}


@pytest.mark.parametrize("site", ["private"], indirect=True)
async def test_forged_files_are_reported_and_left_out(site):
    stolen = chunks_of(site.client, site.files, f"{site.top}/a")
    forged = {f"{site.top}/forged", f"{site.top}/replaced"}
    for path in forged:
        plant(site.client, site.files, path, stolen)
    site.client.snapshot(site.name)
    then = moment()
    site.files.put(f"{site.top}/replaced", b"authentic")
    for when in ({"at": then}, {"snapshot": site.name}):
        site.problems.clear()
        assert await site.tree(site.top, **when) == TREE
        assert site.problems.keys() == forged


@pytest.mark.parametrize("site", ["plain"], indirect=True)
async def test_changed_private_folder_inside_a_plain_one_is_reported(site):
    site.client.make_private(f"{site.top}/diary", passphrase="sesame")
    then = moment()
    site.client.private(f"{site.top}/diary", passphrase="sesame").put(f"{site.top}/diary/a", b"a")
    async with site.reader() as client:
        entries = await site.list(client, site.top, at=then)
    assert {one.path for one in entries} - {"diary"} == TREE.keys()
    assert site.problems.keys() == {f"{site.top}/diary"}


def test_directory_is_shown_instead_of_a_file_with_the_same_name():
    file, problems = RemoteState(Kind.FILE), []
    entries = [PastEntry(path, file) for path in ("a", "a/b/c", "a/b/d", "ab")]
    shown = [(one.path, one.state.kind) for one in past._with_directories(entries, problems)]
    assert shown == [
        *((path, Kind.DIRECTORY) for path in ("a", "a/b")),
        *((path, Kind.FILE) for path in ("a/b/c", "a/b/d", "ab")),
    ]
    assert [path for path, _ in problems] == ["a"]
