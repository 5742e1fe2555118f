"""Estimates the space that a new synced folder takes on the disk of this machine's node.

    what                                                    at most       at least
    ----                                                    -------       --------
    a file that the sync ignores or excludes                nothing       nothing
    a file that the node clones                             nothing       nothing
    a file with the size of one that the server has         nothing       nothing
    a file that begins like another one of its size         its size      nothing
    any file, if another tool's ignore file is present      its size      nothing
    any other file                                          its size      its compressed size
    a download to the node's disk, unless it is cloned      its size      its size

Only the lower bound is a reason to refuse. No file is read unless the upper bound does not fit.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import aclosing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from aeorsync.client.base import BaseClient
from aeorsync.core.paths import ROOT, TreePath, is_inside
from aeorsync.core.private.layout import SEALED_TYPE
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.folder.scan.scan import Scan
from aeorsync.device.setup.other_ignore_files import is_other_ignore_file
from aeorsync.errors import DeniedError, NotFoundError
from aeorsync.runtime import presence
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.compression import compress
from aeorsync.wire.clones import MIN_PIECE_BYTES

_NO_TAG: Final = "0" * 8
_SAMPLE_COUNT: Final = 256
_SAMPLE_BYTES: Final = 64 << 10
_HEAD_BYTES: Final = 4096


class SizedFile(NamedTuple):
    """A file, by its path in the folder or on the server."""

    path: str
    size: int


def list_local_files(local: Path) -> list[SizedFile]:
    """Return the files that a first sync would look at. Blocking; changes nothing."""
    if not presence.is_dir(local):
        return []
    with (
        TemporaryDirectory(prefix="aeorsync-plan-") as scratch,
        Ledger(Path(scratch, "ledger.sqlite3")) as ledger,
        SafeRoot(local, _NO_TAG) as root,
    ):
        # The sync itself reports the paths that it cannot read.
        scan = Scan(root, ledger, Ignore.parse(), SystemClock(), lambda _: None)
        return [
            SizedFile(change.path, change.fingerprint.size)
            for change in scan.all_changes()
            if change.fingerprint is not None and change.fingerprint.is_file
        ]


async def list_server_files(client: BaseClient, path: TreePath) -> list[SizedFile]:
    """Return the unencrypted files below a path; none if the path is missing or hidden."""
    found = []
    with suppress(NotFoundError, DeniedError):
        async with aclosing(client.list(path, depth=-1, after="")) as entries:
            async for entry in entries:
                if entry.size and entry.content_type != SEALED_TYPE:
                    found.append(SizedFile(entry.path, entry.size))  # noqa: PERF401  # may end early
    return found


def without_cloned(files: Sequence[SizedFile], *, can_clone: bool) -> list[SizedFile]:
    """Return the files that the node and the folder would each store."""
    return [file for file in files if not can_clone or file.size < MIN_PIECE_BYTES]


def without_stored(files: Sequence[SizedFile], stored: Sequence[SizedFile]) -> list[SizedFile]:
    """Return the files for which no file of the same size is left on the server."""
    unmatched = Counter(file.size for file in stored)
    missing = []
    for file in files:
        if unmatched[file.size]:
            unmatched[file.size] -= 1
        else:
            missing.append(file)
    return missing


def find_downloads(
    local: Path, path: TreePath, remote: Sequence[SizedFile], elsewhere: Sequence[str]
) -> list[SizedFile]:
    """Return the server's files that a folder lacks. Other folders sync ``elsewhere``."""
    prefix = path if path == ROOT else f"{path}/"
    inner = [other for other in elsewhere if is_inside(TreePath(other), path)]
    files = [
        SizedFile(file.path.removeprefix(prefix), file.size)
        for file in remote
        if not any(is_inside(TreePath(file.path), TreePath(other)) for other in inner)
    ]
    if not presence.is_dir(local):
        return files
    with SafeRoot(local, _NO_TAG) as root:
        rules = PathFilter(root, Ignore.parse())
        included = (file for file in files if rules.includes(file.path, is_folder=False))
        return [file for file in included if not root.exists(file.path)]


def total_size(files: Sequence[SizedFile]) -> int:
    """Return the sum of the sizes."""
    return sum(file.size for file in files)


def least_stored_size(local: Path, uploads: Sequence[SizedFile]) -> int:
    """Return the space that uploads take after deduplication and compression. Blocking."""
    if any(is_other_ignore_file(file.path) for file in uploads):
        return 0  # the user has yet to decide whether those rules apply
    distinct = _without_duplicates(local, uploads)
    samples = list(_read_samples(local, distinct))
    if not any(samples):
        return 0
    ratios = [len(compress(sample) or sample) / len(sample) for sample in samples if sample]
    compressed = int(total_size(distinct) * sum(ratios) / len(samples))
    # The node accepts no file that is larger than its free space, however well it compresses.
    return max(compressed, *(file.size for file in distinct))


def _without_duplicates(local: Path, files: Sequence[SizedFile]) -> list[SizedFile]:
    counts = Counter(file.size for file in files)
    distinct = {}
    for file in files:
        head = _read(local / file.path, 0, _HEAD_BYTES) if counts[file.size] > 1 else b""
        distinct[file.size, hash(head)] = file
    return list(distinct.values())


def _read_samples(local: Path, files: Sequence[SizedFile]) -> Iterator[bytes]:
    """Yield blocks at equal distances, as if the files were one. An unreadable block is empty."""
    distance = max(total_size(files) // _SAMPLE_COUNT, 1)
    offset = distance // 2
    for file in files:
        while offset < file.size:
            start = max(0, min(offset, file.size - _SAMPLE_BYTES))
            yield _read(local / file.path, start, _SAMPLE_BYTES)
            offset += distance
        offset -= file.size


def _read(path: Path, start: int, size: int) -> bytes:
    try:
        with path.open("rb") as file:
            file.seek(start)
            return file.read(size)
    except OSError:  # the sync cannot upload it either
        return b""
