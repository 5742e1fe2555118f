"""Old versions and deleted files are on as many nodes as their folder asks for."""

from collections.abc import Iterator

import pytest

from aeorsync.cluster.placement import keeper as fetching
from aeorsync.cluster.placement.survey import lacking_past
from aeorsync.cluster.source import Source
from aeorsync.core.paths import from_key
from aeorsync.core.thinning import HOUR_MS
from aeorsync.core.versions import Content
from aeorsync.storage.changes.operations import delete
from aeorsync.storage.commit.past import past_versions
from aeorsync.storage.repository import Repository
from tests.cluster.placement.test_holdings import Story, told
from tests.support.repositories import put
from tests.tools.simulation.placed import PlacedNode


def past(node: PlacedNode, key: bytes) -> set[Content]:
    """What a node knows to have been at a path."""
    with node.repository.view() as view:
        return {one.version.content for one in past_versions(view, from_key(key))}


async def save_twice(it: Story) -> Content:
    """Replace the file twice before anybody hears of it; return what was between."""
    it.run.world.now += HOUR_MS
    between = put(it.writer.repository, it.path, b"another film").content
    it.run.world.now += HOUR_MS
    put(it.writer.repository, it.path, b"the last film")
    await it.run.quiet()
    return between


def test_who_keeps_a_file_also_keeps_the_versions_that_it_never_saw() -> None:
    async def story(it: Story) -> None:
        between = await save_twice(it)
        assert all(past(node, it.key) == {it.content, between} for node in it.run.up())
        for node in it.keepers:
            assert node.holds(between)
            assert node.holds(it.content)

    told(story)


def test_what_one_look_does_not_find_the_next_one_does(monkeypatch: pytest.MonkeyPatch) -> None:
    def one_by_one(repository: Repository) -> Iterator[dict[Content, bytes]]:
        for some in lacking_past(repository):
            yield from ({content: key} for content, key in some.items())

    monkeypatch.setattr(fetching, "lacking_past", one_by_one)
    monkeypatch.setattr(fetching, "_MAX_PAST", 0)

    async def story(it: Story) -> None:
        old = []
        for text in (b"the second film", b"the third film", b"the fourth film"):
            it.run.world.now += HOUR_MS
            old.append(put(it.writer.repository, it.path, text).content)
        for _ in old:
            await it.run.quiet()
        for node in it.keepers:
            assert [node.holds(content) for content in old] == [True, True, True]

    told(story)


def test_an_old_version_goes_from_other_nodes_once_those_have_it_that_keep_the_file() -> None:
    async def story(it: Story) -> None:
        between = await save_twice(it)
        await it.run.collect(it.writer)
        assert not it.writer.holds(between)
        assert not it.writer.holds(it.content)
        for node in it.keepers:
            await it.run.collect(node)
            assert node.holds(between)

    told(story)


def test_an_old_version_stays_until_those_have_it_that_keep_the_file() -> None:
    async def story(it: Story) -> None:
        between = await save_twice(it)
        name = between.refs[:32]
        it.keepers[1].disk._chunks.pop(name)
        await it.run.collect(it.writer)
        assert it.writer.holds(between)

    told(story)


@pytest.mark.parametrize("breaks", [False, True], ids=["as usual", "connections break once"])
def test_a_node_that_leaves_hands_over_old_versions_and_deleted_files(
    monkeypatch: pytest.MonkeyPatch, *, breaks: bool
) -> None:
    tried, files = set[Source](), Source.files

    async def broken_once(
        self: Source, contents: list[Content], *, is_own: bool = False
    ) -> tuple[list[Content], str | None]:
        if is_own and self not in tried:
            tried.add(self)
            return contents, "the connection broke"
        return await files(self, contents, is_own=is_own)

    async def story(it: Story) -> None:
        between = await save_twice(it)
        it.writer.repository.commit(lambda draft: delete(draft, it.path)).result(0)
        await it.run.quiet()
        await it.run.collect(it.writer)
        first, second = it.keepers
        if breaks:
            monkeypatch.setattr(Source, "files", broken_once)
        for leaver in (first, second):
            tried.clear()
            await leaver.leaving.begin()
            while not leaver.leaving.state.done:
                await it.run.quiet()
                await leaver.leaving._look(None)
            if leaver is second:
                break
            it.run.burned.add(leaver.id)
            await it.run.quiet()
        others = [node for node in it.run.up() if node not in it.keepers]
        assert bool(tried) == breaks
        for content in (between, it.content, *past(others[0], it.key)):
            assert all(node.holds(content) for node in others)

    told(story)


def test_old_versions_that_went_to_make_room_are_not_fetched_again() -> None:
    async def story(it: Story) -> None:
        between = await save_twice(it)
        node = it.keepers[0]
        it.run.world.now += 48 * HOUR_MS
        await it.run.collect(node, deleted=True)
        assert not node.holds(between)
        put(it.writer.repository, it.path, b"a new film")
        await it.run.quiet()
        assert not node.holds(between)
        assert it.keepers[1].holds(between)

    told(story)
