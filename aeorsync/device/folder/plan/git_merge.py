"""Merges two copies of a git repository without synced state, so that no branch is rewound.

Merging file by file would fail. Git stores a branch either in its own file or as a line of
``packed-refs``, and the file overrides the line. An old copy would bring back files that ``git
gc`` removed, and with them old branch tips. Timestamps do not help, since copying resets them. But
git's reflog records where each branch has been:

    the local branch                                    result
    ----------------                                    ------
    is not on the server, or is the same there          kept
    was once at the remote tip, and not the reverse     kept, because it is newer
    is at an earlier tip of the remote branch           replaced
    is anywhere else                                    replaced, and kept as NAME-rescued-HASH

The same applies if both sides changed ``packed-refs``, because choosing one version of that file
would rewind the branches of the other.

Git's bookkeeping files (see `program_files`) come from the side with the newer work. This module
deletes nothing. A file to be replaced is recorded as synced, so that the pass downloads the remote
state. A branch to be kept first gets its own file, so a crash in between loses nothing.
"""

import os
import re
from collections.abc import Iterable, Mapping
from contextlib import closing
from typing import Final

from msgspec.structs import replace

from aeorsync.core.hashing import content_hash
from aeorsync.core.regexes import lazy_regex
from aeorsync.core.versions import Kind
from aeorsync.device.folder.chunks import (
    DamagedChunkError,
    fetch_chunks,
    split_chunk_ids,
    verify_and_unpack,
)
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.root import BadNameError, DiskError
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.local_checks.state_reset import record_as_outdated
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.events import Noted, ProblemReason
from aeorsync.device.folder.model.local import Fingerprint, LocalChange, LocalChanges
from aeorsync.device.folder.model.remote import PendingChanges, RemoteState, is_file
from aeorsync.device.folder.scan.program_files import is_git_bookkeeping
from aeorsync.errors import StaleError
from aeorsync.runtime import blocking
from aeorsync.wire.limits import MIB

_PACKED_REFS: Final = "packed-refs"
_COMMIT_HASH_REGEX: Final = r"[0-9a-f]{40}(?:[0-9a-f]{24})?"
_PACKED_REF_PATTERN: Final = lazy_regex(
    rf"^({_COMMIT_HASH_REGEX}) (refs(?:/[^/.\s][^/\s]*)+)$", re.MULTILINE
)
_LOOSE_REF_PATTERN: Final = lazy_regex(rf"({_COMMIT_HASH_REGEX})\s*")
_REPOSITORY_FILE_PATTERN: Final = lazy_regex(r"/(?=refs/|(?:packed-refs|logs/HEAD|index)\Z)")
_MAX_READ_BYTES: Final = 64 * MIB
"""Maximum number of bytes read at once from the files of one repository."""


async def merge_repositories(
    context: PassContext,
    local_changes: LocalChanges,
    remote_changes: PendingChanges,
    *,
    is_rolled_back: bool,
    writes: bool,
) -> tuple[dict[str, LocalChange], PendingChanges]:
    """Merge the git repositories whose files cannot be reconciled one by one.

    Returns the local changes without outdated files, and the remote changes for this pass.
    ``is_rolled_back`` means that the folder or its ledger was restored to an older state.
    ``writes`` is False in a dry run.
    """
    remaining = dict(local_changes)
    rows = dict(remote_changes)
    prefixes = await blocking.run(
        _find_repositories, context, local_changes, rows, is_rolled_back=is_rolled_back
    )
    for prefix in prefixes:
        try:
            older = await _RepositoryMerge(context, prefix, remaining, rows).merge_branches(
                writes=writes
            )
        except (StaleError, DiskError, BadNameError, DamagedChunkError) as error:
            reason = ProblemReason.DISK
            if isinstance(error, DamagedChunkError):
                reason = ProblemReason.MISSING_CONTENT
            text = (
                "its branches cannot be compared with the server's, so syncing it is "
                f"postponed: {error}"
            )
            context.report_problem(prefix.rstrip("/"), reason, text)
            for changes in (remaining, rows):
                for path in [path for path in changes if path.startswith(prefix)]:
                    del changes[path]
        else:
            rows |= await record_as_outdated(context, remaining, older, rows)
    if not prefixes:
        return remaining, remote_changes
    return remaining, sorted(rows.items())


def _find_repositories(
    context: PassContext,
    local_changes: LocalChanges,
    rows: Mapping[str, bytes],
    *,
    is_rolled_back: bool,
) -> list[str]:
    """Return the path prefix of each repository that needs a merge. Blocking."""
    if is_rolled_back:
        prefixes = {
            path[: match.start()]
            for path in local_changes
            for match in _REPOSITORY_FILE_PATTERN.finditer(f"/{path}")
        }
    else:
        prefixes = set()
        for path, row in rows.items():
            if local.name(path) == "HEAD" and row:
                synced = context.ledger.synced_state(path)
                if not (synced and synced.version):
                    prefixes.add(path.removesuffix("HEAD"))
    for path in rows.keys() & local_changes.keys():
        if local.name(path) == _PACKED_REFS and _changed_on_both_sides(
            local_changes[path], rows[path]
        ):
            prefixes.add(path.removesuffix(_PACKED_REFS))
    exists = context.root.exists
    return sorted(
        prefix
        for prefix in prefixes
        if exists(f"{prefix}HEAD") and (exists(f"{prefix}objects") or exists(f"{prefix}commondir"))
    )


def _changed_on_both_sides(change: LocalChange, row: bytes) -> bool:
    remote_state = remote.decode(row)
    if remote_state is None:
        return False
    synced = change.synced
    if synced is None:
        return True
    is_edited = change.content is None or change.content.hash != synced.content
    return is_edited and remote_state.content != synced.content


class _RepositoryMerge:
    """Merges one repository. Names are relative to it, such as ``refs/heads/main``."""

    def __init__(
        self,
        context: PassContext,
        prefix: str,
        local_changes: dict[str, LocalChange],
        rows: Mapping[str, bytes],
    ) -> None:
        self._context = context
        self._prefix = prefix
        self._local_changes = local_changes
        self._rows = rows
        self._locally_changed: set[str] = set()
        for path, change in local_changes.items():
            if not path.startswith(prefix) or change.copy is not None:
                continue
            needs_merge = change.synced is None or path in rows
            if is_file(change.fingerprint) and needs_merge:
                self._locally_changed.add(path.removeprefix(prefix))

    async def merge_branches(self, *, writes: bool) -> set[str]:
        """Write files for the branches that need one, and return the paths to replace."""
        ours = await blocking.run(self._local_branches)
        files = await self._read_remote([_PACKED_REFS, *ours])
        hidden = await blocking.run(self._unchanged_remotely, ours)
        theirs = {name: tip for name, tip in _read_ref_tips(files).items() if name not in hidden}
        differ = [name for name, tip in ours.items() if theirs.get(name, tip) != tip]
        logs = [f"logs/{name}" for name in ("HEAD", *differ)]
        remote_logs = await self._read_remote(logs)
        local_logs = await blocking.run(self._read_local, ["HEAD", *logs])

        ahead: set[str] = set()
        diverged: dict[str, str] = {}
        for name in differ:
            if ours[name] in remote_logs.get(f"logs/{name}", ""):
                continue  # an earlier tip of the remote branch
            if theirs[name] in local_logs[f"logs/{name}"]:
                ahead.add(name)
            else:
                diverged[name] = ours[name]
        for name in await self._former_remote_tips(diverged):
            del diverged[name]

        if writes:
            # These lines would be lost with the local `packed-refs`, or be overridden by remote
            # files.
            kept = set(ahead)
            if _PACKED_REFS in files:
                kept |= ours.keys() - theirs.keys()
            packed_tips = {name: ours[name] for name in kept - self._locally_changed}
            await self._preserve_branches(packed_tips, diverged)

        behind = set(differ) - ahead
        older = behind | (files.keys() & {_PACKED_REFS})
        if _has_newer_work(local_logs, remote_logs.get("logs/HEAD", ""), ahead):
            ahead.add("HEAD")
        else:
            older |= self._outdated_bookkeeping(is_on_branch=local_logs["HEAD"].startswith("ref:"))
        await blocking.run(self._record_as_edits, ahead)
        await blocking.run(self._release_packed, ours.keys() & theirs.keys())
        return {self._prefix + name for name in older & self._locally_changed}

    async def _preserve_branches(
        self, kept: Mapping[str, str], diverged: Mapping[str, str]
    ) -> None:
        """Write the kept tips under their own names, and the diverged ones under new names."""
        rescued = {
            name: f"{name}-rescued-{tip[:7]}"
            for name, tip in diverged.items()
            if not name.startswith("refs/remotes/")
        }
        rescued_tips = {new: diverged[name] for name, new in rescued.items()}
        await blocking.run(self._write_ref_files, {**kept, **rescued_tips})
        for name, new in sorted(rescued.items()):
            text = (
                f"the server has different commits on this branch; the local commits are in {new}"
            )
            self._context.report(Noted(self._prefix + name, text))

    def _outdated_bookkeeping(self, *, is_on_branch: bool) -> set[str]:
        """Return the local bookkeeping files that the remote state replaces or deletes."""
        if self._remote_file("logs/HEAD") is None:
            return set()
        bookkeeping = {
            name for name in self._locally_changed if is_git_bookkeeping(self._prefix + name)
        }
        bookkeeping = {
            name for name in bookkeeping if self._remote_file(name) or name.endswith("_HEAD")
        }
        # Only HEAD refers to commits that are on no branch.
        if is_on_branch and self._remote_file("HEAD"):
            bookkeeping.add("HEAD")
        return bookkeeping

    def _record_as_edits(self, names: Iterable[str]) -> None:
        """Record local files as edits of the remote versions that they descend from. Blocking."""
        for name in names:
            path = self._prefix + name
            remote_state = self._remote_file(name)
            if remote_state is not None and path in self._local_changes:
                fingerprint = Fingerprint(
                    Kind.FILE, remote_state.size, executable=remote_state.executable
                )
                synced = remote_state.to_synced_state(fingerprint, None)
                self._context.ledger.record_synced([(path, synced)])
                self._local_changes[path] = replace(self._local_changes[path], synced=synced)

    def _release_packed(self, names: Iterable[str]) -> None:
        """Stop withholding the files of branches that the server has only packed. Blocking."""
        ledger, paths = self._context.ledger, {self._prefix + name for name in names}
        withheld_paths.remove(
            ledger, paths.intersection(withheld_paths.find_plain_leftovers(ledger))
        )

    def _remote_file(self, name: str) -> RemoteState | None:
        state = remote.decode(self._rows.get(self._prefix + name))
        return state if is_file(state) else None

    def _unchanged_remotely(self, names: Iterable[str]) -> set[str]:
        """Return the branches whose remote files are unchanged since the last sync. Blocking."""
        unreported = (name for name in names if self._prefix + name not in self._rows)
        return {
            name for name in unreported if self._context.ledger.synced_state(self._prefix + name)
        }

    def _local_branches(self) -> dict[str, str]:
        """Return the tips of the local branches and tags that need merging. Blocking."""
        names = [
            name
            for name in self._locally_changed
            if name == _PACKED_REFS or name.startswith("refs/")
        ]
        return {
            name: tip
            for name, tip in _read_ref_tips(self._read_local(names)).items()
            if name in self._locally_changed or not self._context.root.exists(self._prefix + name)
        }

    def _read_local(self, names: Iterable[str]) -> dict[str, str]:
        """Return the contents of local files, with empty text for missing ones. Blocking."""
        texts = dict.fromkeys(names, "")
        for name in texts:
            path = self._prefix + name
            size = self._context.root.file_size(path) or 0
            if size > _MAX_READ_BYTES:
                raise DiskError(f"{name} is too large")
            if size:
                with (
                    self._context.root.open_parent(path) as (at, own),
                    os.fdopen(at.open(own), "rb") as file,
                ):
                    texts[name] = _bytes_to_text(file.read(_MAX_READ_BYTES))
        return texts

    async def _read_remote(self, names: Iterable[str]) -> dict[str, str]:
        """Return the contents of all listed remote files, or raise `DamagedChunkError`."""
        remote_state = {name: state for name in names if (state := self._remote_file(name))}
        if sum(state.size for state in remote_state.values()) > _MAX_READ_BYTES:
            raise DamagedChunkError("its lists of branches are too large")
        lists = {name: split_chunk_ids(state.chunks) for name, state in remote_state.items()}
        wanted = {chunk_id for ids in lists.values() for chunk_id in ids}
        fetched = await fetch_chunks(self._context, wanted, checked=True)
        chunks = {chunk.id: chunk for chunk in fetched}
        if wanted - chunks.keys():
            raise DamagedChunkError("some of its content has not reached the server yet")

        def unpack_texts() -> dict[str, str]:
            texts = {}
            for name, ids in lists.items():
                parts = (
                    verify_and_unpack(chunks[chunk_id], self._context.root.chunking)
                    for chunk_id in ids
                )
                texts[name] = _bytes_to_text(b"".join(parts))
            return texts

        return await blocking.run(unpack_texts)

    async def _former_remote_tips(self, tips: Mapping[str, str]) -> set[str]:
        """Return the branches that once had these tips on the server, for lack of a reflog."""
        names = {self._context.scope.absolute(self._prefix + name): name for name in tips}
        queried = {path: content_hash(f"{tips[name]}\n".encode()) for path, name in names.items()}
        replaced = await self._context.server.find_replaced_contents(queried)
        return {names[path] for path in names.keys() & replaced}

    def _write_ref_files(self, tips: Mapping[str, str]) -> None:
        """Durably write a separate file for each branch. Blocking."""
        root = self._context.root
        for name, tip in tips.items():
            path = self._prefix + name
            if root.exists(path):
                continue  # an earlier pass has written it
            for ancestor in local.paths_down_to(local.parent(path)):
                with root.open_parent(ancestor) as (above, own):
                    above.make_folder(own)
                    if not root.has_reliable_sync:
                        above.sync()
            with (
                root.open_parent(path) as (folder, own),
                closing(folder.create_staged_file()) as staged,
            ):
                staged.write(f"{tip}\n".encode())
                staged.set_times_and_mode(self._context.began_ns, executable=False)
                staged.sync()
                placed = folder.install_staged(staged, own, None)
                if not root.has_reliable_sync:
                    folder.sync()
            synced = self._context.ledger.synced_state(path)
            self._local_changes[path] = LocalChange(
                path, placed, synced, is_racy=True, is_unread=True
            )
        if tips:
            root.sync()


def _bytes_to_text(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")


def _read_ref_tips(files: Mapping[str, str]) -> dict[str, str]:
    """Return the commit of each branch or tag, as git reads it from these files."""
    packed = {name: tip for tip, name in _PACKED_REF_PATTERN.findall(files.get(_PACKED_REFS, ""))}
    loose = {
        name: match[1]
        for name, text in files.items()
        if (match := _LOOSE_REF_PATTERN.fullmatch(text))
    }
    return packed | loose


def _has_newer_work(local_logs: Mapping[str, str], their_log: str, ahead: set[str]) -> bool:
    """Whether the branch that is checked out here is ahead, or HEAD has moved only here."""
    if local_logs["HEAD"].removeprefix("ref:").strip() in ahead:
        return True
    ours = local_logs["logs/HEAD"].splitlines()
    theirs = their_log.splitlines()
    return bool(theirs) and theirs[-1] in ours and ours[-1] not in theirs
