"""Keeps a version that a WebDAV save would replace although it was not made from it.

    the client                    its save conflicts with the newest version
    ----------                    ------------------------------------------
    has read that version         if its text comes from one that the client had before
    has written that version      likewise, if it did so from another address
    had one that is not kept      if its text lacks a line that someone else has just added
    has no record of the file     if its text comes from one of the last versions; or if the
                                  client wrote one of those, and the text leaves a doubt

`api.dav.saves` knows the client's records and addresses, and selects the versions to compare. This
module compares their texts with `core.text_origin`, before the commit. If an earlier request of
the save has emptied or removed the file, the commit puts the replaced version back.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from aeorsync.core.merge import VisibleVersions
from aeorsync.core.paths import TreePath
from aeorsync.core.text_origin import (
    MAX_EARLIER_VERSIONS,
    MAX_TEXT_SIZE,
    EditMatch,
    Text,
    find_origin,
    is_certain_origin,
    parse_text,
)
from aeorsync.core.versions import UNMERGED_BASE, Content, Vector, Version, covers
from aeorsync.errors import AeorError
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import state_of


@dataclass(frozen=True, slots=True)
class StaleSave:
    """A save that was made from an earlier version than the one that it replaces."""

    replaced: Version
    ancestor: bytes  # the content hash of that earlier version, or `UNMERGED_BASE`

    def narrow_base(self, base: Vector | None, visible: VisibleVersions | None) -> Vector | None:
        """Return the base with which the save leaves the replaced version where it is."""
        is_removed = visible is None or not (visible.is_live and visible.winner.content.size)
        is_covered = base is None or covers(base, self.replaced.dot)
        return () if is_covered and not is_removed else base

    def keep_both(self, draft: Draft, path: TreePath, saved: Version) -> Version:
        """Put the version just saved in conflict with the replaced one, and return its final form.

        If no other version has replaced it, write the replaced version again beside the save.
        Otherwise the save conflicts with that successor, and only needs its base for a merge.
        """
        replaced = self.replaced
        if not saved.content.size or saved.content.hash == replaced.content.hash:
            return saved
        entry = draft.entry_at(path)
        others = [one for one in (entry.versions if entry else ()) if one != saved]
        successor = next((one for one in others if covers(one.context, replaced.dot)), None)
        if successor is not None:
            # A merge would take a version that both sides cover for their ancestor.
            base = UNMERGED_BASE if covers(saved.vector, replaced.dot) else self.ancestor
            state = state_of(saved, base=base, created=successor.created)
            return draft.write(path, state, saved.context)
        saved = draft.write(path, state_of(saved, base=self.ancestor), saved.context)
        state = state_of(
            replaced,
            deleted=False,
            author=replaced.author,
            created=saved.created,
            base=self.ancestor,
        )
        # The restored version has an earlier stamp, so the client's write still wins.
        draft.write(path, state, saved.vector, replaced)
        return saved


def find_stale_save(
    call: Call, save: bytes | Content, versions: Sequence[Version | None], *, is_read: bool
) -> StaleSave | None:
    """Apply the table in the module docstring. Blocking.

    ``versions`` end with the one that the save replaces. None stands for one that is not kept.
    """
    *earlier, newest = versions[-1 - MAX_EARLIER_VERSIONS :] or [None]
    if newest is None or not any(earlier):
        return None
    is_doubted = not is_read and any(one and one.author == call.intent.author for one in earlier)
    match = EditMatch.TIE
    if (saved := _read_text(call, save)) and (current := _read_text(call, newest.content)):
        texts = [(one, text) for one in earlier if one and (text := _read_text(call, one.content))]
        if texts:
            match, position = find_origin(saved, [*(text for _, text in texts), current])
            if position < len(texts) and (match is EditMatch.STALE or not is_read):
                is_certain = is_certain_origin(position, compared=len(texts), known=len(earlier))
                ancestor = texts[position][0].content.hash if is_certain else UNMERGED_BASE
                return StaleSave(newest, ancestor)
    return (
        StaleSave(newest, UNMERGED_BASE) if is_doubted and match is not EditMatch.WHOLE else None
    )


def find_stale_save_without_history(
    call: Call, save: bytes | Content, previous: Version, newest: Version
) -> StaleSave | None:
    """Judge a save if the version that the client had before the newest is not kept. Blocking.

    The last one that is kept stands in for it, so a text needs all that someone has added since.
    """
    if newest.author == call.intent.author:
        return None
    saved, current = _read_text(call, save), _read_text(call, newest.content)
    if saved is None or current is None or (earlier := _read_text(call, previous.content)) is None:
        return None
    earlier.is_approximate = True
    is_stale = find_origin(saved, [earlier, current]).match is EditMatch.STALE
    return StaleSave(newest, UNMERGED_BASE) if is_stale else None


def _read_text(call: Call, content: bytes | Content) -> Text | None:
    if isinstance(content, bytes):
        return parse_text(content)
    if content.size <= MAX_TEXT_SIZE:
        with suppress(AeorError):  # the content is on another node, or damaged
            return parse_text(b"".join(call.node.tree.read(content)))
    return None
