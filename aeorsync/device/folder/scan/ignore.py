"""Ignore rules: patterns in gitignore syntax that exclude paths from sync.

    source                          applies to                  precedence
    ------                          ----------                  ----------
    temporary names (`temp_names`)  the whole folder            always ignored
    desktop trash directories       the whole folder            always ignored
    other tools' trash and state    the whole folder            always ignored
    ``--exclude``                   the whole folder            before any ignore file
    ``.aeorsyncignore`` in a        that directory and below    deeper files first
    directory (an *ignore file*)
    ``--include``                   the whole folder            only matches are synced, and a
                                                                directory includes its contents
    lock files and system files     the whole folder            after all other rules
    (`program_files`)
    a disk's ``lost+found``         the top directory           after all other rules
    automatic exclusions            at and below the path       always ignored
    (`local_checks.exclusions`)
    nested private folders          at and below the folder     always ignored

As in git, the last matching pattern of an ignore file decides, and the contents of an ignored
directory cannot be included again. The ignore file itself is synced, so its patterns are shared.

An ignored path is never uploaded, deleted or overwritten, on either side. The ledger drops its
synced state. If the path is included again later, both sides are compared again and nothing
appears to have been deleted. Local files are then uploaded only with the user's consent
(`plan.withheld`).

If an ignore file cannot be read reliably, it is unknown what it protects, so its directory is
*closed*: nothing in it is synced, and no synced state is dropped. Only the ignore file itself is
synced, so that it can be repaired on any machine.

A scan passes the rules down as it walks. `PathFilter` finds the rules for any path, including one
that exists only on the server.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, Self

import msgspec
from msgspec.structs import replace

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.hashing import content_hash
from aeorsync.core.temporary_names import find_other_tool_data, is_desktop_trash
from aeorsync.core.text import decode_text
from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.disk.directory import Directory, EntryChangedError
from aeorsync.device.folder.disk.root import DiskError, ParentGoneError, SafeRoot
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Problem, ProblemReason
from aeorsync.device.folder.scan import patterns, program_files
from aeorsync.device.folder.scan.patterns import Patterns
from aeorsync.errors import BadRequestError
from aeorsync.runtime import clock, private_marker
from aeorsync.system import files
from aeorsync.system.interface.files import FileInUseError

IGNORE_FILE_NAME: Final = ".aeorsyncignore"
MAX_FILE_SIZE: Final = 1 << 20
"""Maximum size of an ignore file in bytes."""
QUIET_S: Final = 2.0
"""Where writers cannot be detected, an ignore file is complete once it is unchanged so long."""
_MAX_QUIET_WAITS: Final = 3
_complete_contents: Final[dict[tuple[str, str, str], bytes]] = {}
"""The hash of each ignore file when it last had no writer, by the root's tag, folder and name."""

_RULES_VERSION: Final = b"4"
"""Change this whenever the scan starts to interpret the same patterns differently."""
_CACHE_SIZE: Final = 4096
_TRASH_PREFIXES: Final = (".local/", ".local/share/", ".sync/")


class ExclusionTree(msgspec.Struct, frozen=True):
    """The paths below a directory that are excluded regardless of the patterns.

    Attributes:
        children: The exclusions below each entry, by name. None if the entry itself is excluded.
    """

    children: Mapping[str, ExclusionTree | None] = {}

    @classmethod
    def from_paths(cls, paths: Iterable[str]) -> ExclusionTree:
        """Build the tree from paths relative to the directory."""
        names: dict[str, list[str] | None] = {}
        for path in paths:
            name, slash, rest = path.partition("/")
            below = names.setdefault(name, [])
            if not slash:
                names[name] = None
            elif below is not None:
                below.append(rest)
        return cls(
            {name: None if rest is None else cls.from_paths(rest) for name, rest in names.items()}
        )


_NO_EXCLUSIONS: Final = ExclusionTree()


class _PatternLevel(msgspec.Struct, frozen=True):
    """Patterns that apply to a directory and everything below it.

    Attributes:
        relative_path: The path from the patterns' directory to the current directory, with a
            trailing slash.
    """

    patterns: Patterns
    relative_path: str = ""

    def verdict(self, name: str, *, is_folder: bool) -> bool | None:
        """Return True if an entry is ignored, False if re-included, None if nothing matches."""
        return self.patterns.verdict(self.relative_path, name, is_folder=is_folder)

    def for_subdirectory(self, name: str) -> _PatternLevel:
        """Return the same patterns for a folder in this one."""
        return _PatternLevel(self.patterns, f"{self.relative_path}{name}/")


class _UnreadableRulesError(Exception):
    """An ignore file cannot be read reliably."""

    def __init__(self, why: ProblemReason, reason: str) -> None:
        super().__init__(reason)
        self.reason_code = why


class Ignore(msgspec.Struct, frozen=True):
    """The ignore rules of one directory.

    `parse` creates the rules of the root, and `for_subdirectory` creates the others.

    Attributes:
        salt: A digest that changes whenever the rules do. Empty if there are none.
        is_in_git: Whether the directory is a ``.git`` directory or inside one.
        excluded: Patterns of ``--exclude``, and of conflicting versions of an ignore file.
        included: Patterns of ``--include``.
        levels: Patterns of ignore files, deepest first.
        is_included: Whether the directory itself matches ``--include``, and so all its contents.
        only_synced_name: Normally None. If the directory's ignore file is unreadable, this is the
            only name in the directory that is synced, or empty for none.
        on_problem: Called with each problem of an ignore file.
        files: Digests of all ignore files found, by directory. Shared by all rules that derive
            from one `parse`.
        copies: Paths of the conflict copies of ignore files. Until the conflict is resolved, a
            path is ignored if any version ignores it.
        exclusions: Automatic exclusions. They do not affect the salt, because recording one drops
            its synced state.
        texts: The texts of the ignore files found, by directory: the file's own, then those of its
            conflict copies. Empty if it was unreadable. Shared like ``files``.
        is_private: Tests whether an open directory is a private folder, which is never entered.
        has_windows_entries: Whether `program_files.is_windows_entry` applies to this disk.
        trash_prefix: The end of the directory's path, if it may lead to ``.local/share/Trash``.
        is_top: Whether the directory is the synced folder itself.
    """

    salt: bytes
    is_in_git: bool
    excluded: tuple[_PatternLevel, ...]
    included: _PatternLevel | None
    levels: tuple[_PatternLevel, ...]
    is_included: bool
    only_synced_name: str | None
    on_problem: Callable[[Problem], None]
    files: dict[str, str]
    copies: tuple[str, ...] = ()
    exclusions: ExclusionTree = _NO_EXCLUSIONS
    texts: dict[str, list[str]] = {}
    is_private: Callable[[int], bool] = private_marker.is_marked
    has_windows_entries: bool = False
    trash_prefix: str = ""
    is_top: bool = True

    @classmethod
    def parse(
        cls,
        include: Sequence[str] = (),
        exclude: Sequence[str] = (),
        on_problem: Callable[[Problem], None] = lambda _: None,
    ) -> Self:
        """Return the rules of the options. `with_ignore_file` adds the root's ignore file."""
        salt = content_hash(_RULES_VERSION + repr((tuple(include), tuple(exclude))).encode())
        return cls(
            salt=salt if include or exclude else b"",
            is_in_git=False,
            excluded=() if (excluded := _make_pattern_level(exclude)) is None else (excluded,),
            included=_make_pattern_level(include),
            levels=(),
            is_included=not include,
            only_synced_name=None,
            on_problem=on_problem,
            files={},
        )

    @property
    def is_closed(self) -> bool:
        """Whether nothing in the directory may be synced or dropped from the ledger now."""
        return self.only_synced_name is not None

    @property
    def has_custom_rules(self) -> bool:
        """Whether anything besides the default and temporary names may be ignored."""
        return bool(self.salt or self.exclusions.children)

    def with_exclusions(self, paths: Iterable[str]) -> Ignore:
        """Return the root's rules with the given paths excluded."""
        return replace(self, exclusions=ExclusionTree.from_paths(paths))

    def for_subdirectory(self, name: str, folder: Directory | None) -> Ignore:
        """Return the rules of a subdirectory. ``folder`` is None if it does not exist locally."""
        is_in_git = self.is_in_git or name == program_files.GIT
        trash_prefix = _find_trash_prefix(f"/{self.trash_prefix}{name}/")
        is_alike = is_in_git is self.is_in_git and trash_prefix == self.trash_prefix
        if is_alike and not (self.is_top or self.has_custom_rules):
            return self if folder is None else self.with_ignore_file(folder)
        inner = replace(
            self,
            is_top=False,
            is_in_git=is_in_git,
            trash_prefix=trash_prefix,
            excluded=tuple(level.for_subdirectory(name) for level in self.excluded),
            included=self.included and self.included.for_subdirectory(name),
            levels=tuple(level.for_subdirectory(name) for level in self.levels),
            is_included=self._matches_include(name, is_folder=True),
            exclusions=self.exclusions.children.get(name) or _NO_EXCLUSIONS,
        )
        return inner if folder is None else inner.with_ignore_file(folder)

    def ignores(self, name: str, *, is_folder: bool) -> bool:
        """Whether an entry of this directory is ignored, with all its contents.

        A directory that does not match ``--include`` is not ignored, since something in it may
        match. See `is_traversed_only`.
        """
        if temp_names.is_temp(name) or self.exclusions.children.get(name, _NO_EXCLUSIONS) is None:
            return True
        path = self.trash_prefix + name
        if find_other_tool_data(path) or (is_folder and is_desktop_trash(path)):
            return True
        if not self.salt:
            return self._is_ignored_by_default(name, is_folder=is_folder)
        if self.only_synced_name is not None and (is_folder or name != self.only_synced_name):
            return True
        try:
            return self._matches_ignore(name, is_folder=is_folder) or not (
                is_folder or self._matches_include(name, is_folder=False)
            )
        except UnicodeEncodeError:
            return False

    def is_traversed_only(self, name: str) -> bool:
        """Whether a directory is not synced itself, although its contents may be."""
        return not self._matches_include(name, is_folder=True)

    def includes(self, name: str, *, is_folder: bool) -> bool:
        """Whether an entry of this directory is synced itself."""
        return not (
            self.ignores(name, is_folder=is_folder) or (is_folder and self.is_traversed_only(name))
        )

    def _matches_ignore(self, name: str, *, is_folder: bool) -> bool:
        for level in self.excluded:
            if level.verdict(name, is_folder=is_folder):
                return True
        for level in self.levels:
            verdict = level.verdict(name, is_folder=is_folder)
            if verdict is not None:
                return verdict
        return self._is_ignored_by_default(name, is_folder=is_folder)

    def _is_ignored_by_default(self, name: str, *, is_folder: bool) -> bool:
        if self.has_windows_entries and program_files.is_windows_entry(name, is_folder=is_folder):
            return True
        if is_folder:
            return self.is_top and name == "lost+found"
        return program_files.is_ignored_by_default(name, is_in_git=self.is_in_git)

    def _matches_include(self, name: str, *, is_folder: bool) -> bool:
        if self.is_included or self.included is None:
            return True
        return bool(self.included.verdict(name, is_folder=is_folder))

    def with_ignore_file(self, folder: Directory) -> Ignore:
        """Return the rules with those of the folder's own ignore file."""
        if folder.settings.volume.has_mandatory_locks and not self.has_windows_entries:
            return replace(self, has_windows_entries=True).with_ignore_file(folder)
        if not (folder.path or self.trash_prefix) and (prefix := _root_trash_prefix(folder)):
            return replace(self, trash_prefix=prefix).with_ignore_file(folder)
        only, excluded = None, self.excluded
        try:
            data = _read_ignore_file(folder, IGNORE_FILE_NAME)
            if data is None:
                return self
            levels = (_PatternLevel(self._compile_patterns(folder.path, data)), *self.levels)
            digest, texts = content_hash(_RULES_VERSION + data), [decode_text(data)]
            for path in self.copies:
                other = local.parent(path) == folder.path and _read_ignore_file(
                    folder, local.name(path)
                )
                if other:
                    excluded = (
                        _PatternLevel(self._compile_patterns(folder.path, other)),
                        *excluded,
                    )
                    digest = content_hash(digest + other)
                    texts.append(decode_text(other))
        except _UnreadableRulesError as error:
            self._report_problem(
                folder.path, error.reason_code, f": {error}. Until then nothing there is synced"
            )
            levels, digest, texts = self.levels, b"", []
            # Do not sync it while half written. The missing patterns would let other machines
            # upload ignored files.
            only = "" if error.reason_code is ProblemReason.CHANGING else IGNORE_FILE_NAME
        self.files[folder.path] = digest.hex()
        self.texts[folder.path] = texts
        where = content_hash(folder.path.encode())
        salt = content_hash(self.salt + where + digest + repr(only).encode())
        return replace(self, salt=salt, excluded=excluded, levels=levels, only_synced_name=only)

    def with_texts(self, texts: Sequence[str]) -> Ignore:
        """Return the rules with those of an ignore file that was read earlier; see `texts`."""
        if not texts:
            return self
        own, *copies = (
            _PatternLevel(patterns.parse(_ignore_file_lines(text), lambda *_: None))
            for text in texts
        )
        return replace(
            self,
            salt=content_hash(self.salt + repr(texts).encode()),
            excluded=(*copies, *self.excluded),
            levels=(own, *self.levels),
        )

    def _report_problem(self, folder: str, why: ProblemReason, message: str) -> None:
        """Report a problem with a directory's ignore file as a problem of the directory."""
        shown = local.printable(local.join(folder, IGNORE_FILE_NAME))
        self.on_problem(Problem(local.printable(folder), why, shown + message))

    def _compile_patterns(self, folder: str, data: bytes) -> Patterns:
        def pass_over(number: int, line: str) -> None:
            message = (
                f", line {number}: {line!r:.80} cannot match any path; the other lines still apply"
            )
            self._report_problem(folder, ProblemReason.UNREADABLE, message)

        try:
            return patterns.parse(_ignore_file_lines(decode_text(data)), pass_over)
        except BadRequestError as error:
            raise _UnreadableRulesError(ProblemReason.UNREADABLE, error.message) from error


class PathFilter:
    """The current ignore rules of all directories. Create one for each pass.

    For one thread at a time; blocking.
    """

    def __init__(self, root: SafeRoot, rules: Ignore) -> None:
        self._root = root
        self._rules = rules
        self._rules_cache = BoundedDict[str, Ignore | None](_CACHE_SIZE)

    def includes(self, path: str, *, is_folder: bool) -> bool:
        """Whether a path is synced."""
        folder, _, name = path.rpartition("/")
        rules = self._rules_of(folder)
        return rules is not None and rules.includes(name, is_folder=is_folder)

    def ignores(self, path: str, *, is_folder: bool) -> bool:
        """Whether a path is ignored, with all its contents."""
        folder, _, name = path.rpartition("/")
        rules = self._rules_of(folder)
        return rules is None or rules.ignores(name, is_folder=is_folder)

    def may_sync_inside(self, folder: str) -> bool:
        """Whether anything in a directory may be synced."""
        return self._rules_of(folder) is not None

    def _rules_of(self, folder: str) -> Ignore | None:
        """Return the rules of a directory, or None if the directory is ignored."""
        if folder in self._rules_cache:
            self._rules_cache.move_to_end(folder)
            return self._rules_cache[folder]
        # A loop, for a path may have more components than calls can be nested.
        unknown, rules = [], None
        for one in (*local.path_and_ancestors(folder), ""):
            if one in self._rules_cache:
                rules = self._rules_cache[one]
                break
            unknown.append(one)
        for one in reversed(unknown):
            rules = self._rules_cache[one] = self._load_folder_rules(one, above=rules)
        return rules

    def _load_folder_rules(self, folder: str, above: Ignore | None) -> Ignore | None:
        if not folder:
            with self._root.open_directory() as top:
                return self._rules.with_ignore_file(top)
        name = local.name(folder)
        if above is None or above.ignores(name, is_folder=True):
            return None
        try:
            with self._root.open_directory(folder) as held:
                if files.is_encrypted_and_locked(held.handle) or above.is_private(held.handle):
                    return None
                return above.for_subdirectory(name, held)
        except ParentGoneError:
            return above.for_subdirectory(name, None)
        except DiskError:
            # The directory is unreadable, which the scan reports. Its remote changes stay pending.
            return None


def _find_trash_prefix(path: str) -> str:
    """Return the `Ignore.trash_prefix` for a path that begins and ends with a slash."""
    if "/." not in path:
        return ""
    return next((prefix for prefix in _TRASH_PREFIXES if path.endswith(f"/{prefix}")), "")


def _root_trash_prefix(top: Directory) -> str:
    try:
        return _find_trash_prefix(f"{files.real_path(top.handle)}/")
    except OSError:
        return ""


def _make_pattern_level(texts: Sequence[str]) -> _PatternLevel | None:
    if not texts:
        return None

    def refuse(_: int, pattern: str) -> None:
        raise BadRequestError(f"{pattern!r:.80} is not a valid pattern in gitignore syntax")

    return _PatternLevel(patterns.parse(texts, refuse))


def _ignore_file_lines(body: str) -> list[str]:
    """Return the lines of an ignore file, empty ones in place of comments.

    Raises `BadRequestError` for a carriage return inside a line, as in files of old Macs.
    """
    lines = [line.removesuffix("\r") for line in body.split("\n")]
    for number, line in enumerate(lines, 1):
        if "\r" in line:
            raise BadRequestError(
                f"line {number} has a carriage return in it; save the file with Unix line ends"
            )
    return ["" if line.startswith("#") else line for line in lines]


def _read_unless_being_written(folder: Directory, name: str, handle: int) -> bytes:
    """Read an ignore file that is complete. Half of one would let ignored files be uploaded.

    Where locks are mandatory, the test for a writer can make an editor's save fail. It is then
    made only if the content differs from what was last found complete.
    """
    key = folder.settings.tag, folder.path, name
    known = _complete_contents.get(key)
    if known and known == content_hash(data := files.read_at(handle, MAX_FILE_SIZE + 1, 0)):
        return data
    if files.is_open_for_writing(handle):
        message = "a program is writing it; save and close it there"
        raise _UnreadableRulesError(ProblemReason.CHANGING, message)
    data = files.read_at(handle, MAX_FILE_SIZE + 1, 0)
    if folder.settings.volume.has_mandatory_locks:
        _complete_contents[key] = content_hash(data)
    return data


def _read_when_quiet(folder: Directory, name: str) -> bytes:
    """Read an ignore file, waiting until it has not changed for `QUIET_S`."""
    before, waits = None, 0
    while True:
        # Open it each time, because an editor may have replaced it during the wait.
        with folder.open(name) as handle:
            data = files.read_at(handle, MAX_FILE_SIZE + 1, 0)
            modified_ns = files.fstat(handle).st_mtime_ns
        age = (clock.SystemClock().now_ns() - modified_ns) / 1e9  # a share's clock may be ahead
        if abs(age) >= QUIET_S or (data, modified_ns) == before:
            return data
        if waits == _MAX_QUIET_WAITS:
            message = "a program keeps changing it; let that program finish"
            raise _UnreadableRulesError(ProblemReason.CHANGING, message)
        clock.sleep(QUIET_S - age)
        before, waits = (data, modified_ns), waits + 1


def _read_ignore_file(folder: Directory, name: str) -> bytes | None:
    """Return the bytes of an ignore file; None when there is none."""
    try:
        if folder.settings.volume.detects_writers:
            with folder.open(name) as handle:
                data = _read_unless_being_written(folder, name, handle)
        else:
            data = _read_when_quiet(folder, name)
    except FileNotFoundError:
        return None
    except EntryChangedError as error:
        message = "it is not a regular file; replace it with a file that contains the patterns"
        raise _UnreadableRulesError(ProblemReason.UNREADABLE, message) from error
    except FileInUseError as error:
        message = "a program is using it; close it there"
        raise _UnreadableRulesError(ProblemReason.CHANGING, message) from error
    except PermissionError as error:
        message = "permission to read it was denied; change its permissions"
        raise _UnreadableRulesError(ProblemReason.UNREADABLE, message) from error
    except OSError as error:
        message = f"it cannot be read ({error.strerror or error}); check the disk"
        raise _UnreadableRulesError(ProblemReason.DISK, message) from error
    if len(data) > MAX_FILE_SIZE:
        message = f"it is longer than {MAX_FILE_SIZE >> 10} KiB; make it shorter"
        raise _UnreadableRulesError(ProblemReason.UNREADABLE, message)
    return data
