"""Decides which chunks a pull or a push needs next, and which files cannot be completed.

A file fails if its manifest is invalid, if it needs a chunk that the peer cannot send, or if it
does not fit on the disk. The missing chunks of the others are named one window at a time
(`storage.content.missing_chunks`).
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.chunks.packed import fills_window, in_windows
from aeorsync.core.times import HOUR_MS
from aeorsync.core.versions import Content
from aeorsync.errors import CorruptError
from aeorsync.node.cluster.pull.downloads import FailedFiles
from aeorsync.node.storage.content.missing_chunks import MissingWindow
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.disk_space import no_space_message
from aeorsync.wire.limits import MAX_FILE_CHUNKS

RESERVE_DIVISOR: Final = 10
"""Optional copies leave the size of the disk divided by this free."""
# Twice as many as the largest file needs, since a piece has 32 references on average.
_MAX_PIECES: Final = MAX_FILE_CHUNKS // 16
_FULL_LOOKUP_INTERVAL_MS: Final = HOUR_MS
"""How often a long download protects all its chunks again. The protection lasts for a day."""


class SpaceCheck:
    """Checks the files of one cycle against the free disk space.

    The smallest files come first, so a file that is too large does not keep the others out.
    Records of the cluster (keys, members, knowledge vectors) always fit: they may use the disk
    space that other files have to leave free. Blocking.
    """

    def __init__(self, repository: Repository, ours: Collection[Content] = ()) -> None:
        """The files in ``ours`` are records of the cluster."""
        # Free bytes needed for the smallest file that did not fit; 0 if all fitted.
        self.smallest_space_needed = 0
        self.has_only_cluster_records = (
            False  # whether only records of the cluster are being fetched
        )
        self._repository = repository
        self._ours = ours
        self._refused: set[Content] = set()

    def has_space(self, contents: Sequence[Content], size: int) -> bool:
        """Return whether all files fit; ``size`` is the total size of their missing chunks."""
        spare = self._repository.store.disk_space.available_bytes()
        return size <= spare and self._refused.isdisjoint(contents)

    def files_without_space(self, contents: Sequence[Content], size: int) -> dict[Content, str]:
        """Return the files that do not fit, with the reason for each; see `has_space`."""
        self.has_only_cluster_records = False
        if self.has_space(contents, size):
            return {}
        spare = self._repository.store.disk_space.available_bytes()
        needs = {c: self._space_needed(c) for c in contents if c not in self._ours}
        found: dict[Content, str] = {}
        self.has_only_cluster_records = True
        for content, need in sorted(needs.items(), key=lambda item: item[1]):
            if need <= spare and content not in self._refused:
                spare -= need
                self.has_only_cluster_records = self.has_only_cluster_records and not need
                continue
            found[content] = no_space_message(need, spare)
            self.smallest_space_needed = min(self.smallest_space_needed or need, need)
            # Garbage and old versions may be using the space, as when a client's upload is
            # rejected.
            self._repository.store.disk_space.is_under_pressure = True
        return found

    def reject_incomplete(self, contents: Sequence[Content], wanted: Iterable[bytes]) -> bool:
        """Reject all incomplete files on a full disk, and release their received chunks.

        Returns whether any file was rejected, in which case a retry without it may succeed.
        """
        incomplete = {c for c in contents if c not in self._ours and self._space_needed(c)}
        self._refused |= incomplete
        for window in in_windows(wanted):
            self._repository.store.release_chunks(window)
        return bool(incomplete)

    def _space_needed(self, content: Content) -> int:
        # While manifest pieces are missing, the sizes of the data chunks are not known.
        return sum(
            len(window.sizes) if window.are_pieces else sum(window.sizes.values())
            for window in self._repository.missing_windows([content], protects=False)
        )


class MissingChunks(msgspec.Struct, frozen=True):
    """The chunks that some files lack."""

    # Chunk ids with the expected size of each (0 for a manifest piece), in the order of the files.
    wanted: dict[bytes, int]
    completable: list[Content]  # the files that may still be completed
    failed: FailedFiles
    # Whether the wanted chunks are manifest pieces; the data chunks are then not known yet.
    are_pieces: bool
    # The size of all missing chunks. 0 if only one window was looked up.
    total_bytes: int = 0
    # If other windows may lack chunks too, the position of this one (`MissingWindow`).
    position: int | None = None

    @property
    def is_partial(self) -> bool:
        """Whether more than the wanted chunks may be missing."""
        return self.position is not None


class ChunkLookup:
    """Repeatedly looks up the missing chunks of some files while they arrive. Blocking.

    A *full* lookup visits all chunks. It protects the stored ones, and fails the files that cannot
    be completed. If more than one window lacks chunks, the next lookups resume at the window that
    was returned last, so that the total work is linear. They can only name chunks to fetch.
    Whenever they find none, or find any obstacle, a full lookup decides.
    """

    def __init__(self) -> None:
        self._contents: list[Content] = []
        self._position: int | None = None
        self._full_lookup_ms = 0

    def find(
        self,
        repository: Repository,
        contents: list[Content],
        lost: dict[bytes, str],
        space: SpaceCheck,
    ) -> MissingChunks:
        """Find missing chunks of the files that fit on disk, and fail the others."""
        found = self._resume(repository, contents)
        if (
            found is None
            or not lost.keys().isdisjoint(found.wanted)
            or not space.has_space(contents, sum(found.wanted.values()))
        ):
            found = _find_missing_that_fit(repository, contents, lost, space)
            if found.is_partial:
                self._full_lookup_ms = repository.rate_limited_clock.now_ms()
        if found.is_partial or contents == self._contents:
            self._contents, self._position = found.completable, found.position
        return found

    def _resume(self, repository: Repository, contents: list[Content]) -> MissingChunks | None:
        """Return the next window that lacks data chunks, or None if a full lookup is due."""
        if self._position is None or contents != self._contents:
            return None
        age_ms = repository.rate_limited_clock.now_ms() - self._full_lookup_ms
        if age_ms > _FULL_LOOKUP_INTERVAL_MS:
            return None
        with suppress(CorruptError):
            window = next(repository.missing_windows(contents, self._position), None)
            if window is not None and not window.are_pieces:
                return MissingChunks(
                    window.sizes, contents, {}, are_pieces=False, position=window.position
                )
        return None


def _find_missing_that_fit(
    repository: Repository, contents: list[Content], lost: dict[bytes, str], space: SpaceCheck
) -> MissingChunks:
    found = _find_missing(repository, contents, lost)
    misfits = space.files_without_space(found.completable, found.total_bytes)
    if not misfits:
        return found
    rest = _find_missing(repository, [c for c in found.completable if c not in misfits], lost)
    return replace(rest, failed=found.failed | misfits | rest.failed)


def _find_missing(
    repository: Repository, contents: list[Content], lost: dict[bytes, str]
) -> MissingChunks:
    """Look up all chunks of some files, and protect those that are stored."""
    with suppress(CorruptError):  # one file cannot be completed; the loop below finds out which
        windows = _checked_windows(repository.missing_windows(contents), lost)
        return _summarize(windows, contents, {})
    failed = {}
    for content in contents:
        try:
            windows = repository.missing_windows([content], protects=False)
            _summarize(_checked_windows(windows, lost), [content], {})
        except CorruptError as error:
            failed[content] = error.message
    kept = [content for content in contents if content not in failed]
    return _summarize(repository.missing_windows(kept), kept, failed)


def _checked_windows(
    windows: Iterable[MissingWindow], lost: dict[bytes, str]
) -> Iterator[MissingWindow]:
    """Yield windows, and raise `CorruptError` if their chunks cannot all be fetched."""
    count = 0
    reason = None
    for window in windows:
        count += len(window.sizes)
        if count > _max_chunks(are_pieces=window.are_pieces):
            raise CorruptError("the file has more chunks than any file needs")
        if lost and reason is None:
            reason = next((lost[name] for name in window.sizes if name in lost), None)
        yield window
    if reason is not None:
        raise CorruptError(reason)


def _summarize(
    windows: Iterable[MissingWindow], contents: list[Content], failed: FailedFiles
) -> MissingChunks:
    """Return the first missing chunks, about one window of them, and the size of all."""
    wanted: dict[bytes, int] = {}
    are_pieces = is_partial = False
    total_bytes = position = 0
    for window in windows:
        total_bytes += sum(window.sizes.values())
        if not wanted:
            wanted, are_pieces, position = window
        elif fills_window(len(wanted)):
            is_partial = True
        else:
            wanted |= window.sizes
    return MissingChunks(
        wanted, contents, failed, are_pieces, total_bytes, position if is_partial else None
    )


def _max_chunks(*, are_pieces: bool) -> int:
    return _MAX_PIECES if are_pieces else MAX_FILE_CHUNKS
