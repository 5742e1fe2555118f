"""The parts of a node whose behavior could depend on the system."""

import os
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

from aeorsync.core.copy_names import conflict_copy_name
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.database import Database
from aeorsync.node.storage.store.packs import Packs
from aeorsync.runtime.sqlite_uri import sqlite_uri
from aeorsync.system import files, volumes
from aeorsync.wire.dates import format_date

CHUNK = StoredChunk(b"n" * 32, 0, 5, b"a\r\n\x1ab")


def test_a_pack_can_be_removed_while_a_download_reads_it(tmp_path: Path) -> None:
    with closing(Packs(tmp_path / "packs", 0, 0)) as packs:
        (location,) = packs.append([CHUNK])
        download = packs.ranges({CHUNK.id: location})[CHUNK.id]
        packs.seal(location.pack)
        packs.remove(location.pack)
        assert packs.sizes() == {}
        assert packs.read_all({CHUNK.id: location}) == ({}, {CHUNK.id})
        assert files.read_at(download.file.descriptor, 5, location.at) == CHUNK.data
        del download
        assert not list((tmp_path / "packs").iterdir())


def test_a_new_data_folder_is_for_its_owner_only(tmp_path: Path) -> None:
    folder = DataFolder(tmp_path / "data")
    folder.create()
    folder.save_signing_key(folder.generate_signing_key())
    open_repository(folder, 1).close()
    for path in (folder.path, folder.path / "packs", folder.path / "signing.key"):
        descriptor = files.open_to_read(path)
        assert files.is_private(descriptor)
        os.close(descriptor)


def test_an_existing_data_folder_becomes_private_where_files_inherit_access(
    tmp_path: Path,
) -> None:
    files.make_directory(tmp_path / "data")
    open_repository(DataFolder(tmp_path / "data"), 1).close()
    directory = files.open_directory(tmp_path / "data")
    keeps_its_mode = volumes.capabilities(directory).has_modes and files.umask() & 0o77 != 0o77
    assert files.is_private(directory) != keeps_its_mode
    os.close(directory)


def test_the_database_flushes_the_drive_on_macos(tmp_path: Path) -> None:
    with closing(Database(tmp_path / "meta.sqlite3")) as database:
        assert database.writer.execute("PRAGMA fullfsync").fetchone() == (1,)


def test_a_database_uri_has_no_authority_and_keeps_special_characters(tmp_path: Path) -> None:
    path = tmp_path / "Zoë 100%25 #1.sqlite3"
    sqlite3.connect(path).close()
    assert "/" not in sqlite_uri(path, "rw")
    with closing(sqlite3.connect(sqlite_uri(path, "rw"), uri=True)) as database:
        database.execute("CREATE TABLE t (a)")
    assert path.stat().st_size


def test_dates_before_1970_and_after_3000_are_formatted() -> None:
    assert format_date(-86_400 * 365) == "Wed, 01 Jan 1969 00:00:00 GMT"
    assert "9999-12-31" in conflict_copy_name("a.txt", "v", 1 << 60)


def test_media_types_do_not_come_from_the_windows_registry() -> None:
    source = """
import mimetypes
mimetypes.knownfiles.clear()
mimetypes.MimeTypes.read_windows_registry = lambda self: self.add_type("wrong/type", ".pdf")
from aeorsync.node.api.bodies.media_types import content_type
print(mimetypes.guess_type("a.pdf")[0], content_type(None, "a.pdf", b""))
from aeorsync.client.private.store import _guess_media_type
print(_guess_media_type("/diary/a.pdf"))
"""
    output = subprocess.check_output([sys.executable, "-c", source], text=True, timeout=60)
    assert output.split() == ["wrong/type", "application/pdf", "application/pdf"]
