"""`GET /system/events?last=`: the last events before a client connected."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from aeorsync.api import file_events
from aeorsync.core.auth.api_keys import KeyRule
from tests.api.conftest import running
from tests.api.streams import Served, served
from tests.api.test_events import delete, mark, told, write

Script = Callable[[Served], Awaitable[None]]


def play(folder: Path, script: Script) -> None:
    async def run() -> None:
        async with running(folder) as here, served(here) as there:
            await script(there)

    asyncio.run(run())


def test_the_last_events_come_first_each_with_its_time(tmp_path: Path) -> None:
    async def fill(there: Served) -> None:
        for number, path in enumerate(("/a", "/b", "/c", "/b")):
            await write(there, path, b"%d" % number)
        await delete(there, "/a")

    async def script(there: Served) -> None:
        repository = there.here.node.repository
        async with there.listen("/system/events?last=2") as stream:
            assert (await stream.event()).kind == "server_ready"
            assert await told(stream, 2) == [
                ("entries_created", ["/b"]),
                ("entries_deleted", ["/a"]),
            ]
            changed, gone = stream.seen[-2:]
            [entry] = changed.data["payload"]["entries"]
            assert changed.data["timestamp"] == entry["updated_at"] <= gone.data["timestamp"]
            assert (changed.id, gone.id) == (repository.head.seq - 1, repository.head.seq)
            await write(there, "/d")
            assert await told(stream, 1) == [("entries_created", ["/d"])]
        last = mark(there, repository.head.seq)
        async with there.listen("/system/events?last=2", **{"Last-Event-ID": last}) as stream:
            await write(there, "/e")
            assert await told(stream, 1) == [("entries_created", ["/e"])]

    play(tmp_path, fill)
    play(tmp_path, script)


def test_past_events_are_chosen_as_those_to_come(tmp_path: Path) -> None:
    async def script(there: Served) -> None:
        for path in ("/d/a", "/e/a", "/d/b", "/e/b"):
            await write(there, path)
        await delete(there, "/d/a")
        async with there.listen("/system/events?last=9&path_prefix=/d") as stream:
            assert await told(stream, 3) == [
                ("entries_created", ["/d"]),
                ("entries_created", ["/d/b"]),
                ("entries_deleted", ["/d/a"]),
            ]
        query = "last=1&events=entries_created"
        async with there.listen(f"/system/events?{query}") as stream:
            assert await told(stream, 1) == [("entries_created", ["/e/b"])]
        rules = (KeyRule("/e/**", "-r--l---"),)
        user = await asyncio.to_thread(there.here.make_user, rules=rules)
        text, _ = await asyncio.to_thread(there.here.make_key, user_id=user.user_id)
        async with there.listen("/system/events?last=9", text) as stream:
            assert await told(stream, 2) == [
                ("entries_created", ["/e/a"]),
                ("entries_created", ["/e/b"]),
            ]

    play(tmp_path, script)


def test_no_more_than_the_end_of_the_feed_is_searched(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(file_events, "PAGE_ROWS", 2)
    monkeypatch.setattr(file_events, "MAX_BACK", 4)

    async def script(there: Served) -> None:
        for name in "abcdef":
            await write(there, f"/{name}")
        async with there.listen("/system/events?last=9") as stream:
            found = await told(stream, 4)
            assert [path for _, [path] in found] == ["/c", "/d", "/e", "/f"]
            await write(there, "/g")
            assert await told(stream, 1) == [("entries_created", ["/g"])]

    play(tmp_path, script)
