"""Contract checks of the ``files`` part."""

import errno
import os
import stat
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from aeorsync.system import files, volumes
from aeorsync.system.checking import (
    NotSupportedError,
    missing_feature,
    opened_directory,
    require,
    require_error,
)
from aeorsync.system.interface.files import (
    MISSING_STAT,
    ExchangeUnsupportedError,
    FileDescriptor,
)

_BINARY: Final = b"line\nline\r\n\x1a\x00\xffend"
"""Text mode would change these bytes, or stop at the Ctrl-Z."""
_MTIME_NS: Final = 1_600_000_000 * 1_000_000_000
"""An even second, which FAT can store."""
_ATTRIBUTE: Final = "user.aeorsync.check"
_NO_SYMLINK_ERRNOS: Final = {errno.EPERM, errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP}
_MEBIBYTE: Final = 1 << 20
_MODE: Final = 0o640
_STAT_BLOCK_SIZE: Final = 512


def check_exclusive_creation(folder: Path) -> None:
    """Creating a file or directory never overwrites an entry."""
    with opened_directory(folder, file=b"old") as top:
        with require_error("a file was created twice", errno.EEXIST):
            os.close(files.create("file", top))
        with require_error("a directory replaced a file", errno.EEXIST):
            files.make_directory("file", top)
        os.close(files.open_to_update("file", top, create=True))
        require(_read("file", top) == b"old", "the file was changed")


def check_binary_content(folder: Path) -> None:
    """Bytes are written, appended and read back unchanged."""
    with opened_directory(folder, file=_BINARY) as top:
        with FileDescriptor(files.open_to_append(folder / "file")) as file:
            os.write(file, _BINARY)
        require(_read("file", top) == _BINARY * 2, "other bytes were read")
    with files.open_reader(folder / "file") as reader:
        require(reader.read() == _BINARY * 2, "other bytes were read from a stream")


def check_offsets(folder: Path) -> None:
    """Files are read and written at offsets, and truncated."""
    with FileDescriptor(files.create(folder / "file")) as file:
        require(files.write_at(file, [b"ab", memoryview(b"cd")], 2) > 0, "nothing was written")
        files.write_at(file, [b"c"], 4)
        files.write_at(file, [b"X"], 0)
        require(files.read_at(file, 5, 0) == b"X\0abc", "other bytes were read")
        os.ftruncate(file, 3)
        require(files.read_at(file, 10, 2) == b"a", "a read did not stop at the end")
        require(files.read_at(file, 10, 100) == b"", "bytes were read beyond the end")


def check_errors(folder: Path) -> None:
    """Errors tell missing, not empty and not a directory apart."""
    with opened_directory(folder, file=b"") as top:
        for call in (files.stat, files.open_to_read, files.open_to_update, files.remove):
            with require_error("a missing file was found", errno.ENOENT):
                call("missing", top)
        with require_error("a file was opened as a directory", errno.ENOTDIR):
            os.close(files.open_subdirectory("file", top))
        with require_error("a file was removed as a directory", errno.ENOTDIR):
            files.remove_directory("file", top)
        files.make_directory("full", top)
        os.close(files.create(folder / "full" / "file"))
        with require_error("a directory with a file was removed", errno.ENOTEMPTY, errno.EEXIST):
            files.remove_directory("full", top)


def check_listing(folder: Path) -> None:
    """Every listing of a directory is complete."""
    names = {f"{number:03} {'x' * 100}" for number in range(400)}  # exceeds a 64 KiB buffer
    with opened_directory(folder, **dict.fromkeys(names, b"")) as top:
        files.make_directory("inner", top)
        for _ in range(2):
            listed = [
                (entry.name, entry.is_dir(follow_symlinks=False))
                for entry in files.list_entries(top)
                if not entry.name.startswith(".")  # macOS adds such files on some volumes
            ]
            expected = [*((name, False) for name in sorted(names)), ("inner", True)]
            require(sorted(listed) == expected, "the listing differs from the directory")


def check_stat(folder: Path) -> None:
    """A path, a name and a descriptor give the same metadata."""
    with (
        opened_directory(folder, file=b"12345", other=b"x") as top,
        FileDescriptor(files.open_to_read("file", top)) as file,
    ):
        found = files.fstat(file)
        fields = found.st_mode, found.st_size, found.st_mtime_ns, found.st_ctime_ns, found.st_ino
        require(stat.S_ISREG(found.st_mode), "a file has another type")
        require(stat.S_ISDIR(files.fstat(top).st_mode), "a directory has another type")
        require(found.st_size == len(b"12345"), "the size is wrong")
        for other in (files.stat("file", top), files.stat(folder / "file")):
            require(os.path.samestat(found, other), "one file has two IDs")
        require(not os.path.samestat(found, files.stat("other", top)), "two files have one ID")
        batch = files.stat_entries(["missing", "file"], top)
        require(batch == [MISSING_STAT, fields], "a batch gives other metadata")
        require(not files.is_placeholder(found), "a new file counts as a placeholder")
        require(not files.is_encrypted_and_locked(top), "a new directory counts as locked")
        require(files.is_readable("file", top), "a new file counts as unreadable")


def check_times(folder: Path) -> None:
    """The modification time can be set."""
    with opened_directory(folder, file=b"x") as top:
        with FileDescriptor(files.open_to_read("file", top)) as file:
            files.set_times(file, _MTIME_NS)
        require(files.stat("file", top).st_mtime_ns == _MTIME_NS, "another time was stored")


def check_change_time(folder: Path) -> None:
    """An edit is visible even if it restores the modification time."""
    with opened_directory(folder, file=b"x") as top:
        expected = volumes.capabilities(top).has_change_time
        if expected is not False:
            with FileDescriptor(files.open_to_update("file", top)) as file:
                files.set_times(file, _MTIME_NS)
            if files.stat("file", top).st_ctime_ns != _MTIME_NS:
                return
        require(not expected, "the change time follows the modification time")
    raise NotSupportedError("no change time, so files are read before they are replaced")


def check_birth_time(folder: Path) -> None:
    """The birth time survives a rename."""
    with opened_directory(folder, file=b"x") as top:
        born = files.birth_time_ns("file", top)
        if born is None:
            raise NotSupportedError("no birth times")
        files.rename_no_replace("file", "renamed", top, top)
        require(files.birth_time_ns("renamed", top) == born, "the birth time changed")


def check_rename_no_replace(folder: Path) -> None:
    """A rename to a free name never overwrites an entry."""
    with opened_directory(folder, one=b"1", two=b"2") as top:
        with require_error("a file was overwritten", errno.EEXIST):
            files.rename_no_replace("one", "two", top, top)
        files.make_directory("inner", top)
        files.make_directory("empty", top)
        with require_error("a directory was overwritten", errno.EEXIST):
            files.rename_no_replace(folder / "inner", folder / "empty")
        require((_read("one", top), _read("two", top)) == (b"1", b"2"), "a file was changed")
        inode = files.stat("one", top).st_ino
        with FileDescriptor(files.open_subdirectory("inner", top)) as inner:
            inode = files.rename_no_replace("one", "moved", top, inner) or inode
            require(_read("moved", inner) == b"1", "the file did not arrive")
        require(files.stat_entries(["one"], top) == [MISSING_STAT], "the old name remains")
        is_same = files.stat("inner/moved", top).st_ino == inode
        require(is_same or not volumes.capabilities(top).has_stable_inodes, "the file ID changed")


def check_replace(folder: Path) -> None:
    """A rename can replace a file."""
    with opened_directory(folder, one=b"1", two=b"2", three=b"3") as top:
        files.replace("one", "two", top, top)
        files.replace(folder / "two", folder / "three")
        require(_read("three", top) == b"1", "the file was not replaced")
        require(files.stat_entries(["one", "two"], top) == [MISSING_STAT] * 2, "old names remain")


def check_exchange(folder: Path) -> None:
    """Two files swap their names atomically."""
    with opened_directory(folder, one=b"1", two=b"2") as top:
        try:
            files.exchange("one", "two", top, top)
        except ExchangeUnsupportedError:
            require((_read("one", top), _read("two", top)) == (b"1", b"2"), "a file was changed")
            raise NotSupportedError("files are replaced with two renames") from None
        require((_read("one", top), _read("two", top)) == (b"2", b"1"), "they were not swapped")


def check_open_files_block_nobody(folder: Path) -> None:
    """A file that aeorsync is reading can be saved by others."""
    with (
        opened_directory(folder, file=b"old", saved=b"new") as top,
        FileDescriptor(files.open_to_read("file", top)),
        files.open_reader(folder / "file"),
    ):
        # Plain calls, in the order in which Word saves a document.
        with (folder / "file").open("r+b") as writer:
            writer.write(b"OLD")
        (folder / "file").rename(folder / "backup")
        (folder / "saved").rename(folder / "file")
        (folder / "backup").unlink()
        require(_read("file", top) == b"new", "the saved file is not in place")


def check_open_writer(folder: Path) -> None:
    """A file that a program has open for writing is recognized."""
    with (
        opened_directory(folder, file=b"x") as top,
        FileDescriptor(files.open_to_read("file", top)) as file,
    ):
        files.ensure_next_write_updates_times(file)
        require(not files.is_open_for_writing(file), "a writer is reported without one")
        with (folder / "file").open("ab"):
            if not files.is_open_for_writing(file):
                raise missing_feature("open writers cannot be detected", folder)
        require(not files.is_open_for_writing(file), "a writer is reported after it has closed")


def check_open_directory_is_stable(folder: Path) -> None:
    """An open directory is not confused with one that took its name."""
    files.make_directory(folder / "inner")
    with opened_directory(folder) as top, opened_directory(folder / "inner") as inner:
        try:
            files.rename_no_replace("inner", "moved", top, top)
        except OSError as error:
            if error.errno in {errno.EBUSY, errno.EACCES}:
                return  # then no other directory can take its name
            raise
        files.make_directory("inner", top)
        os.close(files.create("file", inner))
        require((folder / "moved" / "file").exists(), "a file went into the other directory")


def check_real_path(folder: Path) -> None:
    """The path and the name of an open entry can be found."""
    name = "A long name.text"
    with opened_directory(folder, **{name: b""}) as top:
        found = Path(files.real_path(top))
        require(found.is_absolute() and (found / name).exists(), "the path leads elsewhere")
        require(files.real_name(name, top) == name, "the name is another one")


def check_long_paths(folder: Path) -> None:
    """Paths can be longer than 260 characters."""
    name = "d" * 100
    with ExitStack() as stack:
        top = inner = stack.enter_context(opened_directory(folder))
        for _ in range(3):
            files.make_directory(name, inner)
            stack.callback(files.remove_directory, name, inner)
            inner = stack.enter_context(FileDescriptor(files.open_subdirectory(name, inner)))
        path = "/".join([name] * 3)
        for found in (files.stat(path, top), files.stat(folder / path)):
            require(os.path.samestat(found, files.fstat(inner)), "the path leads elsewhere")


def check_symlinks_are_not_followed(folder: Path) -> None:
    """Symlinks are stored, and are never followed."""
    with opened_directory(folder, file=b"x") as top:
        files.make_directory("inner", top)
        expected = volumes.capabilities(top).has_symlinks
        try:
            files.make_symlink("file", "link", top)
        except OSError as error:
            if expected or error.errno not in _NO_SYMLINK_ERRNOS:
                raise
            raise NotSupportedError("symlinks stay on the server") from None
        files.make_symlink("inner", "inner link", top)
        require(files.read_symlink("link", top) == "file", "the target changed")
        require(stat.S_ISLNK(files.stat("link", top).st_mode), "stat followed a symlink")
        for call in (files.open_to_read, files.open_to_update):
            with require_error("a symlink to a file was opened", errno.ELOOP):
                os.close(call("link", top))
        with require_error("a symlink to a directory was opened", errno.ELOOP, errno.ENOTDIR):
            os.close(files.open_subdirectory("inner link", top))
        if (opened := files.open_beneath("inner link", top)) is not None:
            os.close(opened)
        require(opened is None, "a path through a symlink was opened")
        if volumes.capabilities(top).has_symlink_times:
            files.set_symlink_times("link", top, _MTIME_NS)
            require(files.stat("file", top).st_mtime_ns != _MTIME_NS, "the target's time changed")
        files.remove("link", top)
        require(_read("file", top) == b"x", "removing a symlink changed its target")


def check_modes(folder: Path) -> None:
    """Permission bits are stored."""
    with FileDescriptor(files.create(folder / "file")) as file:
        for mode in (0o755, _MODE):
            with suppress(PermissionError):
                files.set_mode(file, mode)
            if stat.S_IMODE(files.fstat(file).st_mode) != mode:
                require(not _must_store_modes(file), "other bits were stored")
                raise NotSupportedError("the server keeps its permission bits")


def check_private_entries(folder: Path) -> None:
    """Files and directories can be restricted to their owner."""
    files.make_directory(folder / "inner", private=True)
    with (
        opened_directory(folder / "inner") as inner,
        FileDescriptor(files.create(folder / "private", private=True)) as private,
        FileDescriptor(files.create(folder / "later")) as later,
    ):
        if not files.is_private(private):
            must_restrict = (
                _must_store_modes(private) or volumes.capabilities(inner).has_access_lists
            )
            require(not must_restrict, "others can open a private file")
            raise NotSupportedError("no access control; store no keys on this volume")
        require(files.is_private(inner), "others can open a private directory")
        files.make_private(later)
        require(files.is_private(later), "others can open a file that was made private")


def check_attributes(folder: Path) -> None:
    """Extended attributes are stored, listed and removed."""
    with opened_directory(folder) as top:
        try:
            files.set_attribute(top, _ATTRIBUTE, _BINARY)
        except OSError:
            # Even ext4 and tmpfs can be configured without them.
            raise NotSupportedError("folders are marked with files instead") from None
        require(files.get_attribute(folder, _ATTRIBUTE) == _BINARY, "another value was stored")
        require(_ATTRIBUTE in files.list_attributes(top), "the attribute is not listed")
        files.remove_attribute(folder, _ATTRIBUTE)
        require(files.get_attribute(top, _ATTRIBUTE) is None, "the attribute was not removed")


def check_inherited_metadata(folder: Path) -> None:
    """A replacement inherits the access list and the attributes."""
    with (
        FileDescriptor(files.create(folder / "old", private=True)) as old,
        FileDescriptor(files.create(folder / "new")) as new,
    ):
        with suppress(OSError):
            files.set_attribute(old, _ATTRIBUTE, b"tag")
        metadata = files.read_metadata(old)
        files.apply_metadata(new, metadata)
        with suppress(PermissionError):
            files.set_mode(new, metadata.mode)
        require(files.is_private(new) == files.is_private(old), "the access differs")
        tags = {files.get_attribute(file, _ATTRIBUTE) for file in (old, new)}
        require(len(tags) == 1, "an attribute was lost")


def check_preallocation(folder: Path) -> None:
    """Disk space can be reserved."""
    with FileDescriptor(files.create(folder / "file")) as file:
        os.write(file, b"x")
        files.preallocate(file, 1, _MEBIBYTE)
        found = files.fstat(file)
        require(found.st_size == _MEBIBYTE + 1, "the file has another size")
        require(files.read_at(file, 3, 0) == b"x\0\0", "the content changed")
        blocks = getattr(found, "st_blocks", None)
        if blocks is not None and blocks * _STAT_BLOCK_SIZE < _MEBIBYTE:
            raise NotSupportedError("the volume does not allocate blocks for zeros")


def check_syncing(folder: Path) -> None:
    """Files and directories can be flushed to the drive."""
    with opened_directory(folder) as top:
        with FileDescriptor(files.create("file", top)) as file:
            os.write(file, _BINARY)
            files.drop_cache(file)
            files.start_writeback(file, 0, len(_BINARY))
            files.sync_file(file)
            files.sync_in_batch(file)
        files.finish_batch(top)
        with FileDescriptor(files.open_to_read("file", top)) as file:
            files.sync_file_and_metadata(file)
        files.sync_directory(top)
        require(_read("file", top) == _BINARY, "the content changed")


def _must_store_modes(descriptor: int) -> bool:
    volume = volumes.capabilities(descriptor)
    return volume.has_modes and not volume.is_network  # there it depends on the server


def _read(name: str, directory: int) -> bytes:
    with FileDescriptor(files.open_to_read(name, directory)) as file:
        return files.read_at(file, _MEBIBYTE, 0)
