"""Damage on either side never leads to a false success or a worse backup."""

import errno
import os
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from random import Random
from unittest.mock import patch

import pytest
import typer

from aeorsync.cli.admin import backup as commands
from aeorsync.cli.admin import maintenance, relocation
from aeorsync.config.values import CommandError
from aeorsync.core.hashing import chunk_id
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import TreePath, to_key
from aeorsync.errors import BadRequestError, CorruptError, StartupError
from aeorsync.node.adapters.aeordb.state_store import AeordbStateStore, PullProgress
from aeorsync.node.cluster.placement.confirmations import HISTORY_FETCHED_FOR
from aeorsync.node.storage.backup.checking import ANY_AGE
from aeorsync.node.storage.backup.copying import copy_folder
from aeorsync.node.storage.backup.destination import ORIGIN, mark_backup, open_backup
from aeorsync.node.storage.backup.inspection import inspect_backup
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.maintenance.verify import verify
from aeorsync.node.storage.snapshots.snapshots import _save, commit, make_fork, make_snapshot
from aeorsync.node.storage.store.base import LOST_CHUNKS
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.packs import BorrowedPacks
from aeorsync.node.storage.tree.snapshot_records import Snapshot
from aeorsync.system import files
from tests.storage.stores import flip_bit, pack_files
from tests.support.cluster.cycles import remove
from tests.support.storage.backups import (
    back_up,
    collect,
    opened,
    read_files,
    write_conflict,
    write_files,
)
from tests.support.storage.repositories import get

OLD = {f"/note-{number:03}": Random(number).randbytes(200) for number in range(150)}
NEW = {"/new": Random(-1000).randbytes(500)}
PLACES = ["nodes", "sqlite_autoindex_nodes_1", "chunks", "feed", "roots", "notes", "packs"]
PLACES += ["conflicts", "answers", "sqlite_autoindex_answers_1"]


@pytest.fixture(scope="module")
def template(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A backup with `OLD`, of a node that also has `NEW`."""
    folder = tmp_path_factory.mktemp("damage")
    back_up(write_files(folder / "data", OLD), folder / "usb")
    write_files(folder / "data", NEW)
    return folder


def copy_template(template: Path, folder: Path) -> tuple[Path, Path]:
    shutil.copytree(template, folder, ignore=shutil.ignore_patterns("reserve"))
    return folder / "data", folder / "usb"


def flip_random_bit(folder: Path, place: str, random: Random) -> None:
    """Flip a bit in a pack, or in the used part of a page of a table or index."""
    if place == "packs":
        path = pack_files(folder)[0]
        content = bytearray(path.read_bytes())
        offsets = range(len(content))
    else:
        path = folder / "meta.sqlite3"
        with closing(sqlite3.connect(path)) as database:
            query = (
                "SELECT rootpage, page_size FROM sqlite_schema, pragma_page_size WHERE name = ?"
            )
            ((page, size),) = database.execute(query, (place,))
        content = bytearray(path.read_bytes())
        start = (page - 1) * size
        while content[start] in {2, 5}:  # an interior page names its last child at offset 8
            start = (int.from_bytes(content[start + 8 : start + 12]) - 1) * size
        first_cell = int.from_bytes(content[start + 5 : start + 7])
        offsets = range(start + min(first_cell, size - 1), start + size)
    content[random.choice(offsets)] ^= 1 << random.randrange(8)
    path.write_bytes(content)


def flip_in_database(folder: Path, text: bytes) -> None:
    path = folder / "meta.sqlite3"
    assert text in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(text, text[:-1] + bytes([text[-1] ^ 1])))


def is_updated(data: Path, backup: Path) -> bool:
    with suppress(StartupError):
        return not copy_folder(data, backup).is_damaged
    return False


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("seed", range(2))
def test_damage_in_the_node_never_costs_the_backup_a_file(
    template: Path, tmp_path: Path, place: str, seed: int
) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    flip_random_bit(data, place, Random(f"{place} {seed}"))
    if is_updated(data, backup):
        assert read_files(backup) == OLD | NEW
    else:
        with opened(backup) as repository:
            assert all(repository.store.peek([chunk_id(content)]) for content in OLD.values())
            assert not [
                finding for finding in verify(repository).findings if finding.path not in NEW
            ]


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("seed", range(2))
def test_damage_in_the_backup_is_repaired_or_reported(
    template: Path, tmp_path: Path, place: str, seed: int
) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    flip_random_bit(backup, place, Random(f"{place} {seed}"))
    if is_updated(data, backup):
        assert read_files(backup) == OLD | NEW
    else:
        assert place != "packs"


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("seed", range(2))
def test_a_restore_that_reports_no_damage_has_every_file(
    template: Path, tmp_path: Path, place: str, seed: int
) -> None:
    _, backup = copy_template(template, tmp_path / "copy")
    flip_random_bit(backup, place, Random(f"{place} {seed}"))
    mark_backup(backup, restored := tmp_path / "restored")
    if is_updated(backup, restored):
        assert read_files(restored) == OLD


def test_an_update_repairs_a_tree_node_of_the_backup(template: Path, tmp_path: Path) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    copy_folder(data, backup)
    flip_in_database(backup, chunk_id(OLD["/note-007"]))
    assert is_updated(data, backup)
    assert read_files(backup) == OLD | NEW


def test_a_new_tree_with_a_gap_does_not_replace_the_old_one(
    template: Path, tmp_path: Path
) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    flip_in_database(data, chunk_id(NEW["/new"]))
    with pytest.raises(StartupError, match="keeps its earlier state") as failure:
        copy_folder(data, backup)
    assert failure.value.exit_code == 20
    assert read_files(backup) == OLD


def test_content_that_the_node_lacks_without_knowing_stays(template: Path, tmp_path: Path) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    with opened(data) as node:
        collect(node, OLD["/note-007"])
    assert copy_folder(data, backup).is_damaged
    assert read_files(backup) == OLD | NEW


def test_content_that_is_left_to_other_nodes_is_not_damage(template: Path, tmp_path: Path) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    with opened(data) as node:
        node.placement.mark_content_missing()
        collect(node, OLD["/note-007"])
    assert is_updated(data, backup)


@pytest.mark.parametrize(("path", "is_excused"), [("/limited/a", True), ("/note-007", False)])
def test_only_a_folder_that_limits_its_copies_may_lack_content(
    template: Path, tmp_path: Path, path: str, *, is_excused: bool
) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    contents = OLD | {"/limited/a": b"limited"}
    with opened(write_files(data, {"/limited/a": b"limited"})) as node:
        node.policies.update(TreePath("/limited"), {"copies": 2}).result()
        node.placement.record_complete(*node.placement.begin_scan())
        collect(node, contents[path])
    assert is_updated(data, backup) == is_excused


def test_content_may_be_missing_after_one_of_two_limits_is_lifted(
    template: Path, tmp_path: Path
) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    with opened(write_files(data, {"/lifted/a": b"elsewhere"})) as node:
        for folder in ("/limited", "/lifted"):
            node.policies.update(TreePath(folder), {"copies": 2}).result()
        node.placement.record_complete(*node.placement.begin_scan())
        collect(node, b"elsewhere")
        node.policies.update(TreePath("/lifted"), {"copies": None}).result()
        node.placement.begin_scan()
    assert is_updated(data, backup)


def test_an_unreadable_policy_excuses_no_content(template: Path, tmp_path: Path) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    with opened(data) as node:
        node.policies.update(TreePath("/limited"), {"copies": 2}).result()
        node.placement.record_complete(*node.placement.begin_scan())
        collect(node, OLD["/note-007"])
    with patch(
        "aeorsync.node.storage.backup.walking.parse_policy", side_effect=BadRequestError("")
    ):
        assert not is_updated(data, backup)


def test_a_run_without_changes_does_not_walk_again(template: Path, tmp_path: Path) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    copy_folder(data, backup)
    with patch("aeorsync.node.storage.backup.copying.BackupWalk", side_effect=AssertionError):
        assert is_updated(data, backup)


def test_a_gap_on_both_sides_is_reported_by_every_run(template: Path, tmp_path: Path) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    with opened(data) as node:
        collect(node, NEW["/new"])
    assert [is_updated(data, backup) for _ in range(2)] == [False, False]


def test_old_chunks_are_checked_over_several_runs(template: Path, tmp_path: Path) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    pack = pack_files(backup)[0]
    flip_bit(pack, pack.read_bytes().index(OLD["/note-149"]))
    with patch("aeorsync.node.storage.store.checking._MIN_PORTION_CHUNKS", 60):
        times = [copy_folder(data, backup).check_round.finished_ms or 0 for _ in range(3)]
    assert times[0] == times[1] < times[2]
    assert read_files(backup) == OLD | NEW


@pytest.mark.parametrize("is_fork", [False, True])
def test_content_that_only_a_snapshot_or_fork_needs_stays(
    template: Path, tmp_path: Path, *, is_fork: bool
) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    with opened(data) as node:
        if is_fork:
            commit(node, lambda draft: make_fork(node, draft, "trial", "")).result()
        else:
            commit(node, lambda draft: make_snapshot(node, draft, "monday", {})).result()
    assert is_updated(write_files(data, {"/note-007": b"later"}), backup)
    with opened(data) as node:
        collect(node, OLD["/note-007"])
    assert copy_folder(data, backup).is_damaged
    with opened(backup) as repository:
        assert verify(repository).findings == []


def test_a_snapshot_that_never_arrived_is_not_damage(template: Path, tmp_path: Path) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    record = Snapshot(id="ab", name="theirs", root="11" * 32, created_at=1, node=99)
    with opened(data) as node:
        commit(node, lambda draft: _save(node, draft, record)).result()
    assert is_updated(data, backup)


def test_a_run_with_changes_repairs_a_manifest_outside_its_share(tmp_path: Path) -> None:
    large = {"/large": Random(5).randbytes(6_000_000)}
    data, backup = write_files(tmp_path / "data", OLD | large), tmp_path / "usb"
    back_up(data, backup)
    with opened(backup) as repository, repository.view() as view:
        content = decode_winner(view.live_data(to_key(TreePath("/large"))) or b"").content
        assert content.depth
        (piece,) = repository.store.peek([content.refs[:32]])
        stored = bytes(piece.data)
    pack = pack_files(backup)[0]
    flip_bit(pack, pack.read_bytes().index(stored))
    with patch("aeorsync.node.storage.store.checking._MIN_PORTION_CHUNKS", 0):
        assert is_updated(write_files(data, NEW), backup)
    assert read_files(backup) == OLD | large | NEW


def test_a_disk_that_fails_to_read_for_one_run_keeps_every_file(
    template: Path, tmp_path: Path
) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    copy_folder(data, backup)
    with (
        patch.object(files, "read_at", side_effect=OSError(errno.EIO, "Input/output error")),
        pytest.raises(StartupError, match="cannot read") as failure,
    ):
        copy_folder(data, backup)
    assert failure.value.exit_code == 20
    assert read_files(backup) == OLD | NEW
    assert is_updated(data, backup)


def test_a_read_error_never_drops_a_chunk_that_only_the_backup_has(
    template: Path, tmp_path: Path
) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    with opened(data) as node:
        collect(node, OLD["/note-007"])
    with closing(open_backup(backup)) as store:  # as after a compaction, old chunks look new
        origin = ORIGIN.read(store)
        origin.checked = (0, 0)
        ORIGIN.write(store, origin)
    with patch.object(EmbeddedStore, "peek", return_value=[]), pytest.raises(StartupError):
        copy_folder(data, backup)
    is_updated(data, backup)
    assert read_files(backup) == OLD | NEW


def test_force_does_not_replace_a_whole_tree_with_a_damaged_one(
    template: Path, tmp_path: Path
) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    flip_in_database(data, chunk_id(NEW["/new"]))
    with pytest.raises(StartupError, match="keeps its earlier state"):
        copy_folder(data, backup, force=True)
    assert read_files(backup) == OLD


def test_content_is_required_again_once_no_folder_limits_its_copies(
    template: Path, tmp_path: Path
) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    with opened(data) as node:
        HISTORY_FETCHED_FOR.write(node, "a former placement")
        collect(node, OLD["/note-007"])
    assert copy_folder(data, backup).is_damaged
    assert read_files(backup) == OLD | NEW


def test_an_own_snapshot_that_a_peer_has_rewritten_is_not_damage(
    template: Path, tmp_path: Path
) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    with opened(data) as node:
        record = Snapshot(id="ab", name="ours", root="11" * 32, created_at=1, node=node.head.node)
        commit(node, lambda draft: _save(node, draft, record)).result()
    assert is_updated(data, backup)


def test_the_temporary_copy_of_a_backup_has_no_signing_key(template: Path, tmp_path: Path) -> None:
    data, backup = copy_template(template, tmp_path / "copy")
    key = (data / "signing.key").read_bytes().strip()
    assert key in (backup / "meta.sqlite3").read_bytes()
    with inspect_backup(backup) as opened_backup:
        copies = opened_backup.scratch.glob("meta.sqlite3*")
        assert not [path for path in copies if key in path.read_bytes()]


# All commands that read a backup agree

CURRENT = {f"/note-{number}": Random(number).randbytes(300) for number in range(4)}
CURRENT |= {"/edited": b"second draft", "/both": b"the winner"}
PACK = "packs/00000001.pack"
TABLES = [*(place for place in PLACES if place != "packs"), "chunk_positions", "chunk_totals"]
FILE_DAMAGE = [
    (name, kind)
    for name in ("backup", "foreign.sqlite3", "meta.sqlite3", PACK)
    for kind in ("flipped", "first sector", "truncated", "missing", "unreadable")
]
FILE_DAMAGE += [("lock", "unreadable"), ("opened", "missing")]
TABLE_DAMAGE = [(table, kind) for table in TABLES for kind in ("flipped", "zeroed")]
# These hold the only copy of something. Damage anywhere else must cost nothing.
IRREPLACEABLE = {"meta.sqlite3", PACK, "nodes", "notes"}


@pytest.fixture(scope="module")
def lone_backup(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The backup of a lost node, with `CURRENT`, an old version, a conflict and peer states."""
    folder = tmp_path_factory.mktemp("lone")
    data = write_files(folder / "data", {"/edited": b"first draft"})
    write_conflict(data, "/both", winner=CURRENT["/both"], loser=b"the loser")
    write_files(data, {path: CURRENT[path] for path in CURRENT.keys() - {"/both"}})
    with closing(AeordbStateStore(data / "foreign.sqlite3")) as states:
        states.save_pull_progress(1, PullProgress(node="attic"))
    back_up(data, folder / "usb")
    shutil.rmtree(data)
    return folder / "usb"


@pytest.fixture
def usb(lone_backup: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "share"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setattr("aeorsync.runtime.log.set_up", lambda *_, **__: None)
    return shutil.copytree(lone_backup, tmp_path / "usb", ignore=shutil.ignore_patterns("reserve"))


def exit_code(command: Callable[..., None], *arguments: object, **options: object) -> int:
    try:
        command(*arguments, **options)
    except (CommandError, StartupError, typer.Exit) as failure:
        return failure.exit_code
    return 0


def read_tree(top: Path) -> dict[str, bytes]:
    paths = filter(Path.is_file, top.rglob("*"))
    return {f"/{path.relative_to(top).as_posix()}": path.read_bytes() for path in paths}


def damage_file(path: Path, kind: str, random: Random) -> None:
    content = bytearray(path.read_bytes())
    path.unlink()
    if kind == "flipped":
        used = [offset for offset, byte in enumerate(content) if byte]
        content[random.choice(used)] ^= 0xFF
        path.write_bytes(content)
    elif kind == "first sector":
        path.write_bytes(bytes(len(content[:512])) + content[512:])
    elif kind == "truncated":
        path.write_bytes(content[: random.randrange(len(content))])
    elif kind == "unreadable":  # permissions would not stop root
        path.mkdir()


def zero_table(folder: Path, table: str) -> None:
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as database:
        ((page,),) = database.execute("SELECT rootpage FROM sqlite_schema WHERE name = ?", [table])
    with (folder / "meta.sqlite3").open("r+b") as file:
        file.seek((page - 1) * 8192)
        file.write(bytes(8192))


def restore(usb: Path, node: Path) -> int:
    return exit_code(commands.restore, usb, data=str(node), yes=True, no_service=True)


def next_backup(node: Path) -> int:
    return exit_code(commands.init, node.with_name("next"), data=str(node), same_disk=True)


def readable_files(node: Path) -> dict[str, bytes]:
    found = {}
    with opened(node) as repository:
        for path in CURRENT:
            with suppress(CorruptError):
                found[path] = get(repository, path)
    return found


def assert_whole(node: Path) -> None:
    """Check a restored node's files, conflict, history, key, peer states and next backup."""
    assert read_files(node) == CURRENT
    with opened(node) as repository:
        (conflict,) = repository.conflicts()
        assert b"".join(repository.read(conflict.visible.losers[0].content)) == b"the loser"
        assert verify(repository).findings == []
        assert repository.store.peek([chunk_id(b"first draft")])
    assert DataFolder(node).read_signing_key()
    with closing(AeordbStateStore(node / "foreign.sqlite3")) as states:
        assert states.pull_progress(1) in {None, PullProgress(node="attic")}
    assert next_backup(node) == 0


def compare_commands(usb: Path, capsys: pytest.CaptureFixture[str]) -> tuple[int, int]:
    """Require that the commands agree, and return the exit codes of verify and restore."""
    before, node, out = read_tree(usb), usb.with_name("node"), usb.with_name("out")
    verified = exit_code(maintenance.verify, data=str(usb), repair=False, as_json=False)
    listed = exit_code(commands.ls, usb)
    fetched = exit_code(commands.get, usb, ["/"], output=str(out))
    capsys.readouterr()
    restored = restore(usb, node)
    warnings = capsys.readouterr().err
    assert read_tree(usb) == before
    assert read_tree(out).items() <= CURRENT.items()
    assert (fetched == 0) == (read_tree(out) == CURRENT)
    if verified == 5:
        assert (listed, fetched, restored) == (5, 5, 5)
        assert not node.exists()
        return verified, restored
    assert (verified, restored) in {(0, 0), (20, 0), (20, 20)}
    assert ("damaged" in warnings.lower()) == (verified == 20)
    assert readable_files(node) == read_tree(out)
    if restored == 0:
        assert (listed, fetched) == (0, 0)
        assert_whole(node)
    elif fetched:
        assert next_backup(node) == 20
    return verified, restored


@pytest.mark.parametrize(("name", "kind"), FILE_DAMAGE)
def test_all_commands_agree_on_a_backup_with_a_damaged_file(
    usb: Path, capsys: pytest.CaptureFixture[str], name: str, kind: str
) -> None:
    damage_file(usb / name, kind, Random(f"{name} {kind}"))
    verified, restored = compare_commands(usb, capsys)
    if name not in IRREPLACEABLE or (name, kind) == ("meta.sqlite3", "first sector"):
        assert restored == 0
    if kind != "flipped":  # a flipped byte may be one that nothing reads
        assert (verified == 0) == (name in {"lock", "opened"})


@pytest.mark.parametrize(("table", "kind"), TABLE_DAMAGE)
def test_all_commands_agree_on_a_backup_with_a_damaged_table(
    usb: Path, capsys: pytest.CaptureFixture[str], table: str, kind: str
) -> None:
    if kind == "flipped":
        flip_random_bit(usb, table, Random(table))
    else:
        zero_table(usb, table)
    verified, _ = compare_commands(usb, capsys)
    if table not in IRREPLACEABLE:
        assert read_tree(usb.with_name("out")) == CURRENT
        with opened(usb.with_name("node")) as repository:
            assert [conflict.path for conflict in repository.conflicts()] == ["/both"]
    if kind == "zeroed":
        assert verified != 0


def test_damage_to_the_data_of_one_file_costs_only_that_file(
    usb: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    flip_bit(usb / PACK, (usb / PACK).read_bytes().index(CURRENT["/note-2"]))
    assert compare_commands(usb, capsys) == (20, 20)
    assert read_tree(usb.with_name("out")).keys() == CURRENT.keys() - {"/note-2"}


def test_an_impossible_format_number_is_damage(
    usb: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    flip_bit(usb / "meta.sqlite3", 61)  # in SQLite's user version
    assert compare_commands(usb, capsys) == (20, 0)


@pytest.mark.parametrize("page", [0, 1])
def test_damaged_peer_states_of_the_node_do_not_stop_its_backups(
    tmp_path: Path, page: int
) -> None:
    data, usb = write_files(tmp_path / "data", {"/old": b"old"}), tmp_path / "usb"
    with closing(AeordbStateStore(data / "foreign.sqlite3")) as states:
        states.save_pull_progress(1, PullProgress(node="attic"))
    back_up(data, usb)
    with (data / "foreign.sqlite3").open("r+b") as file:
        file.seek(page * 4096)
        file.write(bytes(4096))
    copy_folder(write_files(data, {"/new": b"new"}), usb)
    with inspect_backup(usb) as backup:
        assert (backup.damage, get(backup.repository, "/new")) == ([], b"new")


def test_a_bad_sector_in_the_database_does_not_end_the_reading(
    usb: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    read_at, database = files.read_at, (usb / "meta.sqlite3").stat()

    def fail_at_the_start(descriptor: int, size: int, offset: int) -> bytes:
        if offset == 0 and os.path.samestat(os.fstat(descriptor), database):
            raise OSError(errno.EIO, "Input/output error")
        return read_at(descriptor, size, offset)

    with patch.object(files, "read_at", fail_at_the_start):
        assert compare_commands(usb, capsys) == (20, 0)


@pytest.mark.parametrize("name", ["backup", "foreign.sqlite3"])
def test_an_update_and_a_restore_in_place_replace_a_damaged_file(usb: Path, name: str) -> None:
    damage_file(usb / name, "first sector", Random(0))
    assert restore(usb, usb) == 0
    assert_whole(usb)
    damage_file(usb.with_name("next") / name, "first sector", Random(0))
    assert exit_code(commands.run, data=str(usb)) == 0
    with inspect_backup(usb.with_name("next")) as backup:
        assert backup.damage == []


def test_a_backup_lists_and_returns_old_versions_and_names_the_loser_of_a_conflict(
    usb: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    out = usb.with_name("out")
    commands.get(usb, ["/edited"], output=str(out / "edited"))
    assert "conflict" not in capsys.readouterr().err
    commands.get(usb, ["/"], output=str(out))
    warning = " ".join(capsys.readouterr().err.split())
    assert "/both is in conflict" in warning
    commands.get(usb, ["/both"], output=str(out / "loser"), version=warning.split()[-1])
    assert (out / "loser").read_bytes() == b"the loser"
    commands.list_versions(usb, "/edited")
    listing = capsys.readouterr().out.splitlines()
    oldest = [line.strip() for line in listing if line.startswith("    ")][-1]
    commands.get(usb, ["/edited"], output=str(out / "old"), version=oldest)
    assert (out / "old").read_bytes() == b"first draft"
    assert "backup get" in listing[-1]


@pytest.mark.parametrize("loss", ["all packs", "a chunk that no file needs"])
def test_a_whole_restore_does_not_inherit_the_losses_of_its_original(usb: Path, loss: str) -> None:
    first, second, moved = map(usb.with_name, ("first", "second", "moved"))
    assert restore(usb, first) == 0
    assert exit_code(commands.init, usb, data=str(first), same_disk=True) == 0
    if loss == "all packs":
        shutil.rmtree(first / "packs")
    with opened(first) as node:
        if loss != "all packs":
            LOST_CHUNKS.at(chunk_id(b"garbage").hex()).write(node, 0)
    assert exit_code(commands.run, data=str(first)) == (20 if loss == "all packs" else 0)
    assert restore(usb, second) == 0
    relocation.move(str(second), moved, as_json=False)
    assert exit_code(commands.run, usb, data=str(moved)) == 0


def test_a_restore_does_not_attribute_lost_files_to_other_nodes(usb: Path) -> None:
    first = usb.with_name("first")
    assert restore(usb, first) == 0
    shutil.rmtree(write_files(first, NEW) / "packs")
    assert back_up(write_files(first, {}), usb).is_damaged
    with pytest.raises(StartupError, match=r"the backup is damaged\. See"):
        commands.restore(usb, data=str(usb.with_name("second")), yes=True, no_service=True)


def damage_note(folder: Path) -> None:
    flip_bit(folder / PACK, (folder / PACK).read_bytes().index(CURRENT["/note-2"]))


def printed(capsys: pytest.CaptureFixture[str]) -> str:
    return " ".join("".join(capsys.readouterr()).split())


@pytest.mark.parametrize("target", ["node", "usb"])
@pytest.mark.parametrize("damage", ["flipped", "absent"])
def test_a_restored_node_knows_which_content_it_has_lost(
    usb: Path, target: str, damage: str
) -> None:
    name = chunk_id(CURRENT["/note-2"])
    if damage == "flipped":
        damage_note(usb)
    else:
        with closing(open_backup(usb)) as store:
            store.sweep((), {name}, ANY_AGE)
            store.compact(0, should_continue=lambda: True)
    assert restore(usb, usb.with_name(target)) == 20
    with opened(usb.with_name(target)) as node:
        assert node.lost_chunks.list_to_fetch(10) == [name]


def test_backups_succeed_again_once_the_damaged_file_is_deleted(usb: Path) -> None:
    node, name = usb.with_name("node"), chunk_id(CURRENT["/note-2"])
    assert (restore(usb, node), next_backup(node)) == (0, 0)
    damage_note(node)
    assert exit_code(maintenance.verify, data=str(node), repair=True, as_json=False) == 20
    assert next_backup(node) == 20
    with opened(node) as repository:
        remove(repository, "/note-2")
    assert exit_code(maintenance.verify, data=str(node), repair=False, as_json=False) == 0
    assert next_backup(node) == 0
    with opened(node.with_name("next")) as backup:
        assert backup.store.peek([name]), "the backup has the only copy"


@pytest.mark.parametrize(("repair", "code"), [(False, 20), (True, 5)])
def test_verify_advises_a_new_backup_if_the_database_is_beyond_repair(
    usb: Path, capsys: pytest.CaptureFixture[str], *, repair: bool, code: int
) -> None:
    damage_file(usb / "meta.sqlite3", "first sector", Random(0))
    try:
        maintenance.verify(data=str(usb), repair=repair, as_json=False)
    except typer.Exit as failure:
        result, text = failure.exit_code, printed(capsys)
    except StartupError as failure:
        result, text = failure.exit_code, failure.message
    assert (result, "a backup in a new folder" in text) == (code, True)
    assert "--repair" not in text
    assert "--join" not in text


def test_get_names_the_backup_and_the_cause_if_a_pack_cannot_be_opened(usb: Path) -> None:
    refused = PermissionError(errno.EACCES, "Permission denied")
    with (
        patch.object(BorrowedPacks, "_get_open_pack", side_effect=refused),
        pytest.raises((CommandError, StartupError)) as failure,
    ):
        commands.get(usb, ["/"], output=str(usb.with_name("out")))
    assert failure.value.message.startswith(f"{usb} cannot be read: ")
    assert ("Permission denied" in failure.value.message, failure.value.exit_code) == (True, 5)


def test_content_that_a_backup_lacks_is_not_said_to_be_missing_from_a_node(
    usb: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    damage_note(usb)
    assert restore(usb, usb.with_name("node")) == 20
    assert "is damaged or missing in the backup" in printed(capsys)
    for repair in True, False:
        assert exit_code(maintenance.verify, data=str(usb), repair=repair, as_json=False) == 20
        assert "is damaged or missing in the backup" in printed(capsys)
