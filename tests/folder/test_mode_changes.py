"""Only a change of read permissions is synced, in both directions. A umask is not synced."""

import os
import shutil
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.folder.scenarios import (
    PULL,
    Person,
    PersonFactory,
    create_and_sync,
    create_conflict,
    sync,
)
from tests.support.nodes.processes import NodeProcess
from tests.support.private.folders import PrivateFolderSetup


@pytest.fixture(autouse=True)
def _umask() -> Iterator[None]:
    before = os.umask(0o022)
    yield
    os.umask(before)


def sync_with_strict_umask(who: Person) -> None:
    """Run one pass with umask 077."""
    os.umask(0o077)
    who.sync()
    os.umask(0o022)


def mode(who: Person, path: str = "f") -> int:
    return (who.path / path).stat().st_mode & 0o777


def chmod(who: Person, bits: int, path: str = "f") -> None:
    (who.path / path).chmod(bits)


def share_private(a: Person, b: Person) -> None:
    a.create_files("f")
    chmod(a, 0o600)
    sync(a, b)


@pytest.mark.parametrize("strict_upload", [True, False])
def test_an_edit_under_umask_077_leaves_the_mode_of_other_copies(
    a: Person, b: Person, c: Person, *, strict_upload: bool
) -> None:
    b.create_files("f")
    b.sync()
    sync_with_strict_umask(a)
    for text in ("edited", "edited again"):
        a.write("f", text)
        sync_with_strict_umask(a) if strict_upload else a.sync()
        sync(b, c)
        assert (b.read("f"), mode(a), mode(b), mode(c)) == (text, 0o600, 0o644, 0o644)


def test_a_rename_under_umask_077_leaves_the_mode_of_other_copies(a: Person, b: Person) -> None:
    b.create_files("site/pages/f", "site/key", "ssh/id")
    chmod(b, 0o600, "site/key")
    chmod(b, 0o700, "ssh")
    b.sync()
    sync_with_strict_umask(a)
    a.move("site", "www")
    a.move("ssh", "keys")
    sync_with_strict_umask(a)
    b.sync()
    expected = {"www": 0o755, "www/pages": 0o755, "www/pages/f": 0o644, "www/key": 0o600}
    expected |= {"keys": 0o700, "keys/id": 0o644}
    assert {path: mode(b, path) for path in expected} == expected


def test_editing_a_conflict_copy_under_umask_077_leaves_its_mode(a: Person, b: Person) -> None:
    create_conflict(a, b, path="f")
    for path in sorted(a.path.iterdir()):
        path.unlink()
    a.ledger.unlink()
    sync_with_strict_umask(a)
    a.write(a.copies[0], "edited copy")
    sync_with_strict_umask(a)
    b.sync()
    assert (b.read(b.copies[0]), mode(b, b.copies[0]), mode(b)) == ("edited copy", 0o644, 0o644)


@pytest.mark.parametrize("is_edited", [True, False])
@pytest.mark.parametrize("size", [1, 3_000_000])
def test_chmod_syncs_in_both_directions(
    person: PersonFactory, big: bytes, size: int, *, is_edited: bool
) -> None:
    a, b = person("a"), person("b")
    a.write("f", big[:size])
    sync(a, b)
    for step, (who, bits) in enumerate(
        [(a, 0o600), (b, 0o640), (a, 0o644), (b, 0o700), (a, 0o755)]
    ):
        chmod(who, bits)
        if is_edited:
            who.write("f", big[:size] + b"%d" % step)
        sync(who, a, b)
        assert (mode(a), mode(b)) == (bits, bits)
        assert a.sync().changes == b.sync().changes == 0


def test_a_widened_mode_reaches_offline_clients_as_far_as_their_umask_allows(
    person: PersonFactory,
) -> None:
    a, away, strict, new = map(person, ("a", "away", "strict", "new"))
    share_private(a, away)
    sync_with_strict_umask(strict)
    chmod(a, 0o644)
    a.sync()
    reply = a.root_request("PUT", f"/files{a.remote}/f", content=b"edited through the API")
    sync(away, new)
    sync_with_strict_umask(strict)
    assert (mode(away), mode(new), mode(strict)) == (0o644, 0o644, 0o600)
    assert reply.json()["content_type"] == "text/plain"
    strict.write("f", "edited")
    sync_with_strict_umask(strict)
    away.sync()
    assert (away.read("f"), mode(away)) == ("edited", 0o644)


def test_a_save_by_delete_and_create_does_not_widen_a_restricted_mode(
    a: Person, b: Person, c: Person
) -> None:
    share_private(a, b)
    a.root_request("DELETE", f"/files{a.remote}/f")
    a.root_request("PUT", f"/files{a.remote}/f", content=b"saved")
    b.sync()
    assert (b.read("f"), mode(b)) == ("saved", 0o600)
    b.write("f", "edited")
    sync(b, c)
    assert mode(c) == 0o600


def test_an_edit_that_has_not_seen_a_chmod_does_not_undo_it(
    a: Person, b: Person, c: Person
) -> None:
    create_and_sync(a, b, "f")
    chmod(a, 0o600)
    b.write("f", "edited")
    sync(a, b, a, c)
    assert (a.texts, mode(a), mode(c)) == ({"f": "edited"}, 0o600, 0o600)


def test_a_chmod_survives_the_download_of_an_edit(a: Person, b: Person) -> None:
    create_and_sync(a, b, "f")
    chmod(a, 0o600)
    b.write("f", "edited")
    sync(b, a, a, b)
    assert (a.texts, mode(a), mode(b)) == ({"f": "edited"}, 0o600, 0o600)


def test_a_chmod_does_not_bring_back_a_deleted_file(a: Person, b: Person) -> None:
    create_and_sync(a, b, "f")
    chmod(a, 0o600)
    b.delete("f")
    sync(b, a, b)
    assert a.names == b.names == []


@pytest.mark.parametrize("new_mode", [0o600, 0o755])
def test_a_chmod_does_not_undo_an_unsent_deletion(a: Person, b: Person, new_mode: int) -> None:
    create_and_sync(a, b, "f")
    b.delete("f")
    chmod(a, new_mode)
    sync(a, b, a)
    assert a.names == b.names == []


def test_an_unsent_rename_does_not_undo_a_chmod(a: Person, b: Person) -> None:
    create_and_sync(a, b, "f")
    b.move("f", "g")
    chmod(a, 0o600)
    sync(a, b, a)
    assert a.names == b.names == ["g"]
    assert [(who.path / "g").stat().st_mode & 0o777 for who in (a, b)] == [0o600, 0o600]


def test_a_chmod_in_a_pull_only_folder_stays_local(a: Person, person: PersonFactory) -> None:
    mirror = person("mirror", PULL)
    create_and_sync(a, mirror, "f")
    chmod(mirror, 0o600)
    assert mirror.sync().problems == ()
    a.write("f", "edited")
    sync(a, mirror)
    assert (mirror.read("f"), mode(mirror), mode(a)) == ("edited", 0o600, 0o644)


def forget_permissions(ledger: Path) -> None:
    """Make a ledger look as if an older client had written it."""
    with closing(sqlite3.connect(ledger)) as db:
        for (name,) in db.execute(
            "SELECT name FROM sqlite_master WHERE type='trigger'"
        ).fetchall():
            db.execute(f"DROP TRIGGER {name}")
        db.execute("DROP TABLE IF EXISTS permissions")
        db.execute("DELETE FROM notes WHERE name = 'permissions'")
        db.commit()


def test_permissions_are_learned_for_files_that_an_older_client_synced(
    a: Person, b: Person
) -> None:
    b.create_files("open", "private")
    chmod(b, 0o600, "private")
    b.sync()
    sync_with_strict_umask(a)
    for who in (a, b):
        forget_permissions(who.ledger)
    sync_with_strict_umask(a)
    b.sync()
    a.write("open", "edited")
    chmod(b, 0o644, "private")
    sync_with_strict_umask(a)
    b.sync()
    told = [
        a.root_request("GET", f"/files{a.remote}/{name}").headers for name in ("open", "private")
    ]
    assert [headers["X-AeorSync-Mode"] for headers in told] == ["644", "644"]


def test_mode_changes_and_new_empty_files_are_handled_in_a_private_folder(
    node: NodeProcess, tmp_path: Path
) -> None:
    diary = PrivateFolderSetup(node, f"/{tmp_path.name}", tmp_path)
    a, b = diary.add_device(), diary.add_device()
    a.write("f", "text")
    b.write("f", "")
    sync(a, b, a)
    assert (a.read("f"), b.read("f"), a.copies, b.copies) == ("text", "text", [], [])
    for who, bits in ((a, 0o600), (b, 0o644)):
        chmod(who, bits)
        sync(who, a, b)
        assert (mode(a), mode(b)) == (bits, bits)


def test_a_private_folder_widens_no_mode_without_a_chmod(
    node: NodeProcess, tmp_path: Path
) -> None:
    diary = PrivateFolderSetup(node, f"/{tmp_path.name}", tmp_path)
    a, b = diary.add_device(), diary.add_device()
    a.write("f", "text")
    chmod(a, 0o600)
    sync(a, b)
    (b.path / "f").unlink()
    b.sync()
    b.write("f", "created again")
    sync(b, a)
    assert (a.read("f"), mode(a)) == ("created again", 0o600)


@pytest.mark.parametrize("how", ["rename", "rename a synced file", "delete and create"])
def test_replacing_a_restricted_file_does_not_widen_the_mode_of_other_copies(
    a: Person, b: Person, c: Person, how: str
) -> None:
    share_private(a, b)
    if how == "delete and create":  # as git does; the file system may reuse the inode number
        b.delete("f")
        (b.path / "f").write_text("saved")
    else:
        (b.path / "new").write_text("saved")
        if how == "rename a synced file":
            b.sync()
        b.move("new", "f")
    sync(b, b, a, c)
    assert (a.read("f"), mode(a), mode(c)) == ("saved", 0o600, 0o600)


def test_restoring_a_folder_without_modes_does_not_widen_other_copies(
    a: Person, b: Person
) -> None:
    share_private(a, b)
    shutil.copy2(b.path / "f", b.path / "new")
    chmod(b, 0o644, "new")
    b.move("new", "f")
    sync(b, b, a)
    b.write("f", "edited")
    sync(b, a)
    assert (a.read("f"), mode(a)) == ("edited", 0o600)


def test_restoring_a_world_readable_version_does_not_widen_the_mode(a: Person, b: Person) -> None:
    share_private(a, b)
    chmod(a, 0o644)
    a.sync()
    a.root_request("POST", "/versions/snapshots", json={"name": f"open-{a.path.parent.name}"})
    chmod(a, 0o600)
    a.write("f", "edited")
    sync(a, b)
    a.root_request(
        "POST", f"/versions/restore{a.remote}/f", json={"snapshot": f"open-{a.path.parent.name}"}
    )
    sync(a, b)
    assert (a.read("f"), mode(a), mode(b)) == ("f", 0o600, 0o600)
