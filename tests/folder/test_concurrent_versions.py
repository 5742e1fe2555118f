"""Folders still converge when concurrent versions are not shown as a conflict."""

import asyncio
import os
import threading
from collections.abc import Callable
from typing import Any
from unittest.mock import patch

import pytest

from aeorsync.core.auth.tokens import SigningKey
from aeorsync.device.folder.observe.changes import RemoteChangeReader
from aeorsync.device.folder.stages.collect import ChangeCollector
from aeorsync.node.storage.commit import replaced_versions
from tests.folder.scenarios import Person, PersonFactory, create_and_sync, edit_concurrently, sync
from tests.support.nodes.hosts import Host, pull


@pytest.fixture
def person(hosted: PersonFactory) -> PersonFactory:
    return hosted


@pytest.fixture
def newest(host: Host) -> None:
    host.repository.policies.update("/", {"conflicts": "newest"}).result()


@pytest.mark.usefixtures("newest")
def test_with_conflicts_newest_the_losing_client_downloads_the_winner(
    a: Person, b: Person, c: Person
) -> None:
    edit_concurrently(a, b, c)
    sync(a, b, c, a, b)
    assert a.texts == b.texts == c.texts == {"f.txt": "by c"}
    a.write("f.txt", "edited again")
    sync(a, b, c)
    assert a.texts == b.texts == c.texts == {"f.txt": "edited again"}


@pytest.mark.usefixtures("newest")
def test_with_conflicts_newest_an_older_file_loses_on_its_first_sync(a: Person, b: Person) -> None:
    a.write("f.txt", "newer")
    b.write("f.txt", "older")
    os.utime(b.path / "f.txt", ns=(1, 1))
    sync(a, b, a)
    assert a.texts == b.texts == {"f.txt": "newer"}


@pytest.mark.usefixtures("newest")
def test_with_conflicts_newest_the_loser_does_not_return_after_ledger_loss(
    a: Person, b: Person
) -> None:
    edit_concurrently(b, a)
    os.utime(b.path / "f.txt", ns=(1, 1))
    sync(a, b)
    a.ledger.unlink()
    sync(a, b)
    assert a.texts == b.texts == {"f.txt": "by b"}


@pytest.mark.parametrize("is_empty_first", [False, True])
@pytest.mark.parametrize("nodes", [1, 2])
def test_content_wins_over_a_new_empty_file_without_a_conflict(
    person: PersonFactory,
    hosts: Callable[..., Host],
    loop: asyncio.Runner,
    nodes: int,
    *,
    is_empty_first: bool,
) -> None:
    a, b = person("a"), person("b")
    b.host = hosts(2) if nodes > 1 else a.host
    a.write("note.md", "an hour of notes")
    b.write("note.md", "")
    sync(b, a) if is_empty_first else sync(a, b)
    if nodes > 1:
        loop.run(pull(a.host, b.host))
        loop.run(pull(b.host, a.host))
    assert (a.sync().conflicts, b.sync().conflicts) == (0, 0)
    assert a.texts == b.texts == {"note.md": "an hour of notes"}
    assert a.host.repository.head.root == b.host.repository.head.root
    assert list(a.host.repository.conflicts()) == []


def test_emptying_a_file_conflicts_with_an_edit_of_it(a: Person, b: Person) -> None:
    create_and_sync(a, b, "note.md")
    a.write("note.md", "edited")
    b.write("note.md", "")
    sync(a, b, a)
    assert a.all_contents == b.all_contents == ["", "edited"]


def scan_while_etags_are_void(monkeypatch: pytest.MonkeyPatch) -> None:
    """Run the next scan after the former ETags are cleared, and before the new ones are stored."""
    cleared, scanned = threading.Event(), threading.Event()
    clear, scan = RemoteChangeReader._store_renamed_cluster, ChangeCollector.scan

    def clear_and_wait(*given: Any) -> None:
        clear(*given)
        cleared.set()
        assert scanned.wait(30)

    def wait_and_scan(*given: Any) -> object:
        assert cleared.wait(30)
        found = scan(*given)
        scanned.set()
        return found

    monkeypatch.setattr(RemoteChangeReader, "_store_renamed_cluster", clear_and_wait)
    monkeypatch.setattr(ChangeCollector, "scan", wait_and_scan)


@pytest.mark.parametrize("is_scan_late", [False, True], ids=["any scan", "late scan"])
@pytest.mark.parametrize("is_bob_later", [False, True])
@pytest.mark.usefixtures("real_threads")
def test_after_clusters_merge_an_offline_deletion_removes_only_the_version_it_saw(
    person: PersonFactory,
    hosts: Callable[..., Host],
    loop: asyncio.Runner,
    monkeypatch: pytest.MonkeyPatch,
    *,
    is_bob_later: bool,
    is_scan_late: bool,
) -> None:
    ada, bob, secret = person("a"), person("b"), bytes(range(32))
    ada.host = hosts(2, signing_key=SigningKey(secret), seal_secret=secret)
    ada.token = ada.host.here.make_key()[0]
    bob.create_files("his")
    for who in (ada, bob) if is_bob_later else (bob, ada):
        who.write("todo", "template")
        os.utime(who.path / "todo", ns=(1, 1))
        who.sync()
    bob.delete("todo", "his")
    loop.run(pull(ada.host, bob.host))
    loop.run(ada.host.stop())
    ada.host.changes["previous_fingerprints"] = (bob.host.here.node.cluster,)
    loop.run(ada.host.start())
    bob.host, bob.token = ada.host, ada.token
    if is_scan_late:
        scan_while_etags_are_void(monkeypatch)
    sync(bob, ada)
    assert ada.texts == bob.texts == {"todo": "template"}


def test_two_users_who_sync_one_folder_in_turns_get_no_conflict(person: PersonFactory) -> None:
    ada, eve, bob = person("ada"), person("eve"), person("bob")
    eve.path = ada.path
    bob.write("plan.txt", "monday")
    sync(bob, ada, eve)
    # However long the test takes, the node sees Bob's saves within one second.
    with patch.object(replaced_versions, "MIN_LIFETIME_MS", 3_600_000):
        bob.write("plan.txt", "tuesday")
        sync(bob, ada)
        bob.write("plan.txt", "wednesday")
        sync(bob, eve)
    assert eve.texts == {"plan.txt": "wednesday"}
