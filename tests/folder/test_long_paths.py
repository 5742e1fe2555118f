"""At a path that is too long for the history, an edit keeps the earlier version as a conflict."""

import asyncio
from collections.abc import Callable

import pytest

from aeorsync import AsyncClient
from tests.folder.scenarios import Person, PersonFactory, sync
from tests.support.nodes.hosts import Host, pull

PARENT = "/".join(["d" * 250] * 15 + ["e" * 150])
PATH = f"/{PARENT}/{'f' * 150}"


async def kept_contents(client: AsyncClient) -> list[bytes]:
    """Return the contents of the path's history, which includes the sides of a conflict."""
    versions = (await client.history(PATH)).versions
    return sorted([await client.read(PATH, version=version.id) for version in versions])


@pytest.mark.parametrize("way", ["put", "based", "move", "delete"])
async def test_every_replaced_content_can_be_read(tmp_path, way: str) -> None:
    async with Host(tmp_path / "node", 1) as host, host.client() as client:
        etag = (await client.put(PATH, b"1")).etag
        for text in (b"2", b"3"):
            if way == "based":
                written = await client.put(PATH, text, base=etag, on_conflict="refuse")
                etag = written.etag
            elif way == "move":
                await client.put("/new", text)
                await client.move("/new", PATH, replace=True)
            else:
                if way == "delete" and text == b"2":
                    await client.delete(PATH)
                await client.put(PATH, text)
            assert await client.read(PATH) == text
        assert await kept_contents(client) == [b"1", b"2", b"3"]

        await client.resolve(PATH)
        assert (await client.conflicts(), await client.read(PATH)) == ([], b"3")


def test_synced_folders_get_a_conflict_copy_that_can_be_deleted(
    hosted: PersonFactory, hosts: Callable[..., Host], loop: asyncio.Runner
) -> None:
    a: Person = hosted("a")
    b: Person = hosted("b")
    b.host = hosts(2)
    top = "/" + "/".join(["d" * 250] * 3)  # the whole path would be too long for the disk
    a.remote = b.remote = top
    name = PATH.removeprefix(f"{top}/")
    for text in ("old", "new"):
        a.write(name, text)
        a.sync()
        loop.run(pull(b.host, a.host))
        b.sync()
    assert a.all_contents == b.all_contents == ["new", "old"]
    a.delete(*a.copies)
    a.sync()
    loop.run(pull(b.host, a.host))
    sync(b)
    assert a.texts == b.texts == {name: "new"}
