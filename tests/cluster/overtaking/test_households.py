"""Changes of shares and denials pass a video, and hold back only the files that they concern."""

import asyncio
from uuid import UUID

import pytest
from msgspec.structs import replace

from aeorsync.core.auth.access import Op, subtree_rules
from aeorsync.core.auth.api_keys import NO_FLAGS, KeyRecord, KeyRule
from aeorsync.core.auth.devices import as_device_key
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.paths import parse, to_names
from aeorsync.node.storage.access import bound_rules
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.access.people import People, ShareTerms
from aeorsync.node.storage.changes.purge import add_seen_versions, purge, related_entries_in_view
from tests.cluster.overtaking.pair import (
    EVERYTHING,
    GUEST,
    MEMBERS,
    SOON_S,
    VIDEO,
    Pair,
    run,
)

pytestmark = [pytest.mark.usefixtures("real_time"), pytest.mark.parametrize("route", MEMBERS)]
BOB, LOGIN = UUID(int=7), UUID(int=8)
KEY = KeyRecord(key_id=LOGIN, key_hash="0" * 64, user_id=BOB, created_at=1, expires_at=1 << 50)


class Household:
    """Bob, with real shares and bound denials."""

    def __init__(self, pair: Pair) -> None:
        self.pair = pair
        self.source = Accounts(pair.source.repository)
        self.target = Accounts(pair.target.repository)

    async def add_bob(self) -> None:
        bob = UserRecord(user_id=BOB, username="bob", created_at=1, updated_at=1)
        await self.pair.do(lambda draft: self.source.users.records.edit(draft).put(BOB, bob))

    async def sign_in(self) -> None:
        login = replace(as_device_key(KEY), login="person")
        await self.pair.do(lambda draft: self.source.keys.edit(draft).put(LOGIN, login))

    async def share(self, path, role) -> None:
        terms = ShareTerms(user_id=BOB, path=parse(path), role=role)
        people = People(self.source)
        await self.pair.do(lambda draft: people.put_share(self.source.keys.edit(draft), terms))

    async def hide(self, path) -> None:
        def operation(draft) -> None:
            users = self.source.users.records.edit(draft)
            rules = tuple(KeyRule(*one) for one in subtree_rules(to_names(parse(path)), NO_FLAGS))
            denials = bound_rules.bind(rules, {parse(path)}, draft, draft.now_ms)
            users.put(BOB, users.get(BOB).with_denials(denials))

        await self.pair.do(operation)

    def may(self, path, op=Op.READ) -> bool:
        """Whether the target lets Bob do something."""
        login = self.target.by_id(LOGIN)
        return login is not None and self.target.access(login).may(path, op)


async def household(pair: Pair, path, role, *files) -> Household:
    home = Household(pair)
    for file in files:
        await pair.put(file)
    await home.add_bob()
    await home.sign_in()
    await home.share(path, role)
    return home


def test_no_file_precedes_the_narrowing_of_a_key_that_is_in_the_cycles_page(route) -> None:
    async def story(pair: Pair) -> None:
        await pair.put("/films/video.mp4")
        put = pair.put

        async def put_with_key(path, data) -> None:  # one page, as after an outage
            keys = Accounts(pair.source.repository).keys
            wide = replace(KEY, key_id=GUEST, user_id=ROOT, rules=(EVERYTHING,))
            write = pair.writing(path, data)
            await pair.do(lambda draft: (write(draft), keys.edit(draft).put(GUEST, wide)))

        pair.put = put_with_key
        await pair.send_video()
        pair.put = put
        await pair.put("/films/video.mp4", VIDEO[::-1])
        await pair.save_key(GUEST, KeyRule("/films/**", "-r--l---"))
        await pair.put("/tax/2027.txt")
        exposed_s = 0
        for _ in range(45):
            await asyncio.sleep(1)
            key = pair.key(GUEST)
            exposed_s += bool(key and key.rules == (EVERYTHING,) and pair.read("/tax/2027.txt"))
        assert exposed_s == 0

    run(route, story)


def test_rename_of_a_shared_folder_stops_neither_the_share_nor_files(route) -> None:
    async def story(pair: Pair) -> None:
        home = await household(pair, "/films", "edit", "/films/list.txt")
        await pair.send_video()
        assert home.may("/films/list.txt")
        await pair.move("/films", "/archive")
        await pair.put("/letter.txt")
        await asyncio.sleep(SOON_S)
        paths = "/films/list.txt", "/archive/list.txt"
        found = [(pair.read(path) is not None, home.may(path)) for path in paths]
        assert (True, True) in found
        assert pair.read("/letter.txt") == b"small"

    run(route, story)


@pytest.mark.parametrize(("old", "new"), [("edit", "view"), ("view", "edit")])
def test_role_change_does_not_stop_files(route, old, new) -> None:
    async def story(pair: Pair) -> None:
        home = await household(pair, "/films", old, "/films/video.mp4")
        await pair.send_video()
        await home.share("/films", new)
        await pair.put("/letter.txt")
        await asyncio.sleep(SOON_S)
        found = home.may("/films/video.mp4", Op.UPDATE), pair.read("/letter.txt")
        assert found == (new == "edit", b"small")

    run(route, story)


def test_recreating_a_hidden_file_does_not_stop_denials_and_files(route) -> None:
    async def story(pair: Pair) -> None:
        home = await household(pair, "/docs", "view", "/docs/gift.txt", "/films/video.mp4")
        await home.hide("/docs/gift.txt")
        await pair.send_video()  # Bob has no share of it
        await pair.delete("/docs/gift.txt")
        await pair.put("/docs/gift.txt", b"another")
        await home.hide("/docs/other.txt")
        await pair.put("/letter.txt")
        await asyncio.sleep(SOON_S)
        assert (home.may("/docs/other.txt"), pair.read("/letter.txt")) == (False, b"small")

    run(route, story)


def test_purge_and_an_unrelated_role_change_do_not_stop_files(route) -> None:
    async def story(pair: Pair) -> None:
        home = await household(pair, "/docs", "edit", "/docs/a.txt", "/old.txt")
        await pair.send_video()
        seen = {}
        with pair.source.repository.view() as view:
            for entry in related_entries_in_view(view, parse("/old.txt")):
                add_seen_versions(seen, entry)
        await pair.do(lambda draft: purge(draft, parse("/old.txt"), seen))
        await home.share("/docs", "view")
        await pair.put("/letter.txt")
        await asyncio.sleep(SOON_S)
        assert (home.may("/docs/a.txt", Op.UPDATE), pair.read("/letter.txt")) == (False, b"small")

    run(route, story)


def test_replacing_a_hidden_file_does_not_suspend_other_shares(route) -> None:
    async def story(pair: Pair) -> None:
        home = await household(pair, "/docs", "view", "/docs/a.txt", "/docs/gift.mp4")
        await home.hide("/docs/gift.mp4")
        await pair.send_video()
        assert home.may("/docs/a.txt")
        await pair.delete("/docs/gift.mp4")
        await pair.put("/docs/gift.mp4", VIDEO[::-1])
        await asyncio.sleep(SOON_S)
        assert home.may("/docs/a.txt")

    run(route, story)
