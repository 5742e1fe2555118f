"""A backup keeps the files that its node has left to other nodes, and counts those it lacks."""

from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import StartupError
from aeorsync.node.storage.backup.copying import copy_folder
from aeorsync.node.storage.backup.destination import ORIGIN, open_backup
from tests.storage.stores import flip_bit, pack_files
from tests.support.cluster.cycles import remove
from tests.support.storage.backups import (
    back_up,
    leave_to_other_nodes,
    opened,
    read_files,
    write_files,
)
from tests.support.storage.maintenance import purge, run_purge_worker
from tests.support.timing.clock import FakeClock

FILMS = {"/films/short": b"a short film", "/films/long": Random(1).randbytes(12_000_000)}
NOTES = {"/note": b"stored on every node"}


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """A node that has dropped its films, which were most of its data, since its backup."""
    back_up(write_files(tmp_path / "data", FILMS | NOTES), tmp_path / "usb")
    leave_to_other_nodes(tmp_path / "data", *FILMS)
    return tmp_path / "data"


def purge_path(data: Path, path: str) -> None:
    with opened(data) as node:
        purge(node, path)
        run_purge_worker(node, FakeClock())


def is_in_packs(backup: Path, content: bytes) -> bool:
    return any(content in pack.read_bytes() for pack in backup.glob("packs/*.pack"))


def test_files_that_the_node_has_dropped_stay_in_the_backup(data: Path) -> None:
    for _ in range(2):
        origin = copy_folder(data, data.with_name("usb"))
        assert (origin.is_damaged, origin.lacking_files) == (False, 0)
    assert read_files(data.with_name("usb")) == FILMS | NOTES


def test_a_deleted_file_stays_in_the_backup_like_one_in_the_trash(data: Path) -> None:
    with opened(data) as node:
        remove(node, "/films/short")
    copy_folder(data, data.with_name("usb"))
    with opened(data.with_name("usb")) as backup:
        assert not backup.missing_chunks([chunk_id(FILMS["/films/short"])])


def test_a_purge_erases_a_file_that_only_the_backup_had_kept(data: Path) -> None:
    copy_folder(data, usb := data.with_name("usb"))
    assert is_in_packs(usb, FILMS["/films/short"])
    purge_path(data, "/films/short")
    copy_folder(data, usb)
    assert not is_in_packs(usb, FILMS["/films/short"])


def test_losing_most_of_the_kept_files_still_needs_force(data: Path) -> None:
    purge_path(data, "/films/long")
    with pytest.raises(StartupError, match="lacks over half"):
        copy_folder(data, data.with_name("usb"))
    assert read_files(data.with_name("usb")) == FILMS | NOTES


def test_every_run_counts_the_files_that_the_backup_never_got(data: Path) -> None:
    origins = [back_up(data, data.with_name("late")) for _ in range(2)]
    assert [origin.lacking_files for origin in origins] == [2, 2]
    write_files(data, {"/films/short": FILMS["/films/short"]})
    assert back_up(data, data.with_name("late")).lacking_files == 1


def test_a_backup_of_an_older_version_is_counted_by_the_next_run(data: Path) -> None:
    origin = back_up(data, late := data.with_name("late"))
    origin.lacking_files = None
    with closing(open_backup(late)) as store:
        ORIGIN.write(store, origin)
    assert copy_folder(data, late).lacking_files == 2


def test_a_lost_chunk_of_a_file_with_limited_copies_is_damage_until_the_file_is_deleted(
    data: Path,
) -> None:
    with opened(data) as node:
        node.store.quarantine([chunk_id(FILMS["/films/short"])])
        assert copy_folder(data, data.with_name("usb")).is_damaged
        remove(node, "/films/short")
    assert not copy_folder(data, data.with_name("usb")).is_damaged


def test_a_restore_records_damaged_content_with_limited_copies_as_lost(data: Path) -> None:
    copy_folder(data, usb := data.with_name("usb"))
    (pack,) = pack_files(usb)
    flip_bit(pack, pack.read_bytes().index(FILMS["/films/short"]))
    back_up(usb, restored := data.with_name("restored"))
    with opened(restored) as node:
        assert node.lost_chunks.list_to_fetch(10) == [chunk_id(FILMS["/films/short"])]
