"""Tests that a version kept while resolving a conflict survives concurrent deletions."""

from collections.abc import Callable
from contextlib import suppress
from random import Random

import pytest

from aeorsync.core.auth.access import EVERYTHING
from aeorsync.core.versions import Version
from aeorsync.errors import NotFoundError
from aeorsync.node.storage.changes.batch import Batch, DeleteChange, Done, apply_batch
from aeorsync.node.storage.changes.resolve import discard_version, resolve
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import conflict_versions, make_conflict, texts, winner
from tests.support.storage.repositories import (
    commit_operation,
    exchange,
    get,
    memory_repository,
    pull,
    put,
)
from tests.support.timing.clock import FakeClock


def delete(node: Repository, version: Version, who: int = 0) -> Done:
    batch = Batch(EVERYTHING, deletes=[DeleteChange("/f", version.context)])
    return (
        node.commit(lambda draft: apply_batch(draft, batch), Intent(author=who))
        .result(30)
        .deletes[0]
    )


@pytest.fixture
def losing_version(node: Repository, other: Repository) -> Version:
    """The loser of a conflict that both nodes have; ``second`` is shown."""
    first = put(node, "/f", b"first")
    put(other, "/f", b"second")
    exchange(node, other)
    return first


def test_users_who_keep_different_versions_keep_both(
    node: Repository, other: Repository, losing_version: Version
) -> None:
    commit_operation(node, discard_version, "/f", losing_version.id)
    delete(other, winner(other, "/f"))
    assert (texts(node), texts(other)) == ([b"second"], [b"first"])
    exchange(node, other)
    assert sorted(texts(node)) == sorted(texts(other)) == [b"first", b"second"]
    assert node.head.root == other.head.root


def test_kept_version_retains_its_author_and_the_same_user_can_delete_it(
    node: Repository, other: Repository, losing_version: Version
) -> None:
    delete(node, winner(node, "/f"), who=5)
    exchange(node, other)
    [kept] = conflict_versions(other)
    assert (kept.author, kept.updated, kept.node) == (
        losing_version.author,
        losing_version.updated,
        losing_version.node,
    )
    assert get(other, "/f") == b"first"
    delete(other, losing_version, who=5)  # by its old id, on another node
    exchange(node, other)
    assert get(node, "/f") is get(other, "/f") is None


def test_old_id_of_a_kept_version_works_for_edits_but_not_others_deletions(
    node: Repository, other: Repository, losing_version: Version
) -> None:
    delete(node, winner(node, "/f"), who=5)
    before = node.head
    delete(node, losing_version, who=6)
    assert (node.head, texts(node)) == (before, [b"first"])
    put(node, "/f", b"first, better", base=losing_version.context)
    exchange(node, other)
    assert texts(other) == [b"first, better"]


def test_a_deletion_sent_again_changes_nothing(node: Repository) -> None:
    _, shown = make_conflict(node, "/f")
    delete(node, shown)
    before = node.head
    assert not delete(node, shown).is_conflict
    assert node.head == before


@pytest.mark.usefixtures("losing_version")
def test_of_equal_files_only_the_one_that_was_seen_is_deleted(
    node: Repository, other: Repository
) -> None:
    """Two users created identical files, and one had not seen the other's."""
    mine = put(node, "/f", b"same")
    put(other, "/f", b"same")
    pull(node, other)
    delete(node, mine)
    exchange(node, other)
    assert texts(node) == texts(other) == [b"same"]
    assert len(conflict_versions(node)) == 1


@pytest.mark.parametrize("count", [2, 3, 4])
@pytest.mark.parametrize("seed", range(10))
def test_concurrent_resolutions_never_lose_all_versions(count: int, seed: int) -> None:
    """Each user keeps one version, through a synced folder or by picking it.

    Nodes may sync between any two steps.
    """
    clock, draw = FakeClock(), Random(seed)
    nodes = [memory_repository(number + 1, clock) for number in range(count)]
    for number, node in enumerate(nodes):
        put(node, "/f", b"by %d" % number)
    exchange(*nodes)
    seen, todo = conflict_versions(nodes[0]), []
    for keeps in draw.choices(seen, k=count):
        how = discard_version if keeps is seen[0] else delete
        todo.append(
            draw.choice([[(resolve, keeps)], [(how, one) for one in seen if one != keeps]])
        )
    while any(todo):
        who, at = draw.choice([n for n, steps in enumerate(todo) if steps]), draw.choice(nodes)
        _apply_step(at, *todo[who].pop(0), who + 1)
        assert texts(at)
        if draw.random() < 0.4:
            pull(*draw.sample(nodes, 2))
    exchange(*nodes)
    assert len({node.head.root for node in nodes}) == 1
    assert set() < set(texts(nodes[0])) <= {b"by %d" % number for number in range(count)}


def _apply_step(node: Repository, what: Callable, version: Version, who: int) -> None:
    with suppress(NotFoundError):  # already resolved
        if what is delete:
            delete(node, version, who)
        else:
            node.commit(lambda draft: what(draft, "/f", version.id), Intent(author=who)).result(30)
