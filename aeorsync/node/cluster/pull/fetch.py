"""Fetches files from a peer, chunk by chunk, and verifies every chunk and every file.

1. *Look up* the chunks that the files lack in the store (`cluster.pull.lookup`): first manifest
   pieces, then data.
2. *Fetch* them (`cluster.pull.transfer`), and store each chunk whose bytes match its id. Chunks
   that another download is already fetching are left to it (`cluster.pull.downloads`). Parts of a
   large download may come from other nodes (`cluster.pull.relays`).
3. Repeat from 1 until nothing is missing. A round fetches one window of chunks.
4. *Verify* each file: the bytes of its chunks must match its content hash. They are hashed while
   they arrive (`cluster.pull.file_hashes`), so files are read again only if they were already
   mostly present, or if another download fetched a part of them.

A chunk that the peer does not have, or whose bytes are wrong, is *lost*. Files that need a lost
chunk *fail*, and the other files continue. Files that do not fit on the disk also fail, before any
of their chunks is fetched. If the disk fills up during the fetch, the chunks that have arrived are
released. Memory use is bounded regardless of what the peer sends: the number of batches is
limited, and each is written to the store every few MiB.
"""

from array import array
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, islice
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.batches import split_into_batches
from aeorsync.core.chunks.delta_bases import (
    DeltaBaseFinder,
    ReplacedChunks,
    find_replaced_chunks,
)
from aeorsync.core.chunks.manifest import check_references
from aeorsync.core.chunks.packed import ChunkList, PackedIds, join_ids
from aeorsync.core.dicts import group_pairs
from aeorsync.core.versions import Content
from aeorsync.errors import CorruptError, DiskFullError
from aeorsync.node.cluster.peers.sync_stats import CycleProgressTracker
from aeorsync.node.cluster.pull.downloads import Download, Downloads, FailedFiles
from aeorsync.node.cluster.pull.file_hashes import FileHashes, has_multiple_chunks
from aeorsync.node.cluster.pull.lookup import ChunkLookup, MissingChunks, SpaceCheck
from aeorsync.node.cluster.pull.relays import RelayedTransfer
from aeorsync.node.cluster.pull.sources import Claim
from aeorsync.node.cluster.pull.transfer import BATCH_IDS, BatchRequest, ChunkTransfer
from aeorsync.node.storage.content.files import matches_content
from aeorsync.node.storage.maintenance.unfinished_downloads import UnfinishedDownload
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.transfer.deltas import apply_deltas
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking
from aeorsync.wire.compression import Encoding
from aeorsync.wire.deltas import Delta, DeltaBases
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import GIB, MAX_CHUNK, MAX_FILE_CHUNKS, MIB

VERIFY_BYTES: Final = 64 * MIB
_NO_DELTA_BASES: Final[Mapping[Content, Content]] = {}

_MISSING_CHUNK_PREFIX: Final = "the peer does not hold chunk"

MIN_DELTA_FILE_SIZE: Final = 4096
"""Smaller files are fetched without deltas."""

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
    unfinished = UnfinishedDownload(repository, contents)
    after = sum(content.size for content in contents)
    for group in group_by_size(contents):
        after -= sum(content.size for content in group)
        verified = {content for content in group if content in held}
        download = _GroupDownload(
            repository,
            remote,
            downloads,
            group,
            space,
            verified,
            pasts,
            progress,
            after,
            unfinished,
        )
        failed.update(await download.run(is_own=is_own))
        chunks += download.chunks
        size += download.size
    if unfinished.is_large:
        await blocking.run(unfinished.finish)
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
    unfinished: UnfinishedDownload | None = None  # None if only manifests are fetched
    lost: dict[bytes, str] = field(default_factory=dict)  # unavailable chunks, with reasons
    chunks: int = 0
    size: int = 0  # size as transferred
    _lookup: ChunkLookup = field(default_factory=ChunkLookup)
    # What a download in several windows keeps between them.
    _requested: list[bytes] = field(default_factory=list)  # the joined ids of each window
    _hashes: FileHashes | None = None
    _finders: dict[Content, DeltaBaseFinder] = field(default_factory=dict)

    async def run(self, *, needs_data: bool = True, is_own: bool = False) -> FailedFiles:
        """Fetch and verify all files, or only their manifests; return the failed files."""
        failed: FailedFiles = {}
        is_complete = False
        on_stored = self.repository.register_upload()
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
                if found.total_bytes:  # not known for manifest pieces, or in later windows
                    self.progress.remaining_bytes = self.after + found.total_bytes
                before = self.chunks
                try:
                    await self._fetch(download, found.wanted, bases, hashes, is_own=is_own)
                except DiskFullError:
                    # Other writes filled the disk meanwhile.
                    requested = chain(found.wanted, *map(PackedIds, self._requested))
                    if not await blocking.run(
                        self.space.reject_incomplete, self.contents, requested
                    ):
                        raise
                    continue
            if found.is_partial:
                self._requested.append(b"".join(found.wanted))
                # A full lookup is still to come, so earlier sweeps do not matter.
                on_stored = self.repository.register_upload()
                continue
            # If this download has stored all chunks itself, another lookup would find nothing.
            has_stored_all = self.chunks - before == len(found.wanted)
            if hashes is not None and has_stored_all:
                self.verified.update(await blocking.run(hashes.verified_files))
            is_complete = has_stored_all and not found.are_pieces
        if self._hashes is not None and self.contents:
            self.verified.update(await blocking.run(self._hashes.verified_files))
        unproven = [content for content in self.contents if content not in self.verified]
        verify = partial(verify_contents, self.repository)
        failed |= await self.downloads.verify_once(unproven, verify)
        if needs_data:
            exempt_large_files(on_stored, (one for one in self.contents if one not in failed))
        return failed

    def _find_missing(
        self, *, needs_data: bool
    ) -> tuple[MissingChunks, DeltaBases, FileHashes | None]:
        """Return the missing chunks, their delta bases, and a hasher for large files. Blocking."""
        found = self._lookup.find(self.repository, self.contents, self.lost, self.space)
        if not (found.wanted and (needs_data or found.are_pieces)):
            return replace(found, wanted={}), {}, None
        if self.unfinished is not None:
            self.unfinished.begin(found.total_bytes)
        return found, self._find_delta_bases(found), self._prepare_hashes(found)

    def _prepare_hashes(self, found: MissingChunks) -> FileHashes | None:
        """Return the hasher for the chunks of this round, if hashing them on arrival pays."""
        if found.are_pieces or not any(map(has_multiple_chunks, found.completable)):
            return None
        if not found.is_partial:
            self._hashes = None
            return FileHashes(self.repository, found.completable, found.wanted)
        # A file of several windows is so large that it has a group of its own.
        content, *others = found.completable
        if self._hashes is None and not others and found.total_bytes * 2 > content.size:
            self._hashes = FileHashes(self.repository, (), {})
        if self._hashes is not None:
            self._hashes.follow(content, found.wanted)
        return self._hashes

    def _find_delta_bases(self, found: MissingChunks) -> ReplacedChunks:
        """Return delta bases for some wanted chunks, by the ids of these.

        A changed file shares most chunks with the file it replaces. For each of the others, this
        node names the old chunks at the same place in the file (`core.chunks.delta_bases`), and
        the peer may send a delta against these instead of the whole chunk.
        """
        bases: ReplacedChunks = {}
        for content in found.completable if self.pasts else ():
            past = self.pasts.get(content)
            if past is None or content.size < MIN_DELTA_FILE_SIZE:
                continue
            # A damaged manifest is found and reported by the chunk lookup.
            with suppress(CorruptError):
                if not found.are_pieces:
                    bases |= self._finder_for(past, content).find(found.wanted)
                elif content.depth == past.depth:
                    old, new = check_references(past.refs), check_references(content.refs)
                    bases |= find_replaced_chunks(old, new, found.wanted.keys())
        if not found.is_partial:
            self._finders.clear()
        return bases

    def _finder_for(self, past: Content, content: Content) -> DeltaBaseFinder:
        if content not in self._finders:
            old, new = (_read_chunk_list(self.repository, one) for one in (past, content))
            self._finders[content] = DeltaBaseFinder(old, new)
        return self._finders[content]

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
            if self.unfinished is not None and self.unfinished.is_recorded:
                await blocking.run(self.unfinished.renew)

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
        download.wait_for_line = self.progress.wait_for_line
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


def exempt_large_files(on_stored: Callable[[Content], None], contents: Iterable[Content]) -> None:
    """Exempt large files from the writer thread's check of chunks, which blocks all commits.

    ``on_stored`` comes from `Repository.register_upload`, called before the files were looked up.
    """
    for content in contents:
        if content.size > _GROUP_BYTES:
            on_stored(content)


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


def _read_chunk_list(repository: Repository, content: Content) -> ChunkList:
    sizes = array("I")

    def ids() -> Iterator[bytes]:
        for _, name, size in islice(repository.references(content), MAX_FILE_CHUNKS):
            sizes.append(min(size, MAX_CHUNK))  # a peer may overstate it
            yield name

    return ChunkList(PackedIds(join_ids(ids())), sizes)


def group_by_size(
    contents: Iterable[Content], max_bytes: int = _GROUP_BYTES
) -> Iterator[list[Content]]:
    """Split files into groups of at most ``max_bytes``; a larger file is its own group."""
    return split_into_batches(((content, content.size) for content in contents), max_bytes)
