"""A damaged data folder never yields a wrong byte, and `verify` finds all the damage.

Each case damages a copy of one folder and checks four things: the error on opening it, that every
byte read is correct, that `verify` reports a finding unless the stored data is unchanged, and that
everything is intact again after a repair from a peer.
"""

import os
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing, suppress
from functools import cache
from pathlib import Path
from random import Random

import pytest

from aeorsync.errors import AeorError, CorruptError, StartupError
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.data_folder import open_repository as open_folder
from aeorsync.node.storage.maintenance.verify import verify
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.signing_key import approve_key, load_or_create_key
from tests.support.cluster.cycles import random_bytes, remove
from tests.support.messages import assert_mentions
from tests.support.seeded import seeded_bytes
from tests.support.storage.cloned_chunks import clone_contents
from tests.support.storage.repositories import files, get, open_repository, put, take_snapshot
from tools.length import TIMES

CASES = 30 * TIMES
_HARMLESS = {"touched"}


def fill(folder: Path) -> dict[str, bytes]:
    repository = open_repository(folder)
    for number in range(25):
        put(repository, f"/d{number % 4}/f{number}", random_bytes(300 + number * 150, number))
    put(repository, "/big", random_bytes(400_000, 99))
    lent = {"/lent/large": random_bytes(300_000, 98), "/lent/small": random_bytes(9000, 97)}
    clone_contents(repository, *lent.values())
    for path, body in lent.items():
        put(repository, path, body)
    put(repository, "/gone", b"deleted")
    remove(repository, "/gone")
    put(repository, "/both", b"one", base=())
    put(repository, "/both", b"two", base=())
    take_snapshot(repository, "monday")
    put(repository, "/d1/f1", b"of tuesday")
    truth = files(repository)
    repository.close()
    return truth


@pytest.fixture(scope="module")
def sound(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, dict[str, bytes]]:
    folder = tmp_path_factory.mktemp("damage") / "sound"
    folder.mkdir()
    return folder, fill(folder)


def rows_of(folder: Path) -> dict[str, list[object]]:
    """Return all rows of the database, without the columns that affect no decision."""
    found: dict[str, list[object]] = {}
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as db:
        for (table,) in db.execute("SELECT name FROM sqlite_master WHERE type = 'table'"):
            columns = [row[1] for row in db.execute(f"PRAGMA table_info({table})")]
            wanted = ", ".join(column for column in columns if column not in _HARMLESS)
            rows = db.execute(f"SELECT {wanted} FROM {table}").fetchall()  # noqa: S608
            found[table] = sorted(rows, key=repr)
    return found


def records_of(folder: Path) -> dict[str, bytes]:
    """The bytes of the packs that the database refers to."""
    found = {}
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as db:
        chunks = db.execute("SELECT pack, at, stored FROM chunks").fetchall()
    bodies = {
        pack: (folder / "packs" / f"{pack:08d}.pack").read_bytes()
        for pack in {chunk[0] for chunk in chunks}
    }
    for pack, at, stored in chunks:
        found[f"{pack}/{at}"] = bodies[pack][at : at + stored]
    return found


@cache
def said_by_the_sound(folder: Path) -> tuple[dict[str, list[object]], dict[str, bytes]]:
    """Return the rows and pack records of the intact folder, which no test changes."""
    return rows_of(folder), records_of(folder)


def is_as_it_was(folder: Path, sound: Path) -> bool:
    """Whether the folder stores exactly the same data as the intact one."""
    rows, records = said_by_the_sound(sound)
    try:
        return rows_of(folder) == rows and records_of(folder) == records
    except sqlite3.Error, OSError:
        return False


def damaged(file: Path, source: Random) -> str:
    """Damage a file at random, and return a description of the damage."""
    body = bytearray(file.read_bytes())
    at = source.randrange(len(body))
    what = source.choice(("flip", "flip", "flip", "zero", "truncate", "garbage", "append"))
    if what == "flip":
        body[at] ^= 1 << source.randrange(8)
    elif what == "zero":
        start = at // 8192 * 8192
        body[start : start + 8192] = bytes(len(body[start : start + 8192]))
    elif what == "truncate":
        del body[at:]
    elif what == "garbage":
        body[at : at + 64] = source.randbytes(len(body[at : at + 64]))
    else:
        body += source.randbytes(source.choice((10, 8192)))
    file.write_bytes(body)
    return f"{what} of {file.name} at {at}"


def wrong_reads(repository: Repository, truth: dict[str, bytes]) -> list[str]:
    """Return the paths whose content differs from what was written."""
    wrong = []
    for path, body in truth.items():
        with suppress(AeorError):  # a refused read is acceptable
            if get(repository, path) != body:
                wrong.append(path)
    return wrong


def look(folder: Path, truth: dict[str, bytes]) -> str | None:
    """Return the problem that opening or `verify` reports, or None for an intact folder."""
    try:
        repository = open_folder(DataFolder(folder), 1)
    except StartupError as error:
        return error.message
    try:
        assert wrong_reads(repository, truth) == [], folder
        return "findings" if verify(repository).count else None
    except CorruptError as error:
        return error.message
    finally:
        repository.close()


@pytest.mark.parametrize("file", ["meta.sqlite3", "packs/00000001.pack"])
def test_no_damage_is_served_and_verify_finds_it_all(
    sound: tuple[Path, dict[str, bytes]], tmp_path: Path, file: str
) -> None:
    base, truth = sound
    source = Random(file)
    found_at_all = 0
    for case in range(CASES):
        folder = tmp_path / "damaged"
        shutil.copytree(base, folder)
        what = f"case {case}: " + damaged(folder / file, source)
        is_harmless = is_as_it_was(folder, base)
        said = look(folder, truth)
        assert said is None or said == "findings" or "nothing was changed" in said, what
        assert said is not None or is_harmless, what
        found_at_all += said is not None
        shutil.rmtree(folder)
    assert found_at_all > CASES // 3


def all_columns(folder: Path) -> list[tuple[str, str]]:
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as db:
        tables = [
            row[0] for row in db.execute("SELECT name FROM sqlite_master WHERE type='table'")
        ]
        return [
            (table, row[1])
            for table in tables
            for row in db.execute(f"PRAGMA table_info({table})")
            if row[1] not in _HARMLESS and row[1] != "number"
        ]


def change_value(folder: Path, table: str, column: str, source: Random) -> bool:
    """Change one bit of a value, as a disk would: its type and length stay."""
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as db, db:
        found = db.execute(f"SELECT {column} FROM {table}").fetchall()  # noqa: S608
        values = sorted({row[0] for row in found if row[0] not in {None, b"", ""}}, key=repr)
        if not values:
            return False
        old = new = source.choice(values)
        if isinstance(old, bytes):
            at = source.randrange(len(old))
            new = old[:at] + bytes([old[at] ^ 1 << source.randrange(8)]) + old[at + 1 :]
        elif isinstance(old, str):
            new = chr(ord(old[0]) ^ 1) + old[1:]
        else:
            new = old ^ 1 << source.randrange(6)
        with suppress(sqlite3.IntegrityError):
            db.execute(f"UPDATE {table} SET {column} = ? WHERE {column} = ?", (new, old))  # noqa: S608
    return True


def test_a_changed_value_in_any_column_is_found(
    sound: tuple[Path, dict[str, bytes]], tmp_path: Path
) -> None:
    base, truth = sound
    columns = all_columns(base)
    assert len(columns) > 20
    for round_ in range(TIMES):
        for table, column in columns:
            folder = tmp_path / "changed"
            shutil.copytree(base, folder)
            source = Random(f"{table} {column} {round_}")
            if change_value(folder, table, column, source) and not is_as_it_was(folder, base):
                what = f"{table}.{column}, round {round_}"
                assert look(folder, truth) is not None, what
            shutil.rmtree(folder)


@pytest.mark.parametrize("change", ["root = 7", "seq = 'nine'"])
def test_a_value_of_another_type_is_found(
    sound: tuple[Path, dict[str, bytes]], tmp_path: Path, change: str
) -> None:
    folder = shutil.copytree(sound[0], tmp_path / "changed")
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as db, db:
        db.execute(f"UPDATE roots SET {change} WHERE seq = 9")  # noqa: S608
    assert look(folder, sound[1]) == "findings"


def test_damage_is_fully_repaired_with_chunks_from_a_peer(
    sound: tuple[Path, dict[str, bytes]], tmp_path: Path
) -> None:
    base, truth = sound
    peer_folder = tmp_path / "peer"
    shutil.copytree(base, peer_folder)
    peer = open_repository(peer_folder)
    source = Random(7)
    for case in range(8 * TIMES):
        folder = tmp_path / "damaged"
        shutil.copytree(base, folder)
        what = f"case {case}: " + damaged(folder / "packs" / "00000001.pack", source)
        repository = open_repository(folder)
        before = verify(repository, repair=True)
        lost = repository.lost_chunks.list_to_fetch(1000)
        repository.receive_chunks(peer.stored_chunks(lost))
        repository.flush()
        assert files(repository) == truth, what
        found = verify(repository)
        assert found.findings == [], (what, before.count)
        repository.close()
        shutil.rmtree(folder)
    peer.close()


WHOLE: dict[str, tuple[Callable[[Path], object], str]] = {
    "no database": (lambda f: (f / "meta.sqlite3").unlink(), "is gone"),
    "empty database": (lambda f: (f / "meta.sqlite3").write_bytes(b""), "is empty"),
    "no header": (lambda f: (f / "meta.sqlite3").write_bytes(seeded_bytes(9000)), "damaged"),
    "half of it": (lambda f: os.truncate(f / "meta.sqlite3", 40_000), "damaged"),
    "a folder for a lock": (
        lambda f: (f / "lock").replace(f / "k").with_name("lock").mkdir(),
        "directory",
    ),
}


@pytest.mark.parametrize("name", WHOLE)
def test_a_start_on_a_damaged_folder_says_what_happened_and_what_to_do(
    sound: tuple[Path, dict[str, bytes]], tmp_path: Path, name: str
) -> None:
    folder = tmp_path / "damaged"
    shutil.copytree(sound[0], folder)
    spoil, word = WHOLE[name]
    spoil(folder)
    packs = (folder / "packs" / "00000001.pack").read_bytes()

    def start() -> None:
        DataFolder(folder).check_usable()
        open_folder(DataFolder(folder), 1)

    with pytest.raises(StartupError) as refused:
        start()
    assert refused.value.exit_code == 5
    assert word in refused.value.message
    if word != "directory":
        assert_mentions(refused.value.message, "nothing was changed", "from a peer")
    assert (folder / "packs" / "00000001.pack").read_bytes() == packs


def test_foreign_files_in_the_data_folder_are_left_alone(
    sound: tuple[Path, dict[str, bytes]], tmp_path: Path
) -> None:
    folder = tmp_path / "node"
    shutil.copytree(sound[0], folder)
    (folder / "packs" / "notes.pack").write_bytes(b"?")
    (folder / "lost+found").mkdir()
    repository = open_repository(folder)
    assert files(repository) == sound[1]
    assert verify(repository).count == 0
    repository.close()


def test_second_process_is_refused_even_if_the_lock_file_was_removed(
    sound: tuple[Path, dict[str, bytes]], tmp_path: Path
) -> None:
    folder = tmp_path / "node"
    shutil.copytree(sound[0], folder)
    repository = open_repository(folder)
    (folder / "lock").unlink()
    with pytest.raises(StartupError) as refused:
        open_folder(DataFolder(folder), 1)
    assert refused.value.exit_code == 4
    repository.close()


KEYS: dict[str, Callable[[Path], object]] = {
    "empty": lambda key: key.write_bytes(b""),
    "noise": lambda key: key.write_bytes(b"\xf9" * 44),
    "one bit": lambda key: key.write_bytes(
        bytes([key.read_bytes()[0] ^ 1]) + key.read_bytes()[1:]
    ),
    "gone": Path.unlink,
    "a folder": lambda key: key.replace(key.with_name("k")).with_name("signing.key").mkdir(),
}


@pytest.mark.parametrize("name", KEYS)
def test_a_damaged_signing_key_is_never_replaced_by_a_new_one(tmp_path: Path, name: str) -> None:
    folder = DataFolder(tmp_path)
    repository = open_repository(tmp_path)
    key = load_or_create_key(folder, repository)
    assert load_or_create_key(folder, repository) == key
    KEYS[name](tmp_path / "signing.key")
    with pytest.raises(StartupError, match="aeorsync key import here") as refused:
        load_or_create_key(folder, repository)
    assert refused.value.exit_code == 5
    assert "nothing was changed" in refused.value.message
    # Follow the advice in the message.
    shutil.rmtree(tmp_path / "signing.key", ignore_errors=True)
    folder.save_signing_key(key)
    assert load_or_create_key(folder, repository) == key
    repository.close()


def test_a_signing_key_of_an_older_version_is_read_and_another_one_may_be_imported(
    tmp_path: Path,
) -> None:
    folder = DataFolder(tmp_path)
    repository = open_repository(tmp_path)
    old = DataFolder.generate_signing_key()
    (tmp_path / "signing.key").write_text(old.to_text() + "\n")
    assert load_or_create_key(folder, repository) == old
    other = DataFolder.generate_signing_key()
    approve_key(repository, other)
    folder.save_signing_key(other)
    assert load_or_create_key(folder, repository) == other
    repository.close()


@pytest.mark.parametrize("body", [b"", b'{"address": "http://a', b"\xff\xff"])
def test_a_damaged_grant_says_to_join_again(tmp_path: Path, body: bytes) -> None:
    (tmp_path / "join.json").write_bytes(body)
    with pytest.raises(StartupError, match="remove it, and join again") as refused:
        DataFolder(tmp_path).read_granted_join()
    assert refused.value.exit_code == 5


def test_store_without_its_head_is_not_treated_as_empty(
    sound: tuple[Path, dict[str, bytes]], tmp_path: Path
) -> None:
    folder = tmp_path / "node"
    shutil.copytree(sound[0], folder)
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as db, db:
        db.execute("DELETE FROM notes WHERE space = 'head'")
    with pytest.raises(StartupError, match="its head is missing"):
        open_folder(DataFolder(folder), 1)


def test_repair_fixes_damaged_feed_roots_and_node_rows(
    sound: tuple[Path, dict[str, bytes]], tmp_path: Path
) -> None:
    folder = tmp_path / "node"
    shutil.copytree(sound[0], folder)
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as db, db:
        db.execute("UPDATE feed SET via = via + 1 WHERE seq = 7")
        db.execute("UPDATE roots SET seq = seq + 1 WHERE seq = 9")
        db.execute(
            "UPDATE nodes SET born = born + 1 WHERE number = (SELECT max(number) FROM nodes)"
        )
    repository = open_repository(folder)
    assert verify(repository).count == 3
    assert verify(repository, repair=True).count == 0
    assert verify(repository).count == 0
    assert files(repository) == sound[1]
    assert not repository.has_changes_after(5)
    put(repository, "/after", b"it goes on")
    repository.close()
