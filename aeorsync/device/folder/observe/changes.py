"""Reads the remote changes since the cursor and stores them in the ledger.

    each page       changes that differ from the synced state are stored in one transaction
                    (`Ledger.pending`)
    a diff          the cursor is stored after each page
    a full listing  the cursor is stored at the end, when all unlisted paths are known to be gone

A diff omits a path that existed neither at the cursor nor now. The journal therefore records the
changes that this folder has committed since the cursor. If the diff omits such a change:

    a creation      another client deleted the path, or the server lost it: `unseen` checks
    an edit         the server may have lost the edit: `unseen` checks
    a deletion      the server lost the deletion, so it must list everything

Each page names its cluster and the ledger stores that name, so the cluster is recognized at any
address:

    stored     the server reports                      result
    ------     ------------------                      ------
    nothing    a name                                  the name is stored
    a name     the same name                           the same cluster
    a name     another, with ours as a former name     the same cluster, with a new signing key
    a name     another name                            nothing is changed, and the user decides

A server that lists everything may be another node or a restore of an older backup, or the key may
now have less access. An unlisted path was therefore not necessarily deleted, and `unseen` checks
it. A server that does not prove that it belongs to the known cluster may be a different server
altogether. The journal records that doubt, and if the server has never seen the synced versions,
the user decides (`guard.deletion_guard`).
"""

from collections.abc import Collection, Container, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final, Protocol

import msgspec
from msgspec.structs import replace

from aeorsync.client.calls.changes import diff_pages
from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.names import path_error
from aeorsync.device.folder.ledger import backlog
from aeorsync.device.folder.ledger.journal import ChangeKind
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.listed import ListedPaths
from aeorsync.device.folder.model import remote
from aeorsync.device.folder.model.events import Phase, Progress
from aeorsync.device.folder.model.local import SyncedState, ancestor_folders
from aeorsync.device.folder.model.remote import RemoteScope, RemoteState, RemoteStates, Server
from aeorsync.device.folder.model.steps import SentChange
from aeorsync.device.folder.observe import interrupted
from aeorsync.device.folder.observe.former_etags import FormerETags
from aeorsync.errors import ConflictError, CorruptError, UnavailableError
from aeorsync.runtime import blocking
from aeorsync.runtime.command_lines import start_over_command
from aeorsync.wire.sync import ClientVersion, DiffReply

_SAMPLE_SIZE: Final = 200
_OTHER_CLUSTER_MESSAGE: Final = (
    "this address now belongs to another cluster than the one this folder was synced with. "
    "Nothing was changed. If the old cluster was replaced permanently, run `{}`. Then sync "
    "again; both sides will be merged, and nothing is lost"
)


class RemoteReport(msgspec.Struct):
    """The findings of reading the remote changes. The changes themselves are in the ledger.

    Attributes:
        paths: Paths that have a new pending change.
        has_more_paths: Whether there are more such paths than a pass plans at once, so that
            ``paths`` has only some of them.
        is_listing: Whether the server listed everything, as it does when the key's rules changed.
        recreated: Paths that were deleted on both sides and exist on the server again.
        recovered_paths: Paths where a commit without a response turned out to have succeeded. They
            may have been scanned before that was known.
        unreported_edits: Paths that were edited locally and that the server should report as
            changed, but does not.
        has_new_etags: Whether the ledger's ETags were replaced, because the cluster was renamed.
        is_continuation: Whether the cluster that the ledger knows by name reported only the
            changes since the cursor.
    """

    paths: set[str] = set()
    has_more_paths: bool = False
    is_listing: bool = False
    recreated: set[str] = set()
    recovered_paths: set[str] = set()
    unreported_edits: set[str] = set()
    has_new_etags: bool = False
    is_continuation: bool = False

    def add_paths(self, paths: Collection[str]) -> None:
        """Note paths that have a new pending change."""
        if len(self.paths) + len(paths) > backlog.MAX_PLANNED_PATHS:
            self.has_more_paths = True
        else:
            self.paths.update(paths)


class OnlineStore(Protocol):
    """Stores the online-only files of a mount. Its methods run in a ledger transaction."""

    def forget_ignored(self, found: RemoteStates) -> None:
        """Drop the online-only files of a listing's page that are ignored now."""

    def store_new(self, new: Mapping[str, RemoteState], *, is_listing: bool) -> set[str]:
        """Record some of the new paths as synced, and return them."""


class RemoteChangeReader:
    """Reads the server's changes once."""

    def __init__(
        self,
        context: PassContext,
        conflicted: set[str],
        unconfirmed: Mapping[str, list[SentChange]],
        unrecorded_downloads: Mapping[str, SyncedState],
        *,
        may_upload: bool,
        online: OnlineStore | None = None,
    ) -> None:
        """Prepare the reader.

        ``unconfirmed`` and ``unrecorded_downloads`` are left from an interrupted run
        (`interrupted`). With ``may_upload``, versions that the server lost are uploaded again.
        Otherwise the user decides.
        """
        self._unconfirmed = unconfirmed
        self._unrecorded_downloads = unrecorded_downloads
        self._may_upload = may_upload
        self._online = online
        self._online_count = 0
        self._context = context
        self._ledger = context.ledger
        self._journal = context.ledger.journal
        self._conflicted = conflicted
        self._former_etags = FormerETags(context.ledger)
        self._has_lost_deletions = False
        self._cluster: str | None = None
        self._is_known_cluster = False
        self._is_verified = False
        self._has_remote_root = False
        self._listed = ListedPaths(context.ledger)
        self._report = RemoteReport()

    async def run(self, inline_contents: Sequence[bytes]) -> RemoteReport:
        """Store the server's changes in the ledger, and return the findings.

        ``inline_contents`` are the hashes of the files to request with them (`stages.announced`).
        """
        cursor = await blocking.run(self._initial_cursor)
        try:
            await self._read_changes(cursor, inline_contents)
            if self._has_lost_deletions:
                await self._read_changes(None, may_doubt_server=False)
        finally:
            if self._report.is_listing:
                await blocking.run_shielded(self._listed.end)
        if self._unconfirmed:
            # All changes were read, so commits that were not recognized in them never arrived.
            await blocking.run(self._journal.unconfirmed_commits.clear)
        self._report.is_continuation = self._is_known_cluster and not self._report.is_listing
        return self._report

    def _initial_cursor(self) -> str | None:
        """Return the cursor. An older client's is dropped once, to backfill permissions."""
        if not self._journal.knows_permissions:
            with self._ledger.transaction():
                self._journal.request_listing()
                self._journal.knows_permissions = True
        return self._journal.cursor

    async def _read_changes(
        self, cursor: str | None, inline: Sequence[bytes] = (), *, may_doubt_server: bool = True
    ) -> None:
        listed: ListedPaths | None = None
        count = 0
        is_new = await blocking.run(self._ledger.is_empty)
        is_doubtful = False
        diff = partial(self._context.server.diff, inline=inline)
        if self._online is not None:
            diff = partial(diff, omit_chunks=True)
        async for page in diff_pages(diff, cursor, self._context.scope.globs):
            self._context.remaining.server_damage = page.damage or ""
            self._context.remaining.may_need_copies = bool(page.may_need_copies)
            if inline and page.inline:  # of one page only, which bounds their memory
                # Imported here: a pass without changes does not need decompression.
                from aeorsync.client.calls.inline import read_inline_chunks  # noqa: PLC0415

                self._context.inline_chunks = read_inline_chunks(page)
                self._context.stats.bytes_received += sum(len(one.data) for one in page.inline)
            if await self._needs_listing(page, cursor):
                await self._read_changes(None)
                return
            if page.full and (listed is None or page.begins):
                # A listing also restarts if the server was replaced in the middle of it.
                listed, count = self._listed, 0
                await blocking.run(listed.begin)
                self._report.is_listing, self._has_remote_root = True, False
                is_doubtful = may_doubt_server and not (is_new or self._is_verified)
            resumes = listed is None and page.more
            changed = await blocking.run(
                self._store_page,
                page,
                listed,
                is_new=is_new and self._online is None,
                is_doubtful=is_doubtful,
                resumes=resumes,
            )
            self._report.add_paths(changed)
            count += len(changed)
            cursor = page.root_hash
            self._context.report(Progress(Phase.LISTING, count + self._online_count, 0))
        gone = await blocking.run(self._store_final_cursor, listed, page.root_hash)
        self._report.add_paths(gone)

    async def _needs_listing(self, page: DiffReply, cursor: str | None) -> bool:
        """Whether a full listing is needed, because the cluster or what it reports changed."""
        if page.cluster != self._cluster and await self._check_cluster(page.cluster, cursor):
            return True
        return await blocking.run(self._has_new_terms, page) and cursor is not None

    def _has_new_terms(self, page: DiffReply) -> bool:
        """Whether the ledger has yet to learn the identities, or the server has other policies.

        A folder that has become private loses its identities.
        """
        has_new_items = page.items and not self._journal.knows_items
        if has_new_items or (self._journal.knows_items and not page.items):
            with self._ledger.transaction():
                may_differ = has_new_items and self._online is None
                self._ledger.items.clear(self._ledger.synced_paths() if may_differ else ())
                self._journal.knows_items = page.items
                if has_new_items:
                    self._journal.request_listing()
        return self._has_new_policies(page.policies) or has_new_items

    def _has_new_policies(self, policies: str) -> bool:
        """Record the server's policies.

        Return whether they changed, which can affect conflicts.
        """
        if (self._journal.policies or "") == policies:
            return False
        with self._ledger.transaction():
            self._journal.request_listing()
            self._journal.policies = policies or None
        return True

    async def _check_cluster(self, cluster: str, cursor: str | None) -> bool:
        """Identify the cluster. Return whether the changes read so far must be discarded."""
        known = await blocking.run(self._known_cluster, cluster)
        is_renamed = known not in {None, cluster}
        if is_renamed:
            config = await self._context.server.blob_config()
            if known not in config.formerly:
                forget = start_over_command(self._context.root.path)
                raise OtherClusterError(_OTHER_CLUSTER_MESSAGE.format(forget))
            await blocking.run(self._store_renamed_cluster, cluster)
            self._report.has_new_etags = True
        self._cluster = cluster
        self._is_known_cluster = known is not None
        self._is_verified = self._may_upload and self._is_known_cluster
        if self._is_verified and await blocking.run(lambda: bool(self._journal.server_in_doubt)):
            await blocking.run(setattr, self._journal, "server_in_doubt", None)
            # The pending changes may have come from another server.
            return cursor is not None
        return is_renamed

    def _known_cluster(self, name: str) -> str | None:
        """Return the recorded cluster name. If there is none, record ``name`` and return None."""
        known = self._journal.cluster
        if known is None:
            self._journal.cluster = name
        return known

    def _store_renamed_cluster(self, name: str) -> None:
        """Store the new name; forget the ETags, which were signed with the old key."""
        with self._ledger.transaction():
            self._former_etags.void_all()
            self._journal.tombstones.clear()
            self._journal.request_listing()
            self._journal.cluster = name

    def _store_page(
        self,
        page: DiffReply,
        listed: ListedPaths | None,
        *,
        is_new: bool,
        is_doubtful: bool,
        resumes: bool,
    ) -> list[str]:
        """Store the changes of a page, and its paths as ``listed``. Return the changed ones.

        ``is_new`` means that nothing was synced yet. ``is_doubtful`` means that the page may come
        from a different server. ``resumes`` means that an interrupted pass can resume after this
        page.
        """
        states = remote.read_page(page, self._context.scope)
        # A power failure that undoes this also undoes the cursor, so the page is read again.
        with self._ledger.transaction(durable=False):
            # Only a pending deletion can be reverted (`_is_recreated`).
            has_pending = self._ledger.has_pending()
            self._journal.unreported_changes.remove(states)
            self._record_root_state(page)
            if self._online is not None and page.full:
                self._online.forget_ignored(states)
            replaced = self._store_identities(page, is_new=is_new) if page.items else ()
            for path, state in states.items():
                self._former_etags.record_new_etag(path, state)
                if state is not None and path in self._conflicted:
                    self._former_etags.record_copy_etags(path, state)
                self._match_unconfirmed(path, state)
            synced_states = {} if is_new else self._ledger.synced_states(states)
            unchanged, new_paths, new_changes = self._classify_states(
                states, synced_states, replaced, has_pending=has_pending
            )
            if page.full and page.items and self._online is None:
                self._ledger.items.confirm(unchanged)
            new_changes |= self._store_or_encode(new_paths, page)
            if has_pending:
                # When a pending change is cleared, so is its problem.
                ended = [path for path in unchanged if self._ledger.pending_at(path) is not None]
                self._context.stats.synced_paths.update(ended)
                self._ledger.clear_pending(ended)
            self._ledger.add_pending(new_changes)
            if listed is not None:
                listed.add(states)
            if is_doubtful:
                self._journal.server_in_doubt = True
            if resumes:
                self._journal.cursor = page.root_hash
        return list(new_changes)

    def _classify_states(
        self,
        states: RemoteStates,
        synced_states: Mapping[str, SyncedState],
        replaced: Container[str],
        *,
        has_pending: bool,
    ) -> tuple[list[str], dict[str, RemoteState], dict[str, bytes]]:
        """Return the unchanged paths, the new paths, and the encoded changes of the others.

        A recreated path loses its synced state, and counts as new.
        """
        new_changes: dict[str, bytes] = {}
        unchanged: list[str] = []
        new_paths: dict[str, RemoteState] = {}
        for path, state in states.items():
            synced = synced_states.get(path)
            if state is None and synced is None:
                # It may have been downloaded, and must then be deleted.
                synced = self._unrecorded_downloads.get(path)
            if synced and state and has_pending and self._is_recreated(path, synced, state):
                self._ledger.forget([path])
                self._report.recreated.add(path)
                synced = None
            if path not in replaced and self._is_unchanged(path, synced, state):
                unchanged.append(path)
                self._backfill_permissions(path, synced, state)
            elif synced is None and state is not None:
                new_paths[path] = state
            else:
                new_changes[path] = remote.encode(state)
        return unchanged, new_paths, new_changes

    def _store_identities(self, page: DiffReply, *, is_new: bool) -> set[str]:
        """Store the identities of a page. Return the directories that others have replaced."""
        scope = self._context.scope
        # A mount does not follow the moves of single files, of which it may have millions.
        identities = remote.read_identities(page, scope, with_files=self._online is None)
        listed = (scope.relative(entry.path) for entry in page.changes.directories_added)
        known = {} if is_new else self._ledger.items.at(filter(None, listed))
        self._ledger.items.report(identities)
        return {path for path, both in known.items() if both.created != identities[path]}

    def _store_or_encode(
        self, new: Mapping[str, RemoteState], page: DiffReply
    ) -> dict[str, bytes]:
        """Return the pending rows of new paths, except those that became online-only."""
        stored = self._online.store_new(new, is_listing=page.full) if self._online and new else ()
        self._online_count += len(stored)
        return {path: remote.encode(state) for path, state in new.items() if path not in stored}

    def _match_unconfirmed(self, path: str, state: RemoteState | None) -> None:
        """Check whether a remote state is the result of a commit that got no response."""
        sent = self._unconfirmed.get(path)
        if sent and interrupted.match_sent_change(self._context, path, sent, state):
            self._report.recovered_paths.add(path)

    def _record_root_state(self, page: DiffReply) -> None:
        """Record whether a page reports the synced path itself as present or as deleted."""
        top, changes = self._context.scope.prefix, page.changes
        self._has_remote_root |= not top or any(
            one.path == top for one in changes.directories_added
        )
        if any(one.path == top for one in changes.directories_deleted):
            self._journal.remote_root_gone = True

    def _backfill_permissions(
        self, path: str, synced: SyncedState | None, state: RemoteState | None
    ) -> None:
        """Record the permissions of an entry that an older client has synced."""
        if (
            synced
            and state
            and synced.permissions is None
            and not synced.fingerprint.is_online
            and path not in self._unrecorded_downloads
        ):
            known = replace(synced, permissions=state.synced_permissions(None))
            self._ledger.add_permissions(path, self._context.root.confirm_permissions(path, known))

    def _is_recreated(self, path: str, synced: SyncedState, state: RemoteState) -> bool:
        """Whether a path exists again on the server after it was deleted on both sides.

        An earlier run may have deleted the local file and been killed before recording that. The
        user did not delete it, so the new remote file must not be deleted, even if it is equal to
        the old one. The synced version itself is not a new file: the server had not received it
        yet, or had lost it.
        """
        if synced.fingerprint.is_online or (state.version and state.version == synced.version):
            return False
        if self._ledger.pending_at(path) != b"":
            return False
        created, reported = self._ledger.items.at([path])[path]
        if created not in {None, reported}:
            return False  # it has yet to be located, and may only have moved on both sides
        # A directory has no version, but an unchanged identity shows that it is the synced one.
        is_synced_directory = created and synced.is_folder and state.kind == synced.kind
        if is_synced_directory and path not in self._journal.replacing:
            return False  # this client has not removed it, so the user has moved or deleted it
        return self._context.root.fingerprint(path) is None

    def _is_unchanged(
        self, path: str, synced: SyncedState | None, state: RemoteState | None
    ) -> bool:
        """Whether the remote state is the synced one, as when the server reports our commits."""
        if path in self._conflicted:
            return False
        if synced is None or state is None:
            return synced is None and state is None
        if state.losers or state.kind != synced.kind:
            return False
        if synced.fingerprint.is_online and self._ledger.pending_at(path) is not None:
            return False  # its download may have been requested
        return (state.version, state.base) == (synced.version, synced.base)

    def _store_final_cursor(self, listed: ListedPaths | None, cursor: str) -> list[str]:
        """Store the last cursor, and return the paths that turned out to be gone."""
        with self._ledger.transaction():
            gone = (
                self._record_unreported()
                if listed is None
                else self._record_unlisted_as_deleted(listed)
            )
            # If we are killed before everything is listed, the next pass begins with the listing.
            has_to_list = listed is None and self._has_lost_deletions
            self._journal.cursor = None if has_to_list else cursor
        return gone

    def _record_unreported(self) -> list[str]:
        """Find the commits since the cursor that the server does not report.

        A new file counts as deleted. An edit stays recorded until the server has confirmed whether
        it has ever seen it. An unreported deletion forces a full listing.
        """
        gone = []
        unreported = self._journal.unreported_changes.all()
        for path, kind in unreported.items():
            if kind is ChangeKind.EDITED:
                self._report.unreported_edits.add(path)
            elif kind is ChangeKind.DELETED:
                self._has_lost_deletions = True
            elif self._ledger.pending_at(path) is None:
                # Otherwise it was reported before, as when the server already had that version.
                gone.append(path)
        self._journal.unreported_changes.remove(unreported.keys() - self._report.unreported_edits)
        self._ledger.add_pending(dict.fromkeys(gone, b""))
        if gone:
            self._ledger.items.report(dict.fromkeys(gone))
        return gone

    def _record_unlisted_as_deleted(self, listed: ListedPaths) -> list[str]:
        """Store the paths that a full listing omits as deleted, and return them."""
        if self._context.scope.globs is None and self._online is None:
            implied = _find_unlisted_parents(listed)
            listed.add(implied)
            new = implied - self._ledger.synced_states(implied).keys()
            self._ledger.clear_pending(implied)
            self._ledger.add_pending(
                dict.fromkeys(new, remote.encode(RemoteState(Kind.DIRECTORY)))
            )
        for path in listed.unlisted_among(self._unconfirmed):
            self._match_unconfirmed(path, None)
        gone = listed.unlisted_synced()
        stale = listed.unlisted_pending()
        has_contents = not (
            listed.is_empty() or self._context.scope.is_home
        )  # shares prove nothing
        if gone and not (has_contents or self._has_remote_root):
            self._journal.remote_root_gone = True
        self._journal.unreported_changes.clear()
        self._ledger.clear_pending(stale)
        unlisted = set(listed.unlisted_items()) - ({""} if self._has_remote_root else set())
        self._ledger.items.report(dict.fromkeys(unlisted))
        self._ledger.add_pending(dict.fromkeys(gone, b""))
        return gone


class OtherClusterError(ConflictError):
    """The server belongs to a different cluster than the one the folder was synced with."""

    code = "OTHER_CLUSTER"


async def server_recognizes_ledger(
    server: Server, scope: RemoteScope, ledger: Path, name: str
) -> bool:
    """Whether a server accepts the ETags of a ledger. If so, store the cluster's name.

    This identifies the cluster of a ledger that predates cluster names, even at another address.
    """
    versions = await blocking.run(_sample_versions, ledger)
    if not versions:
        return False
    reply = await server.version_status(
        {scope.absolute(path): one for path, one in versions.items()}
    )
    if reply.stands or reply.past:
        await blocking.run(_store_cluster_name, ledger, name)
        return True
    return False


def _find_unlisted_parents(listed: ListedPaths) -> set[str]:
    """Return the directories that a listing omits because they merely lead to shares."""
    parents = ancestor_folders(path for path in listed.orphans() if path_error(path) is None)
    return listed.unlisted_among(parents)


def _sample_versions(ledger: Path) -> dict[str, ClientVersion]:
    with suppress(CorruptError, UnavailableError), Ledger(ledger) as opened:
        found = (pair for pair in opened.synced_below() if pair[1].version and pair[1].base)
        return {
            path: ClientVersion(one.version, one.base) for path, one in islice(found, _SAMPLE_SIZE)
        }
    return {}


def _store_cluster_name(ledger: Path, name: str) -> None:
    with Ledger(ledger) as opened:
        opened.journal.cluster = name
