"""Absence is not an act: what a folder does not show, nobody deleted."""

import asyncio
import os
import shutil
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.paths import parse
from aeorsync.core.reconcile import Direction
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model.events import Why
from aeorsync.folder.model.options import DeleteLimit, Options
from aeorsync.folder.observe import renewal
from aeorsync.folder.scan import listing
from aeorsync.storage.maintenance.collector import Collector
from tests.folder.test_local_state import drop
from tests.folder.test_put_back import Folder
from tests.support.clock import PassingClock
from tests.support.hosts import Host

Run = Callable[[Coroutine[Any, Any, None]], None]
ANY = DeleteLimit.parse("100%")


@pytest.fixture
def run() -> Iterator[Run]:
    with asyncio.Runner() as runner:
        yield lambda work: runner.run(asyncio.wait_for(work, 30))


@asynccontextmanager
async def people(tmp_path: Path, *names: str) -> AsyncIterator[tuple[Folder, ...]]:
    """Folders that are kept equal to one server."""
    async with Host(tmp_path / "node", 1, PassingClock()) as host:
        yield tuple(Folder(tmp_path, name, host) for name in names)


async def sync(*folders: Folder, options: Options | None = None) -> None:
    for folder in folders:
        if isinstance(folder.host.wall, PassingClock):
            folder.host.wall.pass_s(2)
        outcome = await folder.sync(options or Options(max_delete=ANY))
        assert outcome is not None


# A deletion is of a version


@pytest.mark.parametrize("text", ["tax", ""])
def test_what_somebody_brought_back_meanwhile_is_not_deleted_again(
    tmp_path: Path, run: Run, text: str
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob", "cy") as (ada, bob, cy):
            ada.write("x", text)
            await sync(ada, bob, cy)
            (bob.path / "x").unlink()
            (ada.path / "x").unlink()
            await sync(ada, cy)
            async with cy.host.client() as client:
                await client.undelete("/x")
            await sync(cy, bob, ada, cy)
            assert ada.texts == bob.texts == cy.texts == {"x": text}

    run(story())


def test_a_new_file_like_the_old_one_is_not_deleted_with_it(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            ada.write("__init__.py", "")
            await sync(ada, bob)
            (bob.path / "__init__.py").unlink()
            (ada.path / "__init__.py").unlink()
            ada.write("__init__.py", "")
            await sync(bob, ada, bob)
            assert ada.texts == bob.texts == {"__init__.py": ""}

    run(story())


# Records and folder belong to one moment


def copied(folder: Path, to: Path) -> None:
    shutil.rmtree(to, ignore_errors=True)
    shutil.copytree(folder, to, symlinks=True)


def put_back(copy: Path, folder: Path) -> None:
    """Put back what is in a folder, as a snapshot of its disk does: the folder stays the same."""
    for entry in folder.iterdir():
        shutil.rmtree(entry) if entry.is_dir() and not entry.is_symlink() else entry.unlink()
    shutil.copytree(copy, folder, symlinks=True, dirs_exist_ok=True)
    for name in os.listxattr(folder):
        os.removexattr(folder, name)
    for name in os.listxattr(copy):
        os.setxattr(folder, name, os.getxattr(copy, name))


def test_a_folder_that_was_put_back_deletes_and_undoes_nothing(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            for name in ("old", "older", "gone", "same"):
                ada.write(name, f"{name} 1")
            await sync(ada, bob, ada)
            copied(ada.path, tmp_path / "snapshot")
            bob.write("old", "old 2")
            bob.write("new", "n")
            bob.write("older", "older 2")
            (bob.path / "gone").unlink()
            await sync(bob, ada)
            bob.write("older", "older 3")
            await sync(bob, ada)
            put_back(tmp_path / "snapshot", ada.path)
            await sync(ada, bob, ada, bob)
            wanted = {"old": "old 2", "older": "older 3", "new": "n", "same": "same 1"}
            assert ada.texts == bob.texts == wanted

    run(story())


def test_records_that_were_put_back_bring_back_and_delete_nothing(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            for name in ("gone", "again", "edited"):
                ada.write(name, "1")
            await sync(ada, bob, ada)
            (ada.path / "again").unlink()
            await sync(ada, bob)
            shutil.copy(ada.ledger, tmp_path / "records")
            (bob.path / "gone").unlink()
            bob.write("again", "2")
            bob.write("edited", "2")
            await sync(bob, ada)
            drop(ada.ledger)
            shutil.copy(tmp_path / "records", ada.ledger)
            await sync(ada, bob, ada)
            assert ada.texts == bob.texts == {"again": "2", "edited": "2"}

    run(story())


def test_a_disk_that_is_carried_between_two_computers_is_no_reason_to_delete(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "disk", "bob") as (disk, bob):
            records = tmp_path / "one.ledger", tmp_path / "two.ledger"
            disk.write("x", "1")
            disk.ledger = records[0]
            await sync(disk, bob)
            disk.ledger = records[1]
            await sync(disk)
            (disk.path / "x").unlink()
            await sync(disk, bob)
            bob.write("x", "1")
            await sync(bob, disk)
            disk.ledger = records[0]
            disk.write("y", "2")
            await sync(disk, bob, disk)
            assert disk.texts == bob.texts == {"x": "1", "y": "2"}
            bob.write("y", "3")
            disk.ledger = records[1]
            await sync(bob, disk)
            bob.write("y", "4")
            disk.ledger = records[0]
            await sync(bob, disk, bob)
            assert disk.texts == bob.texts == {"x": "1", "y": "4"}

    run(story())


def test_after_another_computer_has_synced_a_disk_the_next_deletion_counts(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "disk", "bob") as (disk, bob):
            records = tmp_path / "one.ledger", tmp_path / "two.ledger"
            disk.write("x", "1")
            for disk.ledger in (*records, records[0]):
                await sync(disk)
            (disk.path / "x").unlink()
            await sync(disk, bob)
            assert disk.texts == bob.texts == {}

    run(story())


def test_who_begins_with_an_old_copy_gets_what_is_newer_and_no_conflict(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            for text in ("1", "2", "3"):
                ada.write("x", text)
                await sync(ada)
            bob.write("x", "1")
            bob.write("y", "y")
            await sync(bob, ada)
            assert ada.texts == bob.texts == {"x": "3", "y": "y"}
            bob.write("x", "2")  # back to what it was: that is an edit
            await sync(bob, ada)
            assert ada.texts == bob.texts == {"x": "2", "y": "y"}

    run(story())


def test_who_only_sends_sends_an_older_text_too(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            for text in ("1", "2", "3"):
                ada.write("x", text)
                await sync(ada)
            bob.write("x", "1")
            await sync(bob, options=Options(direction=Direction.PUSH))
            await sync(ada)
            assert sorted(ada.texts.values()) == ["1", "3"]

    run(story())


def test_an_old_copy_stays_beside_the_newest_version_where_the_server_does_not_keep_it(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            policies = ada.host.repository.policies
            policies.change(parse("/"), {"keep_versions": 0}).result(10)
            for text in ("1", "2"):
                ada.write("x", text)
                await sync(ada)
            bob.write("x", "1")  # nobody else has it any more
            await sync(bob, ada)
            assert ada.texts == bob.texts
            assert sorted(ada.texts.values()) == ["1", "2"]

    run(story())


def test_an_old_copy_stays_where_the_server_has_only_the_name_of_what_is_in_it(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            for text in ("1", "2"):
                ada.write("x", text)
                await sync(ada)
            collector = Collector(ada.host.repository, ada.host.wall)
            await asyncio.to_thread(partial(collector.run, deleted=True, at_once=True))
            bob.write("x", "1")
            await sync(bob, ada)
            assert sorted(ada.texts.values()) == sorted(bob.texts.values()) == ["1", "2"]

    run(story())


def test_who_goes_back_to_an_older_text_edits_it_whatever_computer_syncs_the_disk(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "disk", "bob") as (disk, bob):
            records = tmp_path / "one.ledger", tmp_path / "two.ledger"
            for text in ("1", "2"):
                disk.write("x", text)
                for disk.ledger in records:
                    await sync(disk)
            disk.write("x", "1")
            disk.ledger = records[0]
            await sync(disk, bob)
            assert disk.texts == bob.texts == {"x": "1"}

    run(story())


def test_what_others_deleted_goes_from_a_disk_whatever_computer_had_fetched_it(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "disk", "bob") as (disk, bob):
            records = tmp_path / "one.ledger", tmp_path / "two.ledger"
            bob.write("x", "1")
            await sync(bob)
            for disk.ledger in records:
                await sync(disk)
            bob.write("x", "2")
            await sync(bob, disk)
            (bob.path / "x").unlink()
            await sync(bob)
            disk.ledger = records[0]
            await sync(disk, bob)
            assert disk.texts == bob.texts == {}

    run(story())


def test_a_disk_that_one_computer_sees_as_a_share_is_known_to_both(
    tmp_path: Path, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def story() -> None:
        async with people(tmp_path, "disk", "bob") as (disk, bob):
            for number in range(6):
                bob.write("x", f"{number}")
                await sync(bob)
                disk.ledger = tmp_path / f"{number % 2}.ledger"
                with monkeypatch.context() as patch:
                    if number % 2:
                        patch.setattr("aeorsync.runtime.disk.mounts.kind", lambda _: "nfs4")
                        patch.setattr(renewal, "_ATTRIBUTE", "user.unseen.")
                    await sync(disk)
                assert {
                    name: disk.texts[name] for name in disk.texts if name[0] != "."
                } == bob.texts

    run(story())


def test_a_copy_of_a_conflict_that_was_settled_elsewhere_is_no_new_file(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "disk", "bob") as (disk, bob):
            records = tmp_path / "one.ledger", tmp_path / "two.ledger"
            disk.write("x", "0")
            for disk.ledger in records:
                await sync(disk)
            await sync(bob)
            disk.write("x", "1")
            bob.write("x", "2")
            await sync(bob, disk, bob)
            assert len(disk.texts) == len(bob.texts) == 2
            (copy,) = [name for name in bob.texts if "conflict" in name]
            (bob.path / copy).unlink()
            bob.write("x", "3")
            await sync(bob)
            disk.ledger = records[0]  # these do not know the copy that the others have written
            await sync(disk, bob)
            assert disk.texts == bob.texts == {"x": "3"}

    run(story())


# What goes out of sight leaves the records


def test_what_was_hidden_meanwhile_is_not_deleted_when_it_is_seen_again(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            bob.write("secret/x", "s")
            bob.write("open", "o")
            await sync(bob, ada)
            everything = KeyRule("/**", "crudlify"), KeyRule("/", "crudlify")
            denied = KeyRule("/secret/**", "--------"), KeyRule("/secret", "--------")
            ada.token, _ = ada.host.here.make_key(rules=(*denied, *everything))
            await sync(ada)
            assert ada.texts == {"x": "s", "open": "o"}
            shutil.rmtree(ada.path / "secret")
            ada.token = None
            await sync(ada, bob)
            assert ada.texts == bob.texts == {"x": "s", "open": "o"}

    run(story())


def test_what_others_did_while_it_was_hidden_counts_when_it_is_seen_again(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            for name in ("edited", "deleted", "removed", "mine", "same"):
                bob.write(f"secret/{name}", "1")
            await sync(bob, ada)
            everything = KeyRule("/**", "crudlify"), KeyRule("/", "crudlify")
            denied = KeyRule("/secret/**", "--------"), KeyRule("/secret", "--------")
            limited, _ = ada.host.here.make_key(rules=(*denied, *everything))
            for number in ("2", "3"):
                ada.token = limited
                await sync(ada)
                bob.write("secret/edited", number)
                (bob.path / "secret/deleted").unlink(missing_ok=True)
                ada.write("secret/mine", number)
                (ada.path / "secret/removed").unlink()
                await sync(bob, ada)
                ada.token = None
                await sync(ada, bob)
                wanted = {"edited": number, "mine": number, "removed": "1", "same": "1"}
                assert ada.texts == bob.texts == wanted

    run(story())


def test_a_folder_that_others_deleted_while_it_was_hidden_goes_when_it_is_seen_again(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            bob.write("secret/deep/x", "s")
            bob.write("open", "o")
            await sync(bob, ada)
            everything = KeyRule("/**", "crudlify"), KeyRule("/", "crudlify")
            denied = KeyRule("/secret/**", "--------"), KeyRule("/secret", "--------")
            ada.token, _ = ada.host.here.make_key(rules=(*denied, *everything))
            await sync(ada)
            shutil.rmtree(bob.path / "secret")
            await sync(bob, ada)
            ada.token = None
            await sync(ada, bob)
            for who in (ada, bob):
                assert [path.name for path in who.path.iterdir()] == ["open"]

    run(story())


def test_what_left_sight_twice_is_not_deleted_when_it_takes_part_again(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            bob.write("secret/x", "s")
            bob.write("secret/y", "s")
            await sync(bob, ada)
            everything = KeyRule("/**", "crudlify"), KeyRule("/", "crudlify")
            denied = KeyRule("/secret/**", "--------"), KeyRule("/secret", "--------")
            ada.token, _ = ada.host.here.make_key(rules=(*denied, *everything))
            await sync(ada)
            ada.token = None
            ignoring = Options(max_delete=ANY, exclude=("secret",))
            await sync(ada, options=ignoring)
            (ada.path / "secret/x").unlink()
            await sync(ada, bob)
            assert ada.texts == bob.texts == {"x": "s", "y": "s"}

    run(story())


def test_what_was_hidden_is_not_sent_under_another_name(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            bob.write("team/secret/x", "s")
            bob.write("team/open", "o")
            await sync(bob, ada)
            everything = KeyRule("/**", "crudlify"), KeyRule("/", "crudlify")
            denied = (
                KeyRule("/team/secret/**", "--------"),
                KeyRule("/team/secret", "--------"),
            )
            ada.token, _ = ada.host.here.make_key(rules=(*denied, *everything))
            (ada.path / "team").rename(ada.path / "crew")
            for _ in range(2):
                outcome = await ada.sync(Options(max_delete=ANY))
                assert outcome is not None
                assert [one.path for one in outcome.failures] == ["crew/secret/x"]
            await sync(bob)
            assert (bob.path / "crew/open").read_text() == "o"
            assert not (bob.path / "crew/secret/x").exists()
            assert (bob.path / "team/secret/x").read_text() == "s"

    run(story())


@pytest.mark.parametrize(
    "before", [Options(direction=Direction.PULL), Options(delete_remote=False)]
)
def test_deletions_that_were_not_to_travel_do_not_travel_later(
    tmp_path: Path, run: Run, before: Options
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            bob.write("x", "x")
            bob.write("y", "y")
            await sync(bob)
            await sync(ada, options=before)
            (ada.path / "x").unlink()
            await sync(ada, options=before)
            assert ada.texts == {"y": "y"}
            await sync(ada, bob)
            assert ada.texts == bob.texts == {"x": "x", "y": "y"}

    run(story())


@pytest.mark.parametrize(
    "before",
    [Options(direction=Direction.PULL), Options(delete_remote=False), Options(delete_local=False)],
)
def test_deletions_that_an_older_client_held_back_do_not_travel_after_the_upgrade(
    tmp_path: Path, run: Run, before: Options
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            bob.write("x", "x")
            bob.write("y", "y")
            await sync(bob)
            await sync(ada)
            ((ada if before.delete_local else bob).path / "x").unlink()
            await sync(*([] if before.delete_local else [bob]))
            await sync(ada, options=before)
            with Ledger(ada.ledger) as ledger:
                ledger.journal.deletions = None  # an older client does not note it
            await sync(ada, bob)
            assert ada.texts == bob.texts == {"x": "x", "y": "y"}

    run(story())


def test_files_that_were_kept_here_on_purpose_are_not_deleted_later(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            bob.write("x", "x")
            bob.write("y", "y")
            await sync(bob, ada)
            (bob.path / "x").unlink()
            await sync(bob)
            await sync(ada, options=Options(delete_local=False))
            assert ada.texts == {"x": "x", "y": "y"}
            await sync(ada, bob)
            assert ada.texts == bob.texts == {"x": "x", "y": "y"}

    run(story())


# A listing is what a disk says


@pytest.mark.parametrize("listed", [set(), {"a"}])
def test_a_listing_that_lacks_names_deletes_nothing(
    tmp_path: Path, run: Run, monkeypatch: pytest.MonkeyPatch, listed: set[str]
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            for name in ("a", "b", "d/c"):
                ada.write(name, name)
            await sync(ada, bob)
            before = bob.texts
            real = listing.entries
            with monkeypatch.context() as patch:
                patch.setattr(
                    listing, "entries", lambda it: (one for one in real(it) if one.name in listed)
                )
                outcome = await ada.sync(Options(max_delete=ANY))
                assert outcome is not None
                assert outcome.deleted_remote == 0
                assert {problem.why for problem in outcome.failures} == {Why.DISK}
            await sync(bob, ada)
            assert ada.texts == bob.texts == before

    run(story())


def test_a_conflict_copy_that_a_listing_lacks_was_not_deleted(
    tmp_path: Path, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            ada.write("a", "ada's")
            bob.write("a", "bob's")
            await sync(ada, bob, ada)
            before = ada.texts
            assert sorted(before.values()) == ["ada's", "bob's"]
            real = listing.entries
            with monkeypatch.context() as patch:
                patch.setattr(
                    listing, "entries", lambda it: (one for one in real(it) if one.name == "a")
                )
                outcome = await ada.sync()
                assert outcome is not None
                assert {problem.why for problem in outcome.failures} == {Why.DISK}
            await sync(bob, ada)
            assert ada.texts == before
            assert sorted(bob.texts.values()) == ["ada's", "bob's"]

    run(story())


@pytest.mark.parametrize(
    "before",
    [
        Options(exclude=("notes/",)),
        Options(delete_remote=False),
        Options(direction=Direction.PULL),
    ],
)
def test_a_conflict_copy_that_went_while_it_took_no_part_gives_nothing_up(
    tmp_path: Path, run: Run, before: Options
) -> None:
    async def story() -> None:
        async with people(tmp_path, "ada", "bob") as (ada, bob):
            ada.write("notes/x", "old")
            await sync(ada, bob)
            ada.write("notes/x", "by ada")
            bob.write("notes/x", "by bob")
            await sync(ada, bob, ada)
            both = {"by ada", "by bob"}
            assert set(ada.texts.values()) == both
            await sync(ada, options=before)
            (copy,) = (ada.path / "notes").glob("*conflict*")
            copy.unlink()
            await sync(ada, options=before)
            await sync(ada, bob, ada)
            assert set(ada.texts.values()) == set(bob.texts.values()) == both

    run(story())
