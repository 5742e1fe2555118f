"""What only the Windows implementation of files and volumes has to get right."""

import _winapi
import ctypes
import errno
import mmap
import os
import stat
from contextlib import contextmanager
from pathlib import Path

import pytest

from aeorsync.system import files, volumes
from aeorsync.system.interface.files import (
    MISSING_STAT,
    FileInUseError,
    ImpossibleNameError,
)
from aeorsync.system.windows import access, entries, handles, native, security
from aeorsync.system.windows.volumes import capabilities_of_type

READ, WRITE = 0x80000000, 0x40000000
JUNCTION_TAG, SYMLINK_TAG, DEDUP_TAG, CLOUD_TAG = 0xA0000003, 0xA000000C, 0x80000013, 0x9000001A
READ_ONLY, HIDDEN = stat.FILE_ATTRIBUTE_READONLY, stat.FILE_ATTRIBUTE_HIDDEN
SHORTEN_TYPES = (ctypes.c_ulong, ctypes.c_wchar_p, ctypes.c_void_p, ctypes.c_ulong)


@contextmanager
def closing(descriptor: int):
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def held(path: Path, rights: int = READ | WRITE, share: int = 1) -> handles.Handle:
    """Open a file as another program would; by default like Word."""
    return handles.Handle(_winapi.CreateFile(str(path), rights, share, 0, 3, 0, 0))


@pytest.fixture
def folder(tmp_path: Path):
    (tmp_path / "a").write_bytes(b"old")
    (tmp_path / "b").write_bytes(b"new")
    with closing(files.open_directory(tmp_path)) as descriptor:
        yield descriptor


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    slept = []
    monkeypatch.setattr(handles.time, "sleep", slept.append)
    return slept


@pytest.fixture(params=["NTFS", "FAT"])
def _with_and_without_posix_semantics(request, monkeypatch: pytest.MonkeyPatch) -> None:
    real = handles.set_information

    def set_information(handle, kind, *rest):
        if request.param == "FAT" and kind in {64, 65}:
            raise native.status_error(0xC000000D)
        real(handle, kind, *rest)

    monkeypatch.setattr(handles, "set_information", set_information)


def names_in(folder: int) -> list[str]:
    return sorted(entry.name for entry in files.list_entries(folder))


@pytest.mark.parametrize("name", ["..\\x", "../x", "..", "a:b", "NUL", "con.txt", "a.", "a ", "*"])
def test_an_impossible_name_never_reaches_the_system(folder, monkeypatch, name) -> None:
    monkeypatch.setattr(handles, "_create_file", None)
    for call in (
        *(files.create, files.stat, files.make_directory, files.open_to_read, files.real_name),
        *(files.open_subdirectory, files.open_to_update, files.remove, files.remove_directory),
        lambda name, folder: files.replace("a", name, folder, folder),
        lambda name, folder: files.rename_no_replace("a", name, folder, folder),
    ):
        with pytest.raises(ImpossibleNameError):
            call(name, folder)


@pytest.mark.parametrize("name", ["ab:c", "NUL", "a.", "x \\y"])
def test_an_impossible_name_in_a_whole_path_is_refused(tmp_path, name) -> None:
    with pytest.raises(ImpossibleNameError):
        files.create(f"{tmp_path}\\{name}")
    assert list(tmp_path.iterdir()) == []


def test_descriptors_are_binary_and_not_inherited(folder, tmp_path) -> None:
    data = b"a\nb\r\n\x1ac"
    with closing(files.create("c", folder)) as file:
        os.write(file, data)
        assert not os.get_inheritable(file)
    with closing(files.open_to_append(tmp_path / "c")) as file:
        os.write(file, data)
        files.sync_file(file)
    with closing(files.open_to_read("c", folder)) as file:
        assert os.read(file, 99) == files.read_at(file, 99, 0) == data * 2
        assert files.read_at(file, 5, 99) == b""


def test_a_path_may_be_longer_than_260_characters(tmp_path) -> None:
    deep = tmp_path / ("d" * 200) / ("e" * 200)
    files.make_directory(deep.parent)
    files.make_directory(deep)
    with closing(files.create(deep / "f")) as file:
        assert files.real_path(file).endswith(f"{deep.name}\\f")
    files.replace(deep / "f", deep / "g")
    files.remove(deep / "g")
    files.remove_directory(deep)


def test_our_reader_does_not_block_a_save_by_rename(folder, tmp_path) -> None:
    with files.open_reader(tmp_path / "a") as reader, closing(files.open_to_read("a", folder)):
        with held(tmp_path / "a"):
            pass
        (tmp_path / "a").rename(tmp_path / "backup")
        (tmp_path / "b").rename(tmp_path / "a")
        (tmp_path / "backup").unlink()
        assert reader.read() == b"old"
    assert names_in(folder) == ["a"]


@pytest.mark.usefixtures("_with_and_without_posix_semantics")
def test_a_file_in_use_is_retried_for_a_second_and_kept(folder, tmp_path, pauses) -> None:
    with held(tmp_path / "a", share=0):
        assert files.stat("a", folder).st_size == 3
        assert files.is_readable("a", folder)
        for call in (
            lambda: files.open_to_read("a", folder),
            lambda: files.remove("a", folder),
            lambda: files.replace("b", "a", folder, folder),
            lambda: files.rename_no_replace("a", "c", folder, folder),
        ):
            pauses.clear()
            with pytest.raises(FileInUseError) as raised:
                call()
            assert (raised.value.errno, sum(pauses)) == (errno.EBUSY, pytest.approx(1))
    assert ((tmp_path / "a").read_bytes(), names_in(folder)) == (b"old", ["a", "b"])


def test_a_virus_scanner_that_lets_go_causes_no_error(folder, tmp_path, monkeypatch) -> None:
    scanner = held(tmp_path / "a", READ)
    monkeypatch.setattr(handles.time, "sleep", lambda _: native.close_handle(scanner))
    files.replace("b", "a", folder, folder)
    assert (tmp_path / "a").read_bytes() == b"new"


def test_a_writer_is_detected_also_through_a_mapping(folder, tmp_path) -> None:
    with closing(files.open_to_read("a", folder)) as file:
        with held(tmp_path / "a", READ, 7):
            assert not files.is_open_for_writing(file)
        with held(tmp_path / "a", WRITE, 7):
            assert files.is_open_for_writing(file)
        with closing(files.open_to_update("a", folder)) as writer:
            mapping = mmap.mmap(writer, 0)
        with mapping:
            assert files.is_open_for_writing(file)
        assert not files.is_open_for_writing(file)


@pytest.mark.usefixtures("_with_and_without_posix_semantics")
def test_read_only_blocks_neither_replacing_nor_deleting(folder, tmp_path) -> None:
    files.make_directory("d", folder)
    for name in "abd":
        (tmp_path / name).chmod(stat.S_IREAD)
    files.replace("b", "a", folder, folder)
    assert (tmp_path / "a").read_bytes() == b"new"
    files.remove("a", folder)
    files.remove_directory("d", folder)
    assert names_in(folder) == []


def test_a_read_only_descriptor_sets_times_and_syncs(folder, tmp_path) -> None:
    (tmp_path / "a").chmod(stat.S_IREAD)
    with closing(files.open_to_read("a", folder)) as file:
        files.set_times(file, 1_500_000_000_123_456_789)
        files.sync_file_and_metadata(file)
    files.sync_directory(folder)
    found = files.stat("a", folder)
    assert found.st_mtime_ns == 1_500_000_000_123_456_700
    assert found.st_ctime_ns > found.st_mtime_ns
    assert found.st_file_attributes & READ_ONLY


def test_a_date_that_fat_refuses_becomes_its_nearest_date(folder, monkeypatch) -> None:
    real = handles.set_file_times

    def set_file_times(handle, ticks):
        if ticks < entries.EPOCH_TICKS + 315_532_800 * 10**7:
            raise native.status_error(0xC000000D)
        real(handle, ticks)

    monkeypatch.setattr(handles, "set_file_times", set_file_times)
    with closing(files.open_to_update("a", folder)) as file:
        files.set_times(file, 0)
        assert files.fstat(file).st_mtime == 315_532_800 + 86_400


def test_a_replacement_inherits_hidden_and_read_only(folder, tmp_path) -> None:
    files.hide("a", folder)
    (tmp_path / "a").chmod(stat.S_IREAD)
    with closing(files.open_to_read("a", folder)) as old:
        metadata = files.read_metadata(old)
    assert metadata.acl
    with closing(files.create("c", folder)) as new:
        files.apply_metadata(new, metadata)
        files.set_times(new, 10**18)
        files.sync_file(new)
    assert files.stat("c", folder).st_file_attributes & (HIDDEN | READ_ONLY) == HIDDEN | READ_ONLY


def test_private_entries_admit_only_their_owner(folder) -> None:
    files.make_directory("d", folder, private=True)
    with (
        closing(files.open_subdirectory("d", folder)) as directory,
        closing(files.create("c", folder, private=True)) as created,
        closing(files.open_to_read("a", folder)) as changed,
    ):
        files.make_private(changed)
        assert all(map(files.is_private, (directory, created, changed)))
        assert files.is_own(created)
        assert files.is_own("c", folder)


def test_entries_of_a_shared_folder_can_be_made_private(tmp_path) -> None:
    shared = tmp_path / "shared"
    everyone = security.build_descriptor("D:(A;OICI;FA;;;WD)")
    with handles.open_raw(
        handles.locate(shared), 0, handles.DIRECTORY, handles.CREATE, security=everyone
    ):
        (shared / "file").touch()
        (shared / "folder").mkdir()
    for entry in shared.iterdir():
        with closing(files.open_to_read(entry)) as descriptor:
            assert not files.is_private(descriptor)
            files.make_private(descriptor)
            assert files.is_private(descriptor)


@pytest.mark.parametrize(
    ("sddl", "is_private"),
    [
        ("D:P(A;;FA;;;{me})(A;;FA;;;SY)(A;;FA;;;BA)(D;;FA;;;BG)", True),
        ("D:(A;;FA;;;{me})(A;;FR;;;BU)", False),
        ("D:(A;;FA;;;{me})(A;OICIIO;FR;;;WD)", False),
        ("O:WDD:(A;;FA;;;WD)", False),
        ("O:{me}", False),
    ],
)
def test_an_access_list_for_other_users_is_not_private(sddl, is_private) -> None:
    descriptor = security.build_descriptor(sddl.format(me=security.current_user_sid()))
    assert access.admits_only_owner(descriptor) is is_private


def test_an_exe_file_is_not_guessed_to_be_executable(folder) -> None:
    os.close(files.create("tool.exe", folder))
    assert files.stat("tool.exe", folder).st_mode == stat.S_IFREG | 0o644


def test_only_name_surrogates_are_links() -> None:
    tags = (JUNCTION_TAG, SYMLINK_TAG, DEDUP_TAG, CLOUD_TAG)
    kinds = [stat.S_IFMT(entries.mode_of(stat.FILE_ATTRIBUTE_REPARSE_POINT, tag)) for tag in tags]
    assert kinds == [stat.S_IFLNK, stat.S_IFLNK, stat.S_IFREG, stat.S_IFREG]


def test_a_junction_is_never_entered_and_a_deduplicated_file_is_read(folder, monkeypatch) -> None:
    files.make_directory("d", folder)
    monkeypatch.setattr(handles, "read_reparse_tag", lambda *_: JUNCTION_TAG)
    with pytest.raises(OSError, match="junction") as raised:
        files.open_subdirectory("d", folder)
    assert raised.value.errno == errno.ELOOP
    monkeypatch.setattr(handles, "read_reparse_tag", lambda *_: DEDUP_TAG)
    options = record_options(monkeypatch)
    with closing(files.open_to_read("a", folder)) as file:
        assert os.read(file, 9) == b"old"
    assert [bool(one & handles.NO_FOLLOW) for _, one in options] == [True, False]


def record_options(monkeypatch) -> list[tuple[int, int]]:
    calls, real = [], handles._create_file
    monkeypatch.setattr(
        handles, "_create_file", lambda *given: calls.append((given[1], given[8])) or real(*given)
    )
    return calls


def test_stat_cannot_download_a_cloud_placeholder(folder, monkeypatch) -> None:
    options = record_options(monkeypatch)
    assert not files.is_placeholder(files.stat("a", folder))
    assert options == [(handles.READ_ATTRIBUTES, handles.NO_FOLLOW | handles.NO_RECALL)]
    online_only = entries.ListedEntry("a", 0x400400, CLOUD_TAG, 9, (1, 1, 1))
    assert files.is_placeholder(entries._build_stat(online_only, 1, 1, 1))


def test_an_entry_that_cannot_be_opened_is_not_missing(folder, tmp_path, monkeypatch) -> None:
    real = handles.open_raw

    def open_raw(location, *rest, **options):
        if location.path.rpartition("\\")[2] == "a":
            raise native.os_error(32)
        return real(location, *rest, **options)

    monkeypatch.setattr(handles, "open_raw", open_raw)
    present, missing = files.stat_entries(["a", "gone"], folder)
    assert (present[1], files.stat(tmp_path / "a").st_size, missing) == (3, 3, MISSING_STAT)


def test_an_unreachable_file_server_is_not_a_missing_file() -> None:
    assert not any(isinstance(native.os_error(code), FileNotFoundError) for code in (21, 53, 67))


def test_a_short_alias_is_resolved_to_the_real_name(folder, tmp_path) -> None:
    (tmp_path / "Report of the year.docx").touch()
    shorten = native.declare("kernel32", "GetShortPathNameW", *SHORTEN_TYPES)
    buffer = ctypes.create_unicode_buffer(999)
    shorten(str(tmp_path / "Report of the year.docx"), buffer, len(buffer))
    assert files.real_name(Path(buffer.value).name, folder) == "Report of the year.docx"
    with pytest.raises(FileNotFoundError):
        files.real_name("missing", folder)


def test_a_rename_to_another_spelling_of_a_name_is_refused(folder) -> None:
    for taken in ("A", "B"):
        with pytest.raises(FileExistsError):
            files.rename_no_replace("a", taken, folder, folder)
    assert files.rename_no_replace("a", "c", folder, folder) == 0
    assert names_in(folder) == ["b", "c"]


def test_a_rename_on_fat_reports_the_new_file_id(folder, monkeypatch) -> None:
    monkeypatch.setattr(entries, "read_stable_id", lambda _: None)
    assert files.rename_no_replace("a", "c", folder, folder) == files.stat("c", folder).st_ino


def test_refs_file_ids_that_differ_in_either_half_stay_distinct() -> None:
    inodes = {entries.fold_file_id(low, high) for low in (1, 2) for high in (0, 1, 2)}
    assert (len(inodes), max(inodes) < 1 << 64) == (6, True)


def test_errors_have_their_posix_meaning(folder, tmp_path) -> None:
    files.make_directory("d", folder)
    (tmp_path / "d/x").touch()
    for number, call in (
        (errno.EEXIST, lambda: files.create("d", folder)),
        (errno.EEXIST, lambda: files.make_directory("a", folder)),
        (errno.EEXIST, lambda: files.make_directory(tmp_path.anchor)),
        (errno.EISDIR, lambda: files.remove("d", folder)),
        (errno.EISDIR, lambda: files.replace("a", "d", folder, folder)),
        (errno.ENOTDIR, lambda: files.remove_directory("a", folder)),
        (errno.ENOTDIR, lambda: files.open_subdirectory("a", folder)),
        (errno.ENOTEMPTY, lambda: files.remove_directory("d", folder)),
        (errno.ENOENT, lambda: files.stat("d/y/z", folder)),
    ):
        with pytest.raises(OSError) as raised:
            call()
        assert raised.value.errno == number


def test_a_listing_is_complete_and_repeatable(folder) -> None:
    wanted = [f"{number:03}ü😀{'x' * 200}" for number in range(200)]
    for name in wanted:
        os.close(files.create(name, folder))
    assert names_in(folder) == names_in(folder) == [*wanted, "a", "b"]


def test_a_volume_reports_its_space_and_one_location_for_a_folder(folder, tmp_path) -> None:
    assert 0 < volumes.space(tmp_path).free <= volumes.space(folder).total
    location = volumes.physical_location(str(tmp_path))
    assert location == volumes.physical_location(str(tmp_path).upper())
    assert location[1].endswith(f"/{tmp_path.name}")
    assert volumes.capabilities(folder) == capabilities_of_type("NTFS", is_remote=False)


def test_ids_and_change_times_are_trusted_only_on_local_ntfs() -> None:
    fat, server = (capabilities_of_type(one, is_remote=one == "NTFS") for one in ("exFAT", "NTFS"))
    assert (fat.has_stable_inodes, fat.has_change_time) == (False, False)
    assert (server.has_stable_inodes, server.has_change_time) == (False, None)


def test_the_hidden_junctions_that_windows_puts_into_documents_are_not_listed(
    folder, monkeypatch
) -> None:
    system = HIDDEN | stat.FILE_ATTRIBUTE_SYSTEM
    listed = [
        entries.ListedEntry(name, attributes, tag, 0, (0, 0, 0))
        for name, attributes, tag in (
            ("My Music", system, JUNCTION_TAG),
            ("cloud file", system, CLOUD_TAG),
            ("own junction", HIDDEN, JUNCTION_TAG),
        )
    ]
    monkeypatch.setattr(entries, "_list", lambda _: iter(listed))
    assert names_in(folder) == ["cloud file", "own junction"]
    assert list(files.list_entries(folder, with_system_links=True)) == listed


def test_a_private_entry_on_a_file_server_admits_the_account_that_owns_it_there(
    folder, monkeypatch
) -> None:
    account, admitted = "S-1-5-21-1-2-3-1001", []

    def record(_, descriptor: bytes, **__) -> None:
        admitted.append({*access._admitted_sids(access._access_list_of(descriptor))})

    on_server = security.build_descriptor(f"O:{account}")
    monkeypatch.setattr(access, "_read_descriptor", lambda _: on_server)
    monkeypatch.setattr(access, "_write_access_list", record)
    os.close(files.create("local", folder, private=True))
    monkeypatch.setattr(volumes, "is_on_file_server", lambda _: True)
    os.close(files.create("public", folder))
    assert not admitted
    os.close(files.create("c", folder, private=True))
    files.make_directory("d", folder, private=True)
    record(0, security.owner_only_descriptor())  # what remains if the server refuses the change
    me = security.current_user_sid()
    assert admitted == [{me, account}, {me, account}, {me, security.OWNER_RIGHTS}]
