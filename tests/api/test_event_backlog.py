"""An event stream whose client prefers a `reset` to a long backlog."""

import pytest

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.node.api import events
from tests.api.streams import ServedNode
from tests.support.api.events import EVENTS, read_reported_paths, write
from tests.support.storage.repositories import put_many

OMIT = {"X-AeorSync-Omit": "backlog"}
CREATED = "entries_created"
FILES = [f"/old/{number}" for number in range(9)]


@pytest.fixture(autouse=True)
def _short_backlog(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(events, "MAX_BACKLOG", 4)


async def test_large_move_is_one_event_and_later_changes_follow(there: ServedNode) -> None:
    put_many(there.repository, FILES)
    async with there.listen(EVENTS, **OMIT) as stream:
        await stream.event()
        await there.call("PATCH", "/files/old", json={"to": "/new"})
        assert (await stream.event()).kind == "reset"
        write(there, "/later")
        assert await read_reported_paths(stream, 1) == [(CREATED, ["/later"])]


async def test_other_clients_receive_the_whole_backlog(there: ServedNode) -> None:
    async with there.listen(EVENTS) as stream:
        await stream.event()
        put_many(there.repository, FILES)
        assert await read_reported_paths(stream, 10) == [(CREATED, ["/old", *FILES])]


async def test_hidden_changes_cause_no_reset_and_hide_no_visible_one(there: ServedNode) -> None:
    user = there.here.make_user(rules=(KeyRule("/mine/**", "-r--l---"),))
    key, _ = there.here.make_key(user_id=user.user_id)
    async with there.listen(EVENTS, key, **OMIT) as stream:
        await stream.event()
        put_many(there.repository, FILES)
        put_many(there.repository, [*FILES[:5], "/mine/a", *FILES[5:]], b"edited")
        assert await read_reported_paths(stream, 1) == [(CREATED, ["/mine/a"])]
        assert "reset" not in [event.kind for event in stream.seen]
