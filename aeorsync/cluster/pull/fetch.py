"""Fetches files from a peer, chunk by chunk, and verifies every chunk and every file.

1. *Look up* the chunks that the files lack in the store: first manifest pieces, then data.
2. *Fetch* them (`cluster.pull.transfer`), and store each chunk whose bytes match its id. Chunks
   that another download is already fetching are left to it (`cluster.pull.downloads`). Parts of a
   large download may come from other nodes (`cluster.pull.relays`).
3. Repeat from 1 until nothing is missing.
4. *Verify* each file: the bytes of its chunks must match its content hash. They are hashed while
   they arrive (`cluster.pull.file_hashes`), so files are read again only if they were already
   mostly present, or if another download fetched a part of them.

A chunk that the peer does not have, or whose bytes are wrong, is *lost*. Files that need a lost
chunk *fail*, and the other files continue. Files that do not fit on the disk also fail, before any
of their chunks is fetched. If the disk fills up during the fetch, the chunks that have arrived are
released. Memory use is bounded regardless of what the peer sends: the number of batches is
limited, and each is written to the store every few MiB.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.cluster.peers.sync_stats import CycleProgressTracker
from aeorsync.cluster.pull.downloads import Download, Downloads, FailedFiles
from aeorsync.cluster.pull.file_hashes import FileHashes, has_multiple_chunks
from aeorsync.cluster.pull.relays import RelayedTransfer
from aeorsync.cluster.pull.sources import Claim
from aeorsync.cluster.pull.transfer import BATCH_IDS, BatchRequest, ChunkTransfer
from aeorsync.core.batches import split_into_batches
from aeorsync.core.chunks.delta_bases import Reference, ReplacedChunks, find_replaced_chunks
from aeorsync.core.chunks.manifest import check_references
from aeorsync.core.dicts import group_pairs
from aeorsync.core.versions import Content
from aeorsync.errors import CorruptError, DiskFullError
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking
from aeorsync.storage.content.files import matches_content
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.disk_space import no_space_message
from aeorsync.storage.transfer.deltas import apply_deltas
from aeorsync.wire.compression import Encoding
from aeorsync.wire.deltas import Delta, DeltaBases
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import GIB, MAX_FILE_CHUNKS, MIB

VERIFY_BYTES: Final = 64 * MIB
_NO_DELTA_BASES: Final[Mapping[Content, Content]] = {}

# Twice as many as the largest file needs, since a piece has 32 references on average.
_MAX_PIECES: Final = MAX_FILE_CHUNKS // 16
_MISSING_CHUNK_PREFIX: Final = "the peer does not hold chunk"

MIN_DELTA_FILE_SIZE: Final = 4096
"""Smaller files are fetched without deltas."""
_MAX_CHUNKS: Final = 1 << 17
"""Maximum number of chunks per file to compare; later chunks get no delta bases."""

_GROUP_BYTES: Final = GIB


class FetchResult(msgspec.Struct, frozen=True):
    """The result of a fetch."""

    chunks: int
    bytes: int  # size of the stored chunks as transferred
    failed: FailedFiles  # files that could not be completed; all others are stored and verified
    # Free bytes needed for the smallest file that did not fit on this node's disk; 0 if all
    # fitted.
    space_needed: int = 0


async def fetch_contents(  # noqa: PLR0913  # the files to fetch, and hints about them
    repository: Repository,
    remote: PeerClient,
    contents: Collection[Content],
    pasts: Mapping[Content, Content] = _NO_DELTA_BASES,
    held: Collection[Content] = (),
    ours: Collection[Content] = (),
    *,
    downloads: Downloads,
    progress: CycleProgressTracker | None = None,
    is_own: bool = False,
) -> FetchResult:
    """Fetch files from a peer.

    ``pasts`` maps some of the files to the file that is currently at the same path, against which
    the peer may send deltas. Files in ``held`` are in this node's tree and already verified: only
    their damaged chunks are fetched, and they are not read again. ``ours`` are cluster records
    (see `SpaceCheck`). With ``is_own``, the peer sends only content that it stores itself.
    """
    chunks = size = 0
    failed: FailedFiles = {}
    space, progress = SpaceCheck(repository, ours), progress or CycleProgressTracker()
    after = sum(content.size for content in contents)
    for group in group_by_size(contents):
        after -= sum(content.size for content in group)
        verified = {content for content in group if content in held}
        download = _GroupDownload(
            repository, remote, downloads, group, space, verified, pasts, progress, after
        )
        failed.update(await download.run(is_own=is_own))
        chunks += download.chunks
        size += download.size
    return FetchResult(chunks, size, failed, space.smallest_space_needed)


async def fetch_manifests(
    repository: Repository, remote: PeerClient, contents: Collection[Content], downloads: Downloads
) -> None:
    """Fetch the manifests of files whose content belongs on other nodes.

    Manifests that the peer does not have are fetched when a client reads the file.
    """
    space = SpaceCheck(repository, contents)
    for group in group_by_size(contents):
        download = _GroupDownload(
            repository, remote, downloads, group, space, set(group), {}, CycleProgressTracker()
        )
        await download.run(needs_data=False)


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

    def files_without_space(
        self, contents: Sequence[Content], wanted: Mapping[bytes, int]
    ) -> dict[Content, str]:
        """Return the files that do not fit, with the reason for each.

        ``wanted`` has the size of each chunk that the files lack.
        """
        spare = self._repository.store.disk_space.available_bytes()
        self.has_only_cluster_records = False
        if sum(wanted.values()) <= spare and self._refused.isdisjoint(contents):
            return {}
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

    def reject_incomplete(self, contents: Sequence[Content], wanted: Collection[bytes]) -> bool:
        """Reject all incomplete files on a full disk, and release their received chunks.

        Returns whether any file was rejected, in which case a retry without it may succeed.
        """
        incomplete = {c for c in contents if c not in self._ours and self._space_needed(c)}
        self._refused |= incomplete
        self._repository.store.release_chunks(wanted)
        return bool(incomplete)

    def _space_needed(self, content: Content) -> int:
        lacking, are_pieces = self._repository.chunks_to_fetch([content])
        # While manifest pieces are missing, the sizes of the data chunks are not known.
        return len(lacking) if are_pieces else sum(lacking.values())


@dataclass(slots=True)
class _GroupDownload:
    """The download of one group of files. Used only by one task and its child tasks."""

    repository: Repository
    remote: PeerClient
    downloads: Downloads
    contents: list[Content]  # the files that have not failed so far
    space: SpaceCheck
    verified: set[Content]
    pasts: Mapping[Content, Content]
    progress: CycleProgressTracker
    after: int = 0  # bytes of the files that come after these
    lost: dict[bytes, str] = field(default_factory=dict)  # unavailable chunks, with reasons
    chunks: int = 0
    size: int = 0  # size as transferred

    async def run(self, *, needs_data: bool = True, is_own: bool = False) -> FailedFiles:
        """Fetch and verify all files, or only their manifests; return the failed files."""
        failed: FailedFiles = {}
        is_complete = False
        # After each round every wanted chunk is stored or lost, so the rounds come to an end.
        while not is_complete:
            with self.downloads.begin() as download:
                found, bases, hashes = await blocking.run(
                    partial(self._find_missing, needs_data=needs_data)
                )
                failed.update(found.failed)
                self.contents = found.completable
                if not found.wanted:
                    break
                download.expect(found.wanted)
                before = self.chunks
                try:
                    await self._fetch(download, found.wanted, bases, hashes, is_own=is_own)
                except DiskFullError:
                    # Other writes filled the disk meanwhile.
                    if not await blocking.run(
                        self.space.reject_incomplete, self.contents, found.wanted
                    ):
                        raise
                    continue
            # If this download has stored all chunks itself, another lookup would find nothing.
            has_stored_all = self.chunks - before == len(found.wanted)
            if hashes is not None and has_stored_all:
                self.verified.update(await blocking.run(hashes.verified_files))
            is_complete = has_stored_all and not found.are_pieces
        unproven = [content for content in self.contents if content not in self.verified]
        verify = partial(verify_contents, self.repository)
        return failed | await self.downloads.verify_once(unproven, verify)

    def _find_missing(
        self, *, needs_data: bool
    ) -> "tuple[MissingChunks, DeltaBases, FileHashes | None]":
        """Return the missing chunks, their delta bases, and a hasher for large files. Blocking."""
        found = find_missing_that_fit(self.repository, self.contents, self.lost, self.space)
        if not (found.wanted and (needs_data or found.are_pieces)):
            return replace(found, wanted={}), {}, None
        bases = find_delta_bases(self.repository, found.completable, self.pasts, found.wanted)
        hashes = None
        if not found.are_pieces and any(map(has_multiple_chunks, found.completable)):
            hashes = FileHashes(self.repository, found.completable, found.wanted)
        return found, bases, hashes

    async def _fetch(
        self,
        download: Download,
        wanted: Mapping[bytes, int],
        bases: DeltaBases,
        hashes: FileHashes | None,
        *,
        is_own: bool,
    ) -> None:
        singles = group_pairs((content.only_chunk, content) for content in self.contents)
        if coming := sum(wanted.values()):  # the size of manifest pieces is unknown
            self.progress.remaining_bytes = self.after + coming
        stored: set[bytes] = set()
        bad: dict[bytes, str] = {}

        def record_arrival(names: list[bytes]) -> None:
            nonlocal hashes
            self.progress.record_transfer(sum(wanted[name] for name in names), 0)
            if not stored.issuperset(names):
                # The hasher never sees the chunks of other downloads, and would only buffer the
                # chunks that follow them. The files are read back instead.
                hashes = None

        async def take(sender: PeerClient, chunks: list[Chunk | Delta]) -> None:
            store = partial(
                store_received_chunks,
                are_plain=sender.encoding is not Encoding.ZSTD,
                is_ours=self.space.has_only_cluster_records,
            )
            received = await blocking.run(store, self.repository, chunks, singles, hashes)
            self.verified.update(received.verified)
            bad.update(received.bad)
            good = [chunk for chunk in chunks if chunk.id not in received.bad]
            names = [chunk.id for chunk in good]
            self.chunks += len(set(names) - stored)
            stored.update(names)
            sent = sum(len(chunk.stored) for chunk in good)
            self.size += sent
            self.progress.record_transfer(0, sent)
            self.downloads.record_stored(names)

        async def request(sender: PeerClient, claim: Claim) -> None:
            async def receive(chunks: list[Chunk | Delta]) -> None:
                with claim.storing():
                    await take(sender, chunks)

            fetch = partial(
                sender.fetch_chunks,
                receive=receive,
                bases=bases,
                on_bytes=claim.record_received,
            )
            if sender is self.remote:
                self._mark_lost(await fetch(claim.names, manner="own" if is_own else None))
            else:
                await fetch(claim.names, manner="coming")

        download.on_arrival = record_arrival
        await self._choose_transfer(download, request, is_own=is_own).run()
        if again := sorted(bad.keys() - stored):
            # Most likely the peer's chunks are damaged, and it does not know that yet: it checks
            # and repairs them before it sends them again. Or a delta base is damaged here: this
            # time whole chunks are sent.
            bad.clear()
            receive = partial(take, self.remote)
            self._mark_lost(
                await self.remote.fetch_chunks(again[:BATCH_IDS], receive, manner="checked")
            )
            self.lost.update(bad)
            self._mark_lost(again[BATCH_IDS:])

    def _choose_transfer(
        self, download: Download, request: BatchRequest, *, is_own: bool
    ) -> ChunkTransfer:
        """Return a transfer with relays if the download is large and other peers may help."""
        if not is_own and download.is_worth_dividing:
            peers = self.downloads.relays()
            others = {node: remote for node, remote in peers.items() if remote is not self.remote}
            if others and self.remote in peers.values():
                return RelayedTransfer(download, self.remote, request, others)
        return ChunkTransfer(download, self.remote, request)

    def _mark_lost(self, names: Iterable[bytes]) -> None:
        self.lost.update((name, f"{_MISSING_CHUNK_PREFIX} {name.hex()}") for name in names)


class MissingChunks(msgspec.Struct, frozen=True):
    """The chunks that some files lack."""

    # Chunk ids with the expected size of each (0 for a manifest piece), in the order of the files.
    wanted: dict[bytes, int]
    completable: list[Content]  # the files that may still be completed
    failed: FailedFiles
    # Whether the wanted chunks are manifest pieces; the data chunks are then not known yet.
    are_pieces: bool


def find_missing(
    repository: Repository, contents: list[Content], lost: dict[bytes, str]
) -> MissingChunks:
    """Look up the missing chunks of some files, and protect their stored chunks. Blocking."""
    try:
        wanted, are_pieces = repository.touch_file_chunks(contents)
    except CorruptError:
        pass  # one file is damaged; the loop below finds out which
    else:
        if lost.keys().isdisjoint(wanted) and len(wanted) <= _max_chunks(are_pieces=are_pieces):
            return MissingChunks(wanted, contents, {}, are_pieces)
    failed = {}
    for content in contents:
        reason = _failure_reason(repository, content, lost)
        if reason is not None:
            failed[content] = reason
    kept = [content for content in contents if content not in failed]
    wanted, are_pieces = repository.touch_file_chunks(kept)
    return MissingChunks(wanted, kept, failed, are_pieces)


def find_missing_that_fit(
    repository: Repository, contents: list[Content], lost: dict[bytes, str], space: SpaceCheck
) -> MissingChunks:
    """Find the missing chunks of the files that fit on disk; fail the others. Blocking."""
    found = find_missing(repository, contents, lost)
    misfits = space.files_without_space(found.completable, found.wanted)
    if not misfits:
        return found
    rest = find_missing(repository, [c for c in found.completable if c not in misfits], lost)
    return replace(rest, failed=found.failed | misfits | rest.failed)


def _failure_reason(
    repository: Repository, content: Content, lost: dict[bytes, str]
) -> str | None:
    try:
        wanted, are_pieces = repository.chunks_to_fetch([content])
    except CorruptError as error:
        return error.message
    if len(wanted) > _max_chunks(are_pieces=are_pieces):
        return "the file has more chunks than any file needs"
    return next((lost[name] for name in wanted if name in lost), None)


def _max_chunks(*, are_pieces: bool) -> int:
    return _MAX_PIECES if are_pieces else MAX_FILE_CHUNKS


def is_missing_chunk_reason(reason: str) -> bool:
    """Return whether a file failed only because the peer lacks some of its chunks."""
    return reason.startswith(_MISSING_CHUNK_PREFIX)


class ReceivedChunks(msgspec.Struct, frozen=True):
    """The result of storing some chunks."""

    verified: list[
        Content
    ]  # files that consist of one of these chunks and match their content hash
    # Chunks whose bytes do not match their ids, with the error message of each.
    bad: dict[bytes, str]


def store_received_chunks(
    repository: Repository,
    chunks: Sequence[Chunk | Delta],
    singles: Mapping[bytes | None, list[Content]],
    hashes: FileHashes | None = None,
    *,
    are_plain: bool,
    is_ours: bool = False,
) -> ReceivedChunks:
    """Check and store chunks. Blocking; readable once this returns.

    ``singles`` are files of a single chunk, by its id. If the peer sends uncompressed chunks on
    request (``are_plain``), the store compresses those that shrink. For ``is_ours``, see
    `SpaceCheck`. After a DiskFullError, none was stored.
    """
    store = partial(repository.receive_chunks, are_plain=are_plain, is_ours=is_ours)
    stored = apply_deltas(repository, chunks)
    bad: dict[bytes, str] = {}
    try:
        plain = store(stored)
    except CorruptError:
        good, plain = [], []
        for chunk in stored:
            try:
                plain += store([chunk])
                good.append(chunk)
            except CorruptError as error:
                bad[chunk.id] = error.message
        stored = good
    verified = [
        content
        for chunk, data in zip(stored, plain, strict=True)
        for content in singles.get(chunk.id, ())
        if matches_content(content, data)
    ]
    if hashes is not None:
        for chunk, data in zip(stored, plain, strict=True):
            hashes.add_chunk(chunk.id, data)
        hashes.advance()
    return ReceivedChunks(verified, bad)


async def verify_contents(repository: Repository, contents: list[Content]) -> FailedFiles:
    """Read files back and compare them with their content hashes; return the failures."""
    failed: FailedFiles = {}

    def check(group: list[Content]) -> None:
        for content in group:
            try:
                repository.check_content(content)
            except CorruptError as error:
                failed[content] = error.message

    for group in group_by_size(contents, VERIFY_BYTES):
        await blocking.run(check, group)
    return failed


def find_delta_bases(
    repository: Repository,
    contents: Iterable[Content],
    pasts: Mapping[Content, Content],
    wanted: Mapping[bytes, int],
) -> ReplacedChunks:
    """Return delta bases for some wanted chunks, by the ids of these. Blocking.

    A changed file shares most chunks with the file it replaces. For each of the others, this node
    names the old chunks at the same place in the file (`core.chunks.delta_bases`), and the peer
    may send a delta against these instead of the whole chunk. ``wanted`` has the expected size of
    each chunk: either all are data, or all are manifest pieces, whose size is given as 0.
    """
    found: ReplacedChunks = {}
    for content in contents if pasts else ():
        past = pasts.get(content)
        if past is None or content.size < MIN_DELTA_FILE_SIZE:
            continue
        # A damaged manifest is found and reported by the chunk lookup.
        with suppress(CorruptError):
            if any(wanted.values()):
                old, new = (
                    _data_chunk_references(repository, past),
                    _data_chunk_references(repository, content),
                )
            elif content.depth == past.depth:
                old, new = check_references(past.refs), check_references(content.refs)
            else:
                continue
            found.update(find_replaced_chunks(old, new, wanted.keys()))
    return found


def _data_chunk_references(repository: Repository, content: Content) -> list[Reference]:
    some = islice(repository.references(content), _MAX_CHUNKS)
    return [(name, size) for _, name, size in some]


def group_by_size(
    contents: Iterable[Content], max_bytes: int = _GROUP_BYTES
) -> Iterator[list[Content]]:
    """Split files into groups of at most ``max_bytes``; a larger file is its own group."""
    return split_into_batches(((content, content.size) for content in contents), max_bytes)
