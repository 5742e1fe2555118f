"""Merging conflicts finds the right ancestor, and nodes that merge concurrently agree."""

import random
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core import modes
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import parse
from aeorsync.core.versions import Version, parse_entry
from aeorsync.errors import NotFoundError, NotMergeableError, StaleError
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.changes.operations import FileState
from aeorsync.node.storage.changes.resolve import resolve, undo_resolution
from aeorsync.node.storage.commit.resolved_conflicts import find_resolved_conflict
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.history import history
from aeorsync.node.storage.text_merges import commit_merge, compute_merge, plan_merge
from aeorsync.node.storage.tree.snapshot_records import REPLACED, RESOLVED
from tests.support.storage.repositories import (
    commit_operation,
    entry_at,
    exchange,
    memory_repository,
    open_repository,
    pull,
    put,
)
from tests.support.timing.clock import FakeClock

PATH = parse("/note.txt")
TEXTS: dict[bytes, bytes] = {}
"""All texts by hash. A real node would fetch an ancestor from its peers."""


@pytest.fixture
def nodes() -> Iterator[list[Repository]]:
    """Three nodes that have the note "abcdef" and the policy `merge`."""
    clock = FakeClock()
    with ExitStack() as stack:
        found = [stack.enter_context(closing(memory_repository(n, clock))) for n in (1, 2, 3)]
        found[0].policies.update(parse("/"), {"conflicts": "merge"}).result()
        write(found[0], "abcdef")
        exchange(*found)
        yield found


def lines(letters: str) -> bytes:
    return "".join(f"{letter}\n" for letter in letters).encode()


def write(node: Repository, *texts: str, **options: object) -> Version:
    for text in texts:
        version = put(node, PATH, lines(text), **options)
        TEXTS[version.content.hash] = lines(text)
    return version


def read(node: Repository) -> str:
    """Return the note's letters, or those of all its sides."""
    visible = visible_versions(entry_at(node, PATH))
    texts = (b"".join(node.read(one.content)) for one in (visible.winner, *visible.losers))
    return " ".join(sorted(text.decode().replace("\n", "") for text in texts))


def merge(node: Repository, *, by_policy: bool = True) -> Version:
    plan = plan_merge(node, PATH, by_policy=by_policy)
    for ancestor in plan.ancestors:
        node.store_bytes(TEXTS[ancestor.content.hash])
    state = compute_merge(node, plan)
    TEXTS[state.content.hash] = b"".join(node.read(state.content))
    return commit_operation(node, lambda draft: commit_merge(draft, plan, state))


def refusal(node: Repository, *, by_policy: bool = True) -> str:
    before = node.head.root
    with pytest.raises(NotMergeableError) as caught:
        merge(node, by_policy=by_policy)
    assert node.head.root == before
    return caught.value.details["reason"]


def undo(node: Repository, version: Version) -> None:
    with node.view() as view:
        resolved = find_resolved_conflict(view, PATH, version.id)
    commit_operation(node, lambda draft: undo_resolution(draft, PATH, version.id, resolved))


def forget(node: Repository, prefix: bytes, *versions: Version) -> None:
    """Remove history records, as thinning and expiry do: those of some versions, or all."""
    ids = tuple(version.id.encode() for version in versions) or b""
    with node.view() as view:
        records = [
            (key, parse_entry(data))
            for key, data in view.tombstones(system=True)
            if key.startswith(prefix) and key.endswith(ids)
        ]
    assert node.remove_tombstones(records).result()


def test_the_latest_common_ancestor_is_used_after_several_edits_on_each_side(nodes):
    a, b, c = nodes
    write(b, "abcXdef")
    exchange(a, b)
    write(a, "abcdef", "Abcdef")
    write(b, "abcXdeF", "abcXdeG")
    exchange(a, b, c)
    for node in (a, b):
        merge(node)
        assert read(node) == "AbcdeG"
    assert plan_merge(c, PATH).ancestors[0].content.size == len(lines("abcXdef"))


def test_an_older_ancestor_is_not_used_when_the_latest_is_gone(nodes):
    a, b, _ = nodes
    latest = write(b, "abcXdef")
    exchange(a, b)
    write(a, "abcdef", "Abcdef")
    write(b, "abcXdeF", "abcXdeG")
    exchange(a, b)
    forget(a, REPLACED, latest)
    assert refusal(a) == "no_ancestor"


def test_a_stale_write_is_merged_after_restarts_and_thinning(tmp_path: Path):
    with closing(open_repository(tmp_path)) as node:
        expired = write(node, "first")
    with closing(open_repository(tmp_path)) as node:
        ancestor = write(node, "abcdef")
    with closing(open_repository(tmp_path)) as node:
        thinned = write(node, "Abcdef")
        write(node, "ABcdef")
        forget(node, REPLACED, expired, thinned)
    with closing(open_repository(tmp_path)) as node:
        write(node, "abcdeF", base=ancestor.context)
        merge(node, by_policy=False)
        assert read(node) == "ABcdeF"


def test_an_older_ancestor_is_not_used_after_a_node_is_restored_from_a_backup(nodes):
    restored, lost, other = nodes
    seen = write(lost, "abcXdef").context
    write(restored, "Abcdef", base=seen)
    write(restored, "ABcdef")
    write(restored, "abcXdeF", base=seen)
    pull(other, restored)
    assert refusal(restored) == refusal(other) == "no_ancestor"
    # Later conflicts have a known ancestor again.
    seen = write(restored, "abcdef").context
    write(restored, "Xbcdef", "Abcdef")
    write(restored, "abcdeF", base=seen)
    merge(restored)
    assert read(restored) == "AbcdeF"


def test_three_versions_are_merged_each_against_its_own_ancestor(nodes):
    a, b, c = nodes
    write(c, "abcdeF")
    write(a, "abXcdef")
    exchange(a, b)
    write(a, "abcdef", "Abcdef")
    write(b, "abXcDef")
    exchange(a, b, c)
    merge(c)
    assert read(c) == "AbcDeF"


def diverge(a: Repository, b: Repository) -> None:
    write(a, "Abcdef")
    write(b, "abcdeF")
    exchange(a, b)


def test_nodes_that_merge_at_the_same_time_write_equal_states_and_no_new_conflict(nodes):
    a, b, _ = nodes
    write(a, "Abcdef", executable=True)
    closed = FileState(b.store_bytes(lines("abcdeF")), modes.restrict_read_bits("text/x", 0o044))
    commit_operation(b, lambda draft: operations.put_file(draft, PATH, closed))
    exchange(a, b)
    sides = entry_at(a, PATH).versions
    one, other = merge(a), merge(b)
    exchange(a, b)
    assert read(a) == read(b) == "AbcdeF"
    for field in ("content", "content_type", "executable", "mtime", "created"):
        assert getattr(one, field) == getattr(other, field)
    assert (one.mode, one.media_type) == (0o700, "text/x")
    assert one.mtime > max(side.mtime for side in sides)


@pytest.mark.parametrize(
    ("ours", "theirs", "result"),
    [
        (["XbcdeF"], [], "XbcdeF"),
        (["XbcdeF", "abcdeF"], [], "abcdeF"),
        (["XbcdeF"], ["AbcdeY"], "XbcdeY"),
        (["XbcdeF", "abcdeF"], ["AbcdeY", "AbcdeZ"], "abcdeZ"),
    ],
)
def test_edits_of_two_equal_merges_are_merged_against_them(nodes, ours, theirs, result):
    a, b, _ = nodes
    diverge(a, b)
    for node, texts in ((a, ours), (b, theirs)):
        merge(node)
        for text in texts:
            write(node, text)
    exchange(a, b)
    with suppress(NotFoundError):
        merge(a)
    assert read(a) == result


def test_two_equal_merges_are_the_ancestor_of_a_later_conflict(nodes):
    a, b, _ = nodes
    diverge(a, b)
    merge(a), merge(b)
    exchange(a, b)
    seen = entry_at(a, PATH).context
    write(a, "abcdeF", base=seen)
    write(a, "AbcDeF", base=seen)
    merge(a)
    assert read(a) == "abcDeF"


def test_merges_that_crossed_are_refused_instead_of_reviving_an_edit(nodes):
    a, b, c = nodes
    write(a, "Abcdef")
    write(b, "abcdeF")
    pull(c, a)
    write(a, "abCdef")
    pull(a, b)
    write(b, "abcDef")
    pull(b, c)
    merge(a), merge(b)
    exchange(a, b)
    assert refusal(a) == "no_ancestor"


def test_a_merge_is_combined_with_later_edits_of_both_its_sides(nodes):
    a, b, _ = nodes
    ours, _ = write(a, "Abcdef"), write(b, "abcdeF")
    pull(a, b)
    merge(a)
    write(a, "abCdef", base=ours.context)
    write(b, "abcdeY")
    pull(a, b)
    merge(a)
    assert read(a) == "abCdeY"


def test_a_pick_on_one_node_wins_over_a_merge_on_another(nodes):
    a, b, _ = nodes
    diverge(a, b)
    commit_operation(a, lambda draft: resolve(draft, PATH, "winner"))
    picked = read(a)
    merge(b)
    exchange(a, b)
    merge(b)
    assert read(b) == picked


def test_an_undone_merge_is_not_merged_again_by_the_policy_on_any_node(nodes):
    a, b, c = nodes
    write(a, "Xbcdef", "Abcdef")
    write(b, "abcdeY", "abcdeF")
    exchange(a, b)
    version, _ = merge(a), merge(b)
    exchange(a, b)
    undo(b, version)
    exchange(a, b, c)
    assert [(read(node), refusal(node)) for node in nodes] == [("Abcdef abcdeF", "undone")] * 3
    forget(c, RESOLVED)
    assert refusal(c) == "undone"
    merge(a, by_policy=False)
    assert read(a) == "AbcdeF"


def test_a_conflict_that_was_restored_without_a_mark_is_not_merged_by_the_policy(nodes):
    a, b, _ = nodes
    diverge(a, b)
    undo(a, commit_operation(a, lambda draft: resolve(draft, PATH, "winner")))
    assert refusal(a) == "undone"
    merge(a, by_policy=False)
    assert read(a) == "AbcdeF"


def test_an_undo_and_a_concurrent_edit_of_the_merge_stay_in_conflict(nodes):
    a, b, _ = nodes
    diverge(a, b)
    version = merge(a)
    exchange(a, b)
    undo(a, version)
    write(b, "AbCdeF")
    exchange(a, b)
    assert refusal(a, by_policy=False) == "no_ancestor"


def test_both_sides_stay_in_the_history_even_if_no_versions_are_kept(nodes):
    a, b, _ = nodes
    a.policies.update(parse("/"), {"keep_versions": 0}).result()
    exchange(a, b)
    diverge(a, b)
    merge(a)
    kept = {b"".join(a.read(one.version.content)) for one in history(a, PATH).past}
    assert kept >= {lines("Abcdef"), lines("abcdeF")}


def test_a_write_during_a_merge_is_not_replaced(nodes):
    a, b, _ = nodes
    diverge(a, b)
    plan = plan_merge(a, PATH)
    state = compute_merge(a, plan)
    write(a, "late", base=())
    with pytest.raises(StaleError):
        commit_operation(a, lambda draft: commit_merge(draft, plan, state))


def test_deletions_and_unrelated_files_are_not_merged(nodes):
    a, b, c = nodes
    write(a, "Abcdef")
    commit_operation(b, lambda draft: operations.delete(draft, PATH))
    pull(b, a)
    assert refusal(b) == "not_files"
    write(c, "abcdeF", base=())
    assert refusal(c) == "no_ancestor"


@pytest.mark.parametrize(
    ("ours", "theirs", "result"),
    [
        (["ab", "aXb"], ["ab"], "aXb"),
        (["a", "ab"], ["abX"], "abX"),
        (["aXb", "ab"], ["aXb"], None),  # the line was removed, not added
        (["aXb"], ["aYb"], None),
    ],
)
def test_new_notes_are_merged_if_one_only_adds_lines(nodes, ours, theirs, result):
    a, b, _ = nodes
    commit_operation(a, lambda draft: operations.delete(draft, PATH))
    exchange(a, b)
    write(a, *ours)
    write(b, *theirs)
    exchange(a, b)
    if result is None:
        assert refusal(a) == "no_ancestor"
    else:
        merge(a), merge(b)
        exchange(a, b)
        assert read(a) == read(b) == result


def test_merges_by_different_rules_end_as_a_conflict_that_no_node_merges(nodes):
    a, b, c = nodes
    diverge(a, b)
    merge(a)
    with patch("aeorsync.node.storage.text_merges.merge_texts", return_value=lines("AbcdeFX")):
        merge(b)
    exchange(a, b, c)
    assert {(read(node), refusal(node)) for node in nodes} == {("AbcdeF AbcdeFX", "no_ancestor")}


@pytest.mark.parametrize("seed", range(25))
def test_random_appends_pulls_and_merges_never_lose_or_repeat_a_line(nodes, seed):
    rng, appended = random.Random(seed), ""
    for letter in "GHIJKLMNOPQRSTUVWXYZ":
        node = rng.choice(nodes)
        if rng.random() < 0.6:
            pull(node, rng.choice(nodes))
            with suppress(NotFoundError, NotMergeableError):
                merge(node)
        if " " not in (text := read(node)):
            write(node, text + letter)
            appended += letter
    exchange(*nodes)
    with suppress(NotFoundError, NotMergeableError):
        merge(nodes[0])
    sides = read(nodes[0]).split()
    assert set("".join(sides)) == {*"abcdef", *appended}
    assert all(len(set(side)) == len(side) for side in sides), sides


@pytest.mark.parametrize("seed", range(25))
def test_random_edits_pulls_and_merges_never_lose_or_revive_an_edit(nodes, seed):
    """Each node edits only its own line, and often takes an edit back."""
    rng, last = random.Random(seed), ["a", "c", "e"]

    def try_merge(node: Repository) -> None:
        with suppress(NotFoundError, NotMergeableError):
            merge(node)

    for _ in range(30):
        at = rng.randrange(3)
        node = nodes[at]
        if rng.random() < 0.5:
            pull(node, rng.choice(nodes))
            try_merge(node)
        elif " " not in (text := read(node)):
            last[at] = rng.choice(["ace"[at], "XYZ"[at], "123"[at]])
            write(node, text[: 2 * at] + last[at] + text[2 * at + 1 :])
    for _ in range(2):
        exchange(*nodes)
        for node in nodes:
            try_merge(node)
    exchange(*nodes)
    assert len({node.head.root for node in nodes}) == 1
    sides = read(nodes[0]).split()
    for at, letter in enumerate(last):
        assert letter in {side[2 * at] for side in sides}, sides


@pytest.mark.parametrize("seed", range(10))
def test_saves_that_overtake_their_merges_are_still_merged(nodes, seed):
    """Two editors keep saving their own line, and only sometimes load the merged text."""
    (a, b, _), rng = nodes, random.Random(seed)
    loaded = dict.fromkeys((a, b), ("abcdef", entry_at(a, PATH).context))
    for letter in "GHIJKLMNOPQRSTUVWXYZ":
        node = rng.choice((a, b))
        if rng.random() < 0.3 and " " not in read(node):
            loaded[node] = read(node), entry_at(node, PATH).context
        text, base = loaded[node]
        text = letter + text[1:] if node is a else text[:-1] + letter
        loaded[node] = text, write(node, text, base=base).context
        if rng.random() < 0.7:
            pull(a, b)
            with suppress(NotFoundError):
                merge(a)
        if rng.random() < 0.7:
            pull(b, a)
    pull(a, b)
    with suppress(NotFoundError):
        merge(a)
    assert read(a) == loaded[a][0][0] + "bcde" + loaded[b][0][-1]
