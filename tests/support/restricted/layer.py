"""Wraps the parts of the platform layer, so that they restrict the entries of some trees."""

import errno
import os
import re
import stat
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any, BinaryIO, Final, NamedTuple

from aeorsync.system import changes, files, volumes
from aeorsync.system.interface.changes import (
    ChangeFeed,
    FileChange,
    PathEvent,
    WatchedTree,
)
from aeorsync.system.interface.files import (
    MISSING_STAT,
    ExchangeUnsupportedError,
    FileInUseError,
    ImpossibleNameError,
    LocalMetadata,
    ModesUnsupportedError,
    StatFields,
    StrPath,
)
from aeorsync.system.interface.volumes import Capabilities
from tests.support.restricted import programs
from tests.support.restricted.systems import Capability, System

_PLACEHOLDER_DEVICE: Final = 0xC10D
"""The ``st_rdev`` that stands for the system's own placeholder flag."""
_STAT_NAMES: Final = [name for name in dir(os.stat_result) if name.endswith("time_ns")]


class _Entry(NamedTuple):
    """An entry, by the path that the Linux disk needs, and by an absolute one."""

    path: str
    absolute: str


def _absolute(target: StrPath | int, directory: int | None = None) -> str:
    if isinstance(target, int):
        return os.readlink(f"/proc/self/fd/{target}")  # noqa: PTH115
    path = os.fspath(target)
    if path.startswith("/"):
        return _join("", path)
    return _join(str(Path.cwd()) if directory is None else _absolute(directory), path)


def _join(parent: str, path: str) -> str:
    """Join and normalize as `Path` does, which is too slow to use for each system call."""
    joined = f"{parent}/{path}" if parent and not path.startswith("/") else path
    is_normal = "//" not in f"{joined}/" and "/./" not in f"/{joined}/" and joined
    return joined if is_normal else str(Path(parent, path))


def _error(kind: type[OSError], number: int, name: object = None) -> OSError:
    return kind(number, os.strerror(number), name)


class _RestrictedFiles:
    """Each public method replaces the function of the ``files`` part for entries in the trees."""

    def __init__(self, system: System, trees: re.Pattern[str]) -> None:
        self._system, self._trees = system, trees
        self._name_error = cache(system.name_error)
        self._real = SimpleNamespace(**vars(files))

    def _find(self, path: StrPath, directory: int | None = None, access: str = "") -> _Entry:
        """Look up a path as the system does, and require that no program denies the access."""
        absolute = _absolute(path, directory)
        tree = self._trees.match(absolute)
        names = os.fspath(path).split("/")
        first = max(0, len(names) - absolute[tree.end() :].count("/")) if tree else len(names)
        base = "" if directory is None else f"/proc/self/fd/{directory}"
        for at in range(first, len(names)):
            names[at] = self._look_up(
                _join(base, "/".join(names[:at])) if at else base or ".", names[at]
            )
        entry = _Entry("/".join(names), _join(base, "/".join(names)))
        if self._system.volume.has_mandatory_locks and programs.is_denied(entry.absolute, access):
            raise _error(FileInUseError, errno.EBUSY, os.fspath(path))
        return entry

    def _look_up(self, parent: str, name: str) -> str:
        if name in {"", "."}:
            return name
        if not self._system.has(Capability.ANY_NAME) and (reason := self._name_error(name)):
            raise ImpossibleNameError(errno.EINVAL, reason, name)
        if os.path.lexists(f"{parent}/{name}"):
            return name
        try:
            with os.scandir(parent) as entries:
                listed = [entry.name for entry in sorted(entries, key=os.DirEntry.inode)]
        except OSError:
            return name
        return self._system.look_up(name, listed)

    def _present(self, found: os.stat_result) -> os.stat_result:
        """Return metadata as the system shows it."""
        is_placeholder = programs.is_placeholder(found)
        mode = found.st_mode & ~stat.S_ISVTX if is_placeholder else found.st_mode
        if not self._system.has(Capability.MODES):
            mode = stat.S_IFMT(mode) | (0o755 if stat.S_ISDIR(mode) else 0o644)
        more = {name: self._system.round_time(getattr(found, name)) for name in _STAT_NAMES}
        more |= {name.removesuffix("_ns"): value / 1e9 for name, value in more.items()}
        more |= {"st_blocks": found.st_blocks, "st_rdev": _PLACEHOLDER_DEVICE * is_placeholder}
        ids = found.st_ino, found.st_dev, found.st_nlink, found.st_uid, found.st_gid
        seconds = (int(more[f"st_{kind}time"]) for kind in "amc")
        return os.stat_result((mode, *ids, found.st_size, *seconds), more)

    def _without_mode(self, options: dict[str, Any]) -> dict[str, Any]:
        keeps_mode = self._system.has(Capability.MODES)
        return {name: value for name, value in options.items() if keeps_mode or name != "mode"}

    # Opening and inspecting

    def open_directory(self, path: StrPath) -> int:
        return self._real.open_directory(self._find(path).path)

    def open_subdirectory(self, name: str, directory: int) -> int:
        if not self._name_error(name):
            with suppress(FileNotFoundError):  # an exact match needs no slow lookup
                return self._real.open_subdirectory(name, directory)
        return self._real.open_subdirectory(self._find(name, directory).path, directory)

    def open_beneath(self, _path: str, _directory: int) -> None:
        return None

    def open_to_read(self, path: StrPath, directory: int | None = None) -> int:
        return self._real.open_to_read(self._find(path, directory, "r").path, directory)

    def open_reader(self, path: StrPath) -> BinaryIO:
        reader = self._real.open_reader(self._find(path, None, "r").path)
        programs.download_if_placeholder(reader.fileno())
        return reader

    def create(self, path: StrPath, directory: int | None = None, **options: Any) -> int:
        found = self._find(path, directory).path
        return self._real.create(found, directory, **self._without_mode(options))

    def open_to_update(self, path: StrPath, directory: int | None = None, **options: Any) -> int:
        found = self._find(path, directory, "rw").path
        return self._real.open_to_update(found, directory, **self._without_mode(options))

    def stat(self, path: StrPath, directory: int | None = None, **options: bool) -> os.stat_result:
        found = self._find(path, directory).path
        return self._present(self._real.stat(found, directory, **options))

    def fstat(self, descriptor: int) -> os.stat_result:
        return self._present(self._real.fstat(descriptor))

    def stat_entries(self, names: Sequence[str], directory: int) -> list[StatFields]:
        def fields(name: str) -> StatFields:
            try:
                one = self.stat(name, directory)
            except FileNotFoundError:
                return MISSING_STAT
            return one.st_mode, one.st_size, one.st_mtime_ns, one.st_ctime_ns, one.st_ino

        return [*map(fields, names)]

    def birth_time_ns(self, path: str, directory: int) -> int | None:
        born = self._real.birth_time_ns(self._find(path, directory).path, directory)
        return born and self._system.round_time(born)

    def real_name(self, name: str, directory: int) -> str:
        is_alias = self._system.has_short_aliases and "~" in name
        return self._find(name, directory).path if is_alias else name

    def is_readable(self, name: str, directory: int) -> bool:
        return self._real.is_readable(self._find(name, directory).path, directory)

    def is_open_elsewhere(self, _descriptor: int) -> bool:
        return False

    def is_open_for_writing(self, descriptor: int) -> bool:
        return self._system.volume.detects_writers and self._real.is_open_for_writing(descriptor)

    def read_at(self, descriptor: int, size: int, offset: int) -> bytes:
        programs.download_if_placeholder(descriptor)
        return self._real.read_at(descriptor, size, offset)

    # Times, access and attributes

    def set_times(self, descriptor: int, mtime_ns: int) -> None:
        self._real.set_times(descriptor, self._system.round_time(mtime_ns))

    def set_mode(self, descriptor: int, mode: int) -> None:
        if not self._system.has(Capability.MODES):
            raise _error(ModesUnsupportedError, errno.EPERM)
        self._real.set_mode(descriptor, mode)

    def read_metadata(self, descriptor: int) -> LocalMetadata:
        found = self._real.read_metadata(descriptor)
        mode = self.fstat(descriptor).st_mode & 0o777
        attributes = found.attributes if self._system.has(Capability.ATTRIBUTES) else ()
        # Without modes, the Linux mode stands for the access list that a replacement inherits.
        flags = 0 if self._system.has(Capability.MODES) else found.mode
        return found._replace(mode=mode, attributes=attributes, flags=flags)

    def apply_metadata(self, descriptor: int, metadata: LocalMetadata) -> None:
        self._real.apply_metadata(descriptor, metadata)
        if metadata.flags:
            self._real.set_mode(descriptor, metadata.flags)

    def get_attribute(self, target: StrPath | int, name: str) -> bytes | None:
        has_attributes = self._system.has(Capability.ATTRIBUTES)
        return self._real.get_attribute(target, name) if has_attributes else None

    def list_attributes(self, target: StrPath | int) -> list[str]:
        has_attributes = self._system.has(Capability.ATTRIBUTES)
        return self._real.list_attributes(target) if has_attributes else []

    def set_attribute(self, target: StrPath | int, name: str, value: bytes) -> None:
        if not self._system.has(Capability.ATTRIBUTES):
            raise _error(OSError, errno.EOPNOTSUPP)
        self._real.set_attribute(target, name, value)

    # Names

    def make_directory(self, path: StrPath, directory: int | None = None, **options: Any) -> None:
        found = self._find(path, directory).path
        self._real.make_directory(found, directory, **self._without_mode(options))

    def make_symlink(self, target: str, name: str, directory: int) -> None:
        if not self._system.has(Capability.SYMLINKS):
            raise _error(OSError, errno.EOPNOTSUPP, name)
        self._real.make_symlink(target, self._find(name, directory).path, directory)

    def read_symlink(self, name: str, directory: int) -> str:
        return self._real.read_symlink(self._find(name, directory).path, directory)

    def remove(self, path: StrPath, directory: int | None = None) -> None:
        self._real.remove(self._find(path, directory, "d").path, directory)

    def remove_directory(self, path: StrPath, directory: int | None = None) -> None:
        self._real.remove_directory(self._find(path, directory).path, directory)

    def replace(self, *arguments: Any) -> None:
        self._rename(self._real.replace, "d", *arguments)

    def rename_no_replace(self, *arguments: Any) -> int:
        return self._rename(self._real.rename_no_replace, "", *arguments)

    def exchange(self, *arguments: Any) -> None:
        if not self._system.has(Capability.EXCHANGE):
            raise _error(ExchangeUnsupportedError, errno.EOPNOTSUPP)
        self._rename(self._real.exchange, "d", *arguments)

    def _rename(
        self,
        rename: Callable[..., Any],
        target_access: str,
        path: StrPath,
        to_path: StrPath,
        directory: int | None = None,
        to_directory: int | None = None,
    ) -> Any:
        source = self._find(path, directory, "d")
        target = self._find(to_path, to_directory, target_access)
        is_directory = Path(source.absolute).is_dir() and not Path(source.absolute).is_symlink()
        may_be_open = self._system.has(Capability.RENAMING_OPEN_DIRECTORIES)
        if is_directory and not may_be_open and programs.open_entries_below(source.absolute):
            raise _error(FileInUseError, errno.EBUSY, os.fspath(path))
        is_same = _absolute(source.path, directory) == _absolute(target.path, to_directory)
        new = Path(target.path).with_name(Path(to_path).name) if is_same else target.path
        return rename(source.path, new, directory, to_directory)


class _FeedWithoutCloseEvents:
    """A recursive feed that reports writes, but neither closed files nor kinds of renames."""

    is_recursive = True

    def __init__(self, open_feed: Callable[[Any], ChangeFeed], tree: WatchedTree) -> None:
        whole_tree = SimpleNamespace(
            open_directory=tree.open_directory,
            is_skipped=lambda _: False,
            reload_rules=lambda: None,
        )
        self._feed = open_feed(whole_tree)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._feed, name)

    def read(self) -> Iterable[PathEvent] | None:
        if (events := self._feed.read()) is None:
            return None
        return [
            (FileChange.CHANGED if kind is FileChange.RENAMED_INTO_PLACE else kind, path)
            for kind, path in events
            if kind is not FileChange.SAVED
        ]


def _subject(name: str, arguments: Sequence[Any]) -> str:
    """Return the absolute path of the entry that a call of the ``files`` part is about."""
    if name == "stat_entries":
        return _absolute(arguments[1])
    if name in {"replace", "rename_no_replace", "exchange"}:
        return _absolute(arguments[0], *arguments[2:3])
    first, second = (*arguments[name == "make_symlink" :], None)[:2]
    return _absolute(first, second if isinstance(second, int) else None)


@contextmanager
def restricting(system: System, *trees: Path) -> Iterator[None]:
    """Restrict directory trees during a block. A ``*`` in their paths matches any name.

    Other trees stay unrestricted. `volumes.name_error` has no directory, so it follows the
    system in the whole process: an unrestricted client that needs such names runs outside the
    block, or in another process.
    """
    choices = "|".join(re.escape(os.path.realpath(one)).replace(r"\*", "[^/]+") for one in trees)
    pattern = re.compile(f"(?:{choices})(?=/|$)")
    restricted, real_open_feed = _RestrictedFiles(system, pattern), changes.open_feed
    real_capabilities = volumes.capabilities

    def choose(name: str, inside: Callable[..., Any], outside: Callable[..., Any]) -> Any:
        def call(*arguments: Any, **options: Any) -> Any:
            try:
                is_inside = pattern.match(_subject(name, arguments))
            except OSError:  # a closed descriptor, which the real function reports
                is_inside = None
            return (inside if is_inside else outside)(*arguments, **options)

        return call

    def open_feed(tree: Any) -> Any:
        top = tree.open_directory("")
        is_inside = pattern.match(_absolute(top))
        os.close(top)
        return _FeedWithoutCloseEvents(real_open_feed, tree) if is_inside else real_open_feed(tree)

    def capabilities(top: int) -> Capabilities:
        """Keep the limits of a network share or a USB stick that a test simulates below."""
        below = real_capabilities(top)
        has_attributes = system.volume.has_attributes and below.has_attributes
        return system.volume._replace(is_network=below.is_network, has_attributes=has_attributes)

    def replace(part: object, name: str, function: object) -> None:
        stack.callback(setattr, part, name, getattr(part, name))
        setattr(part, name, function)

    with ExitStack() as stack:
        for name in (name for name in vars(_RestrictedFiles) if not name.startswith("_")):
            function = choose(name, getattr(restricted, name), getattr(files, name))
            replace(files, name, function)
        replace(files, "is_placeholder", lambda found: found.st_rdev == _PLACEHOLDER_DEVICE)
        replace(volumes, "capabilities", choose("capabilities", capabilities, real_capabilities))
        replace(volumes, "name_error", system.name_error)
        replace(changes, "open_feed", open_feed)
        replace(
            changes, "watch_access", choose("watch_access", lambda _: None, changes.watch_access)
        )
        yield
