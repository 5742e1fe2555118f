"""A home syncs a person's own folder and the shares, and never harms a share's owner."""

import os
import shutil
import sqlite3
import zlib
from contextlib import closing
from copy import copy
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.guard.holds import MassDeletionError, release_deletions
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Noted, ProblemReason, Side
from aeorsync.device.folder.model.options import Options
from aeorsync.errors import ConflictError, UnavailableError
from tests.folder.scenarios import (
    NO_DELETE_LIMIT,
    Person,
    idle,
    move_on_server,
    sign_in_laptop,
    sync,
    sync_with_failure,
    wait_for_content,
    watching_all,
)
from tests.support.folders.synced_folders import delete_ledger, delete_leftovers
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess
from tests.support.timing.loops import until

HOME = Options(home=True)
SHARED = "Shared with me"
TRIP = ["Trip/a", "Trip/b", "Trip/d/c"]
MINUTE_MS = 60_000
DAY_MS = 86_400_000


def sign_in(node: NodeProcess, base: Path, options: Options) -> Person:
    name = f"{base.name}{zlib.crc32(bytes(base))}"
    who = Person(base, node, f"/{name}", options)
    who.token = sign_in_laptop(node, name)
    return who


def share(owner: Person, path: str, guest: Person, role: str | None = "edit") -> str:
    """Share a path, or without a role end that. Return the path in the guest's home."""
    terms = {"path": f"{owner.remote}/{path}", "person": guest.remote[1:]}
    with owner.node.client() as client:
        if role is None:
            client.delete("/auth/shares", params=terms).raise_for_status()
        else:
            client.post("/auth/shares", json={**terms, "role": role}).raise_for_status()
    return SHARED + terms["path"]


def synced_files(who: Person) -> list[str]:
    assert who.sync().problems == ()
    return sorted(who.texts)


def notes(who: Person) -> list[str]:
    return [event.path for event in who.events if isinstance(event, Noted)]


def assert_settled(who: Person) -> None:
    outcome = who.sync()
    assert (outcome.changes, outcome.problems, notes(who)) == (0, (), [])


@pytest.fixture
def ada(node: NodeProcess, tmp_path: Path) -> Person:
    who = sign_in(node, tmp_path / "Ada", NO_DELETE_LIMIT)
    who.create_files(*TRIP)
    who.sync()
    return who


@pytest.fixture
def bo(node: NodeProcess, tmp_path: Path) -> Person:
    who = sign_in(node, tmp_path / "Bo", HOME)
    who.create_files("own/x")
    return who


@pytest.fixture
def trip(ada: Person, bo: Person) -> str:
    path = share(ada, "Trip", bo)
    assert synced_files(bo) == [f"{path}/a", f"{path}/b", f"{path}/d/c", "own/x"]
    return path


@pytest.mark.parametrize("depth", [1, 2, 3])
@pytest.mark.parametrize("target", [None, "shared with ME"])
def test_a_share_that_is_removed_or_dragged_away_returns(
    ada: Person, bo: Person, trip: str, depth: int, target: str | None
) -> None:
    top = "/".join(trip.split("/")[:depth])
    before = bo.texts
    bo.move(top, target) if target else bo.delete(top)
    assert len(synced_files(bo)) == (7 if target else 4)
    assert before.items() <= bo.texts.items()
    assert notes(bo) == [trip]
    assert_settled(bo)
    assert_settled(ada)


@pytest.mark.parametrize("removed", ["", "/d"])
def test_an_editable_share_inside_a_view_only_one_returns_if_it_is_removed(
    ada: Person, bo: Person, removed: str
) -> None:
    trip = share(ada, "Trip", bo, "view")
    share(ada, "Trip/d", bo)
    before = synced_files(bo)
    bo.delete(trip + removed)
    assert synced_files(bo) == before
    assert_settled(bo)
    assert_settled(ada)


def test_a_member_who_syncs_everything_cannot_remove_a_share(ada: Person, bo: Person) -> None:
    share(ada, "Trip", bo)
    bo.delete("own")
    bo.remote, bo.options = "/", Options()
    before = synced_files(bo)
    for path in (f"{ada.remote[1:]}/Trip", ada.remote[1:]):
        assert_settled(bo)
        bo.delete(path)
        assert synced_files(bo) == before
    assert_settled(ada)


def age_deletions(who: Person, age_ms: int) -> None:
    with Ledger(who.ledger) as ledger:
        records = ledger.journal.share_deletions
        records.update({path: ms - age_ms for path, ms in records.all().items()})


@pytest.mark.parametrize(("minutes", "kept"), [(4, TRIP), (11, TRIP), (30, ["Trip/a", "Trip/b"])])
def test_a_slow_removal_is_held_and_then_undone(
    ada: Person, bo: Person, trip: str, minutes: int, kept: list[str]
) -> None:
    for name, pause in (("d", minutes), ("a", 4)):
        bo.delete(f"{trip}/{name}")
        assert bo.sync().problems == ()
        age_deletions(bo, pause * MINUTE_MS)
    bo.delete(f"{trip}/b")
    with pytest.raises(MassDeletionError, match="most of a shared folder"):
        bo.sync()
    assert synced_files(ada) == ["Trip/b"]
    bo.delete(trip)
    sync_with_failure(bo, SyncCalls, "restore_deleted", UnavailableError("offline"))
    assert len(synced_files(bo)) == len(kept) + 1
    assert synced_files(ada) == kept
    assert_settled(bo)


def test_deleting_most_of_a_share_over_weeks_needs_a_release(
    ada: Person, bo: Person, trip: str
) -> None:
    paths = [f"{trip}/{number}" for number in range(16)]
    bo.create_files(*paths, *map(str, range(40)))
    bo.sync()
    bo.delete(*paths[:8])
    bo.sync()
    age_deletions(bo, 20 * DAY_MS)
    bo.delete(*paths[8:])
    with pytest.raises(MassDeletionError):
        bo.sync()
    with Ledger(bo.ledger) as ledger:
        release_deletions(ledger, Side.REMOTE)
    bo.sync()
    bo.delete(trip)
    bo.sync()
    assert synced_files(ada) == TRIP


def test_removing_a_share_restores_only_what_the_removal_deleted_and_names_it(
    ada: Person, bo: Person, trip: str
) -> None:
    bo.create_files(f"{trip}/mistake", f"{trip}/payslip")
    bo.sync()
    bo.delete(f"{trip}/mistake")
    bo.sync()
    age_deletions(bo, 60 * MINUTE_MS)
    bo.move(f"{trip}/payslip", "own/payslip")
    bo.delete(f"{trip}/a")
    bo.sync()
    bo.delete(trip)
    bo.sync()
    assert notes(bo) == [f"{trip}/a", trip, trip]
    assert synced_files(ada) == TRIP


def test_a_removal_is_undone_although_the_next_sync_comes_much_later(
    ada: Person, bo: Person, trip: str
) -> None:
    bo.delete(f"{trip}/a")
    bo.sync()
    bo.delete(trip)
    age_deletions(bo, DAY_MS)
    parent = (bo.path / trip).parent
    removed_s = parent.stat().st_mtime - DAY_MS / 1000
    os.utime(parent, (removed_s, removed_s))
    bo.sync()
    assert synced_files(ada) == TRIP


def test_the_last_files_may_be_moved_out_of_a_share(ada: Person, bo: Person, trip: str) -> None:
    for name in ("a", "b", "d/c"):
        bo.move(f"{trip}/{name}", f"own/{name[-1]}")
    assert synced_files(bo) == ["own/a", "own/b", "own/c", "own/x"]
    assert synced_files(ada) == []


def test_a_share_is_not_emptied_unasked_after_it_was_copied(
    ada: Person, bo: Person, trip: str
) -> None:
    for name in ("a", "b", "d/c"):
        bo.write(f"own/{name}", f"Trip/{name}")
    bo.sync()
    bo.delete(f"{trip}/a", f"{trip}/b", f"{trip}/d")
    with pytest.raises(MassDeletionError, match="most of a shared folder"):
        bo.sync()
    assert synced_files(ada) == TRIP


@pytest.fixture
def photos(ada: Person, bo: Person) -> list[str]:
    """Share 24 photos with Bo, and return their paths in Ada's folder."""
    paths = [f"Photos/{year}/{number}" for year in (1, 2) for number in range(12)]
    ada.create_files(*paths)
    ada.sync()
    share(ada, "Photos", bo)
    return paths


@pytest.mark.usefixtures("photos")
@pytest.mark.parametrize("is_slow", [False, True])
@pytest.mark.parametrize("side", Side)
def test_shared_files_do_not_hide_the_loss_of_the_own_ones(
    bo: Person, side: Side, *, is_slow: bool
) -> None:
    own = [f"School/{number}" for number in range(14)]
    bo.create_files(*own)
    bo.sync()
    for position, path in enumerate(own):
        if is_slow and position == 7:
            bo.sync()
        if side is Side.REMOTE:
            bo.delete(path)
        else:
            bo.root_request("DELETE", f"/files{bo.remote}/{path}")
    with pytest.raises(MassDeletionError, match="50% for the files of one owner"):
        bo.sync()


def test_small_deletions_of_several_owners_add_up(bo: Person, trip: str) -> None:
    own = [f"School/{number}" for number in range(9)]
    bo.create_files(*own)
    bo.sync()
    bo.delete(f"{trip}/a", f"{trip}/b")
    bo.sync()
    bo.delete(*own)
    with pytest.raises(MassDeletionError, match="limit of 50%, so"):
        bo.sync()


@pytest.mark.parametrize("is_by_directory", [False, True])
def test_a_recipient_follows_what_the_owner_moves_out_of_a_share(
    ada: Person, bo: Person, photos: list[str], *, is_by_directory: bool
) -> None:
    bo.sync()
    (ada.path / "Archive").mkdir()
    for number, path in enumerate(["Photos/1", "Photos/2"] if is_by_directory else photos):
        ada.move(path, f"Archive/{number}")
    ada.sync()
    assert synced_files(bo) == ["own/x"]
    assert len(synced_files(ada)) == len(photos) + len(TRIP)


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_a_recipient_who_missed_the_rename_of_a_share_is_asked_only_about_changed_files(
    ada: Person, bo: Person, photos: list[str], *, is_encrypted: bool
) -> None:
    bo.sync()
    ada.move("Photos", "Album")
    ada.sync()
    for number, path in enumerate(photos):
        renamed = path.replace("Photos", "Album")
        if is_encrypted:
            ada.write(renamed, f"encrypted {path}")
            ada.sync()
        move_on_server(ada, renamed, f"Trip/{number}")
    if is_encrypted:
        with pytest.raises(MassDeletionError):
            bo.sync()
        assert len(bo.texts) == len(photos) + 1
    else:
        assert synced_files(bo) == ["own/x"]


def assert_user_is_asked(who: Person, options: Options, *, has_ledger: bool) -> None:
    """Assert that a sync holds deletions, or withholds the files if it has no record of them."""
    if has_ledger:
        with pytest.raises(MassDeletionError):
            who.sync(options)
    else:
        assert {one.why for one in who.sync(options).problems} == {ProblemReason.WITHHELD}


@pytest.mark.parametrize("has_ledger", [True, False])
def test_an_owner_keeps_files_that_a_member_moves_out_of_her_sight(
    ada: Person, bo: Person, photos: list[str], *, has_ledger: bool
) -> None:
    if not has_ledger:
        delete_ledger(ada)
    bo.sync()
    for number, path in enumerate(photos):
        bo.move(f"{SHARED}{ada.remote}/{path}", f"own/{number}")
    assert bo.sync().moved == len(photos)
    assert_user_is_asked(ada, Options(), has_ledger=has_ledger)
    assert sorted(ada.texts) == sorted(photos + TRIP)


def test_a_recipient_without_a_ledger_does_not_return_what_the_owner_moved_out_of_a_share(
    ada: Person, bo: Person, photos: list[str]
) -> None:
    bo.sync()
    for number, path in enumerate(photos):
        move_on_server(ada, path, f"Trip/{number}")
    delete_ledger(bo)
    result = bo.sync(Options(home=True, is_new_home=True))
    assert result.uploaded == 0
    assert_mentions(result.problems[0].message, "everyone in the share", "--delete-withheld")
    delete_leftovers(bo)
    assert synced_files(bo) == ["own/x"]


@pytest.mark.parametrize("has_ledger", [True, False])
def test_a_recipient_keeps_files_that_were_encrypted_and_then_moved(
    ada: Person, bo: Person, photos: list[str], *, has_ledger: bool
) -> None:
    bo.sync()
    if not has_ledger:
        delete_ledger(bo)
    for path in photos:
        ada.write(path, f"encrypted {path}")
    ada.sync()
    for number, path in enumerate(photos):
        move_on_server(ada, path, f"{number}.locked")
    assert_user_is_asked(bo, bo.options, has_ledger=has_ledger)
    assert len(bo.texts) == len(photos) + 1


def test_a_directory_that_only_led_to_a_share_goes_when_the_share_moves(
    ada: Person, bo: Person
) -> None:
    old = share(ada, "Trip/d", bo)
    bo.sync()
    move_on_server(ada, "Trip/d", "d")
    assert synced_files(bo) == [f"{SHARED}{ada.remote}/d/c", "own/x"]
    assert not (bo.path / old).parent.exists()
    assert notes(bo) == []
    assert_settled(bo)


@pytest.mark.parametrize("has_ledger", [True, False])
@pytest.mark.parametrize("fate", ["deleted", "encrypted", "moved, but the limit is strict"])
def test_a_recipient_keeps_files_that_may_be_lost_after_they_left_a_share(
    ada: Person, bo: Person, photos: list[str], fate: str, *, has_ledger: bool
) -> None:
    bo.sync()
    if not has_ledger:
        delete_ledger(bo)
    (ada.path / "Archive").mkdir()
    for number, path in enumerate(photos):
        ada.move(path, f"Archive/{number}")
        if fate == "encrypted":
            ada.write(f"Archive/{number}", f"ciphertext {number}")
    ada.sync()
    if fate == "deleted":
        ada.delete("Archive")
        ada.sync()
    limit = DeleteLimit.parse("40%" if "strict" in fate else "50%")
    assert_user_is_asked(bo, Options(home=True, max_delete=limit), has_ledger=has_ledger)
    assert len(bo.texts) == len(photos) + 1


async def test_a_watched_home_follows_roles_and_renames_and_undoes_a_slow_removal(
    ada: Person, bo: Person, trip: str
) -> None:
    share(ada, "Trip", bo, "view")
    async with watching_all(ada, bo):
        bo.write(f"{trip}/a", "edited")
        await until(lambda: bo.status().problems)
        share(ada, "Trip", bo)
        await wait_for_content(ada, "Trip/a", "edited")
        await idle(ada, bo)
        move_on_server(ada, "Trip", "Trip2")
        await wait_for_content(bo, f"{trip}2/a", "edited")
        for name in ("a", "d", "b", ""):
            await idle(bo)
            bo.delete(f"{trip}2/{name}")
        await wait_for_content(bo, f"{trip}2/a", "edited")
        await idle(ada, bo)
        assert bo.status().problems == ()
    assert ada.all_contents == ["Trip/b", "Trip/d/c", "edited"]


def test_directories_move_into_between_and_out_of_shares(
    ada: Person, bo: Person, trip: str
) -> None:
    ada.create_files("Work/w")
    ada.sync()
    work = share(ada, "Work", bo)
    bo.sync()
    for source, target, added in (
        ("own", f"{trip}/own", ["Trip/own/x"]),
        (f"{trip}/own", f"{work}/own", ["Work/own/x"]),
        (f"{work}/own", "back", []),
    ):
        bo.move(source, target)
        assert bo.sync().moved == 1
        assert synced_files(ada) == sorted([*TRIP, "Work/w", *added])
    assert_settled(bo)


@pytest.mark.parametrize("place", ["", "{ada}", "{bo}/inner"])
def test_what_is_moved_beside_the_shares_is_reported_and_stays_on_the_server(
    ada: Person, bo: Person, trip: str, place: str
) -> None:
    parent = SHARED + place.format(ada=ada.remote, bo=bo.remote)
    (bo.path / parent).mkdir(parents=True, exist_ok=True)
    bo.move("own", f"{parent}/own")
    for _ in range(2):
        outcome = bo.sync()
        assert (outcome.changes, [problem.path for problem in outcome.problems]) == (
            0,
            [f"{parent}/own/x"],
        )
    assert bo.node.read(f"{bo.remote}/own/x") == b"own/x"
    bo.move(f"{parent}/own", f"{trip}/own")
    assert f"{trip}/own/x" in synced_files(bo)


def test_a_single_shared_file_can_be_edited_but_not_removed(ada: Person, bo: Person) -> None:
    path = share(ada, "Trip/a", bo)
    bo.sync()
    bo.write(path, "edited")
    bo.sync()
    bo.move(path, "mine")
    assert synced_files(bo) == [path, "mine", "own/x"]
    assert synced_files(ada) == TRIP
    assert ada.read("Trip/a") == "edited"


@pytest.mark.parametrize("is_edited", [False, True])
@pytest.mark.parametrize(
    ("source", "target", "new_path"),
    [
        ("Trip/a", "Trip/new", "Trip/new"),
        ("Trip", "Tour", "Tour/a"),
        ("Trip/a", "Other/a", "Other/a"),
    ],
)
def test_a_single_shared_file_that_its_owner_moves_leaves_no_copy_behind(
    ada: Person, bo: Person, source: str, target: str, new_path: str, *, is_edited: bool
) -> None:
    ada.create_files("Other/o")
    ada.sync()
    other = share(ada, "Other", bo)
    share(ada, "Trip/a", bo)
    bo.sync()
    move_on_server(ada, source, target)
    ada.sync()
    if is_edited:
        ada.write(new_path, "edited by the owner")
        ada.sync()
    path = f"{SHARED}{ada.remote}/{new_path}"
    assert synced_files(bo) == sorted([path, f"{other}/o", "own/x"])
    assert bo.read(path) == ("edited by the owner" if is_edited else "Trip/a")
    assert_settled(bo)
    assert_settled(ada)


def test_an_ended_share_stays_with_one_note_and_resumes(
    ada: Person, bo: Person, trip: str
) -> None:
    before = bo.texts
    share(ada, "Trip", bo, None)
    assert bo.sync().problems == ()
    assert len(notes(bo)) == 1
    assert_settled(bo)
    assert bo.texts == before
    bo.write(f"{trip}/a", "unsent")
    bo.delete(f"{trip}/b")
    assert [problem.path for problem in bo.sync().failures] == [f"{trip}/a"]
    share(ada, "Trip", bo)
    assert synced_files(bo) == sorted(before)
    assert synced_files(ada) == TRIP
    assert ada.read("Trip/a") == "unsent"


@pytest.mark.parametrize(("kept", "path"), [("", "mine/a"), ("/a", "mine")])
def test_the_kept_files_of_an_ended_share_are_uploaded_once_they_are_moved_among_the_own(
    ada: Person, bo: Person, trip: str, kept: str, path: str
) -> None:
    share(ada, "Trip", bo, None)
    bo.sync()
    bo.move(trip + kept, "mine")
    assert bo.sync().problems == ()
    assert bo.node.read(f"{bo.remote}/{path}") == b"Trip/a"
    bo.write(path, "continued")
    assert bo.sync().problems == ()
    assert bo.node.read(f"{bo.remote}/{path}") == b"continued"
    assert synced_files(ada) == TRIP


def test_a_kept_file_that_is_moved_into_another_share_is_uploaded_only_as_the_advised_copy(
    ada: Person, bo: Person, trip: str
) -> None:
    ada.create_files("Other/o")
    ada.sync()
    other = share(ada, "Other", bo)
    share(ada, "Trip", bo, None)
    bo.sync()
    bo.move(f"{trip}/a", f"{other}/a")
    (problem,) = bo.sync().problems
    assert "copy it" in problem.message
    shutil.copy2(bo.path / other / "a", bo.path / other / "copy")
    bo.sync()
    assert synced_files(ada) == ["Other/copy", "Other/o", *TRIP]


@pytest.mark.parametrize("is_archived", [False, True])
def test_work_in_an_ended_share_is_withheld_from_the_readers_of_another_folder_of_its_name(
    ada: Person, bo: Person, trip: str, tmp_path: Path, *, is_archived: bool
) -> None:
    share(ada, "Trip", bo, None)
    bo.sync()
    unsent = {f"{trip}/a": "edited", f"{trip}/d/new": "added"}
    for path, text in unsent.items():
        bo.write(path, text)
    bo.sync()
    ada.move("Trip", "Old") if is_archived else ada.delete("Trip")
    ada.sync()
    ada.create_files("Trip/next")
    ada.sync()
    share(ada, "Trip", sign_in(ada.node, tmp_path / "Cy", HOME))
    share(ada, "Trip", bo)
    for _ in range(2):
        assert {problem.path for problem in bo.sync().failures} == unsent.keys()
    assert {**unsent, f"{trip}/next": "Trip/next"}.items() <= bo.texts.items()
    assert [path for path in synced_files(ada) if path.startswith("Trip/")] == ["Trip/next"]


@pytest.mark.parametrize("syncs_root", [True, False])
def test_outside_a_home_work_in_an_ended_share_is_withheld_from_another_folder_of_its_name(
    ada: Person, bo: Person, tmp_path: Path, *, syncs_root: bool
) -> None:
    share(ada, "Trip", bo)
    guest = copy(bo)  # `share` takes the name from the synced path
    bo.delete("own")
    bo.remote, bo.options = "/" if syncs_root else ada.remote, Options()
    bo.sync()
    share(ada, "Trip", guest, None)
    bo.sync()
    ada.create_files("Other/o")
    ada.sync()
    share(ada, "Other", guest)  # causes another listing without the ended share
    trip = f"{ada.remote[1:]}/Trip" if syncs_root else "Trip"
    unsent = {f"{trip}/a": "edited", f"{trip}/d/new": "added"}
    for path, text in unsent.items():
        bo.write(path, text)
    bo.sync()
    ada.move("Trip", "Old")
    ada.sync()
    ada.create_files("Trip/next")
    ada.sync()
    share(ada, "Trip", sign_in(ada.node, tmp_path / "Cy", HOME))
    share(ada, "Trip", guest)
    bo.sync()
    assert [path for path in synced_files(ada) if path.startswith("Trip/")] == ["Trip/next"]
    assert {problem.path for problem in bo.sync().failures} == unsent.keys()
    assert {**unsent, f"{trip}/next": "Trip/next"}.items() <= bo.texts.items()


@pytest.mark.parametrize(
    ("source", "target", "new_path"),
    [("Trip/a", "Trip/new", "Trip/new"), ("Trip", "Tour", "Tour/a")],
)
def test_outside_a_home_a_single_shared_file_that_its_owner_moves_leaves_no_copy_behind(
    ada: Person, bo: Person, source: str, target: str, new_path: str
) -> None:
    share(ada, "Trip/a", bo)
    bo.delete("own")
    bo.remote, bo.options = "/", Options()
    bo.sync()
    move_on_server(ada, source, target)
    bo.sync()
    assert bo.texts == {f"{ada.remote[1:]}/{new_path}": "Trip/a"}


def test_outside_a_home_an_ended_share_is_one_problem(
    ada: Person, bo: Person, tmp_path: Path
) -> None:
    ada.create_files(*(f"Trip/{number}" for number in range(12)))
    ada.sync()
    share(ada, "Trip", bo)
    desktop = Person(tmp_path / "desktop", bo.node, "/", Options())
    desktop.token = bo.token
    desktop.sync()
    share(ada, "Trip", bo, None)
    for _ in range(2):
        outcome = desktop.sync()
        assert (outcome.changes, len(outcome.failures)) == (0, 1)


def test_renaming_the_own_folder_leaves_the_shares_alone(
    ada: Person, bo: Person, trip: str
) -> None:
    bo.root_request("PATCH", f"/files{bo.remote}", json={"to": f"{bo.remote}b"})
    bo.write(f"{trip}/a", "edited")
    outcome = bo.sync()
    assert (outcome.changes, outcome.conflicts, outcome.problems) == (1, 0, ())
    assert_settled(bo)
    assert synced_files(ada) == TRIP
    with closing(sqlite3.connect(bo.ledger)) as ledger:
        assert ledger.execute("PRAGMA user_version").fetchone() == (6,)


def test_a_large_share_waits_until_its_directory_is_created(ada: Person, bo: Person) -> None:
    ada.write("Trip/.aeorsyncignore", "x\n")
    ada.sync()
    trip = share(ada, "Trip", bo)
    with patch.object(SafeRoot, "has_free_space", lambda _, size: size < 30):
        assert [problem.path for problem in bo.sync().problems] == [trip]
        (bo.path / trip).mkdir(parents=True)
        assert len(synced_files(bo)) == 5


def test_an_owners_ignore_file_and_symlinks_do_not_reach_the_own_files(
    ada: Person, bo: Person, trip: str
) -> None:
    ada.write("Trip/.aeorsyncignore", "y\n")
    (ada.path / "Trip/link").symlink_to("../../../own")
    bo.create_files("own/y", f"{trip}/y")
    sync(ada, bo, bo)
    assert bo.node.read(f"{bo.remote}/own/y") == b"own/y"
    assert_settled(ada)


def test_a_folder_becomes_a_home_in_place_and_never_a_plain_folder_again(
    ada: Person, bo: Person
) -> None:
    trip = share(ada, "Trip", bo)
    bo.create_files(f"{trip}/secret")
    bo.sync(Options())
    with pytest.raises(ConflictError, match="cannot become a home"):
        bo.sync()
    bo.move(SHARED, "mine")
    bo.sync(Options())
    assert bo.sync().uploaded == 0
    assert bo.read(f"{trip}/a") == "Trip/a"
    with pytest.raises(ConflictError, match="is a home"):
        bo.sync(Options())
    assert_settled(ada)


def test_an_own_folder_with_the_reserved_name_is_synced(bo: Person) -> None:
    stored = f"{bo.remote}/{SHARED}/f"
    bo.root_request("PUT", f"/files{stored}", content=b"f")
    assert synced_files(bo) == [SHARED + stored, "own/x"]
    assert_settled(bo)
    bo.write(SHARED + stored, "edited")
    bo.sync()
    assert bo.node.read(stored) == b"edited"


@pytest.mark.parametrize(("source", "stored"), [("own", "Trip/new/x"), ("own/x", "Trip/new")])
async def test_what_is_moved_into_a_view_only_share_stays_on_the_server(
    ada: Person, bo: Person, source: str, stored: str
) -> None:
    trip = share(ada, "Trip", bo, "view")
    with bo.node.client() as client:
        async with watching_all(ada, bo):
            await idle(bo)
            bo.move(source, f"{trip}/new")
            await until(lambda: bo.status().problems)
            await idle(bo)
            assert client.get(f"/files{bo.remote}/own/x").status_code == 200
            share(ada, "Trip", bo)
            await wait_for_content(ada, stored, "own/x")
        assert client.get(f"/files{bo.remote}/own/x").status_code == 404


def test_an_empty_folder_whose_share_has_ended_is_not_in_sync(
    ada: Person, bo: Person, tmp_path: Path
) -> None:
    (ada.path / "Empty").mkdir()
    ada.sync()
    share(ada, "Empty", bo)
    desktop = Person(tmp_path / "desktop", bo.node, f"{ada.remote}/Empty", Options())
    desktop.token = bo.token
    assert_settled(desktop)
    share(ada, "Empty", bo, None)
    for _ in range(2):
        [problem] = desktop.sync().failures
        assert_mentions(problem.message, f"{ada.remote}/Empty", "no longer shared")
    share(ada, "Empty", bo)
    assert_settled(desktop)
    ada.move("Empty", "Renamed")
    ada.sync()
    assert desktop.sync().problems == ()


def test_an_empty_folder_that_was_deleted_on_the_server_is_no_problem(
    node: NodeProcess, tmp_path: Path
) -> None:
    who = Person(tmp_path / "who", node, f"/{tmp_path.name}", Options())
    node.post("/files/mkdir", path=who.remote)
    assert_settled(who)
    who.root_request("DELETE", f"/files{who.remote}")
    for _ in range(2):
        assert_settled(who)


def test_a_home_without_a_persons_login_reports_the_deletions_that_it_does_not_send(
    ada: Person, tmp_path: Path
) -> None:
    who = Person(tmp_path / "script", ada.node, f"/{tmp_path.name}", HOME)
    rules = [{f"{top}/**": "crudlify"} for top in (who.remote, ada.remote)]
    who.token = ada.node.post("/auth/keys", label="script", rules=rules)["key"]
    path = f"{SHARED}{ada.remote}/Trip/a"
    assert path in synced_files(who)
    who.delete(path)
    for _ in range(2):
        [problem] = who.sync().failures
        assert problem.path == path
        assert_mentions(problem.message, "stays on the server")
    assert synced_files(ada) == TRIP
