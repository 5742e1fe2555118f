"""Recognizes conflict copies among new local files. `folder.conflicts` maintains the copies."""

from collections.abc import Iterable
from contextlib import suppress
from functools import cache, partial
from typing import Final

from aeorsync.core.copy_names import looks_like_copy, looks_like_copy_of
from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.file_content import read_hash_or_target
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.local import (
    Fingerprint,
    LocalChange,
    LocalChanges,
)
from aeorsync.device.folder.model.remote import LosingVersion, RemoteStates
from aeorsync.errors import (
    AeorError,
)
from aeorsync.runtime import presence

_ANY_INODE: Final = -1
"""A wildcard that matches any inode."""


def adopt_conflict_copies(
    context: PassContext,
    local_changes: LocalChanges,
    remote_changes: Iterable[tuple[str, bytes]],
) -> dict[str, LocalChange]:
    """Recognize conflict copies among new local files, so they are not uploaded. Blocking.

    Returns:
        The local changes without the conflict copies.
    """
    remaining = dict(local_changes)
    new = [one for one in local_changes.values() if one.is_untracked]
    copies = [one.path for one in new if looks_like_copy(local.name(one.path))]
    if not copies:
        return remaining
    changes = {path: remote.decode(row) for path, row in remote_changes}
    others = cache(partial(_copies_of_other_pairs, context))  # read once, if at all
    for copy in copies:
        fingerprint = local_changes[copy].fingerprint
        if fingerprint is None or fingerprint.is_folder or changes.get(copy) is not None:
            continue  # the server has an ordinary file with this name
        names = {(local.name(copy), inode) for inode in (fingerprint.inode, _ANY_INODE)}
        if _adopt_if_copy(context, copy, fingerprint, changes) or not others().isdisjoint(names):
            del remaining[copy]
    return remaining


def _adopt_if_copy(
    context: PassContext,
    copy: str,
    fingerprint: Fingerprint,
    changes: RemoteStates,
) -> bool:
    """Record a file as the copy of a losing version that has none. Return whether it matched."""
    folder, name = local.parent(copy), local.name(copy)
    for path, remote_state in changes.items():
        if remote_state is None or not remote_state.losers or local.parent(path) != folder:
            continue
        if not looks_like_copy_of(name, local.name(path)):
            continue
        known = {one.version for one in context.ledger.copies_of(path).values()}
        for loser in remote_state.losers:
            if loser.version in known or not (
                needs_copy(loser) and has_same_kind_and_size(fingerprint, loser)
            ):
                continue
            with suppress(AeorError), context.root.open_parent(copy) as (held, _):
                if read_hash_or_target(held, name, fingerprint.kind) == loser.content:
                    context.ledger.add_copy(copy, loser.to_conflict_copy(path, fingerprint))
                    return True
    return False


def _copies_of_other_pairs(context: PassContext) -> set[tuple[str, int]]:
    """Return the names and inodes of the conflict copies that other synced folders manage.

    The same folder may be synced with several servers. In that case the inode is `_ANY_INODE`,
    because disks may change it. The other synced folder may also be inside this one, or contain
    it.
    """
    ours, found = context.ledger.path, set[tuple[str, int]]()
    for ledger in presence.glob(ours.parent.parent, f"*/{ours.name}"):
        if ledger == ours:
            continue
        # Skip ledgers that are damaged or have another format version.
        with suppress(AeorError), Ledger(ledger, read_only=True) as other:
            is_same = other.journal.root == str(context.root.id)
            found.update(
                (local.name(path), _ANY_INODE if is_same else one.fingerprint.inode)
                for path, one in other.conflict_copies().items()
            )
    return found


def needs_copy(loser: LosingVersion) -> bool:
    """Whether a losing version has content that a conflict copy can hold."""
    return not loser.deleted and loser.kind != Kind.DIRECTORY


def has_same_kind_and_size(fingerprint: Fingerprint, loser: LosingVersion) -> bool:
    """Whether a local entry may be a copy of a losing version, judging without reading it."""
    return fingerprint.kind == loser.kind and (
        fingerprint.kind is Kind.SYMLINK or fingerprint.size == loser.size
    )
