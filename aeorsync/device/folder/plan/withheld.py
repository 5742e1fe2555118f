"""Withholds local files that were ignored until their rule went away without the user's consent.

The journal keeps the text of every ignore file as of the last full pass: the *accepted* rules. A
new file that they ignore is withheld, unless the user has edited the ignore file locally.

    the rule went away because                                  the files that it ignored
    --------------------------                                  -------------------------
    the ignore file was edited locally                          are uploaded
    it was edited, deleted or moved on the server               are withheld
    it was deleted locally, as the first step of ``rm -r``      are withheld
    its directory was moved locally, and another took the name  moved away with it

The outermost ignored path is recorded in the transaction that accepts the new rules. The record
covers everything at and below that path that was never synced. It outlasts a deletion of the path
itself, which may be half of a save or a rebuild. It is removed when the user releases it, when a
rule ignores the path again, or when the parent directory is deleted.

Whatever the cause of a record, it follows a local rename even if the server does not get that as a
move. An entry is recognized by its name and its parent's ID, and a directory also by its own ID.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Final

from msgspec.structs import replace

from aeorsync.core.dicts import group_pairs
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import directory_ids
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.local_checks.exclusions import remote_private_folders
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.local import LocalChanges
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME, Ignore
from aeorsync.device.folder.scan.scan import Scan
from aeorsync.runtime import command_lines

type IgnoreFileTexts = Mapping[str, Sequence[str]]
"""The versions of each directory's ignore file; there are several during a conflict."""

_MESSAGE: Final = (
    "it was ignored until its rule in {file} was removed, so it is not uploaded. Ignore it again,"
    " move it or delete it. To upload it: {command}"
)


_LEFT_BEHIND_MESSAGE: Final = (
    "its folder on the server may be open to more people now, or was made private or purged, so it"
    " is not uploaded. Move it to where it belongs; this sync does not encrypt it. To upload it"
    " here: {command}"
)

_FOUND_MESSAGE: Final = (
    "it was here before this folder was connected, and the server has no such version, so it is"
    " not uploaded. Delete it to get the server's state, or move it to your own files. To give it"
    " to everyone in the share: {command}"
)

_LEFTOVER_MESSAGE: Final = (
    "it may have been deleted, renamed or purged on the server, so it is neither uploaded nor"
    " deleted.{warning} To {upload}, run `{command}`. {deletion}"
)
_DELETION_ADVICE: Final = (
    "To delete it, run `{command}`. Name a parent directory to decide for all such files in it"
)
_ONLY_COPY_WARNING: Final = " The server cannot restore it, so this may be its only copy."
_ONLY_COPY_ADVICE: Final = "To delete it for good, run `{command}`"
_ONLY_COPIES_WARNING: Final = " It has files that the server cannot restore."
_ONLY_COPIES_ADVICE: Final = "To list those and delete any others, run `{command}`"


class _StoredRules:
    """Ignore rules that come from stored texts instead of the disk."""

    def __init__(self, texts: IgnoreFileTexts, options: Ignore | None = None) -> None:
        self._texts = texts
        self._rules = {"": (options or Ignore.parse()).with_texts(texts.get("", ()))}
        self._ignored: dict[str, str] = {}

    def outermost_ignored(self, path: str, *, is_folder: bool) -> str | None:
        """Return the ignored directory that a path is in, or the path itself if it is ignored."""
        parent = local.parent(path)
        if parent not in self._rules and parent not in self._ignored:
            for ancestor in local.paths_down_to(parent):
                self._load_folder_rules(ancestor)
        if parent in self._ignored:
            return self._ignored[parent]
        return path if self._rules[parent].ignores(local.name(path), is_folder=is_folder) else None

    def _load_folder_rules(self, folder: str) -> None:
        if folder in self._rules or folder in self._ignored:
            return
        if ignored := self.outermost_ignored(folder, is_folder=True):
            self._ignored[folder] = ignored
        else:
            rules = self._rules[local.parent(folder)].for_subdirectory(local.name(folder), None)
            self._rules[folder] = rules.with_texts(self._texts.get(folder, ()))


def withheld_predicate(ledger: Ledger) -> Callable[[str, bool], bool]:
    """Return a test of whether a new file or directory is withheld, or about to be. Blocking."""
    recorded, accepted = ledger.journal.withheld.all(), ledger.journal.accepted_rules.all()
    rules = _StoredRules(accepted)

    def is_protected(path: str, is_directory: bool) -> bool:  # noqa: FBT001
        if recorded and local.is_within(path, recorded.keys()):
            return True
        return bool(accepted and rules.outermost_ignored(path, is_folder=is_directory))

    return is_protected


def renamed_predicate(context: PassContext) -> Callable[[str], bool]:
    """Return a test of whether a directory was withheld, under any name. Blocking."""
    known = set(context.ledger.journal.withheld_directories.all().values())
    return lambda path: (
        bool(known) and directory_ids.read_ids(context.root, [path]).get(path) in known
    )


class WithheldFinder:
    """Finds the withheld paths among the local changes of one pass. Blocking."""

    def __init__(
        self,
        context: PassContext,
        options: Options,
        scan: Scan,
        local_changes: LocalChanges,
    ) -> None:
        """Prepare the search, given the last scan of the pass and its changes."""
        self._context = context
        self._journal = context.ledger.journal
        self._options = options
        self._unread = scan.unread.union(
            folder for folder, texts in scan.ignore_texts.items() if not texts
        )
        self._current_texts = {
            folder: texts for folder, texts in scan.ignore_texts.items() if texts
        }
        self._local_changes = local_changes
        self._new_paths = {
            path: is_folder(change.fingerprint)
            for path, change in local_changes.items()
            if change.fingerprint is not None and change.is_untracked
        }

    def find(self, *, is_full: bool) -> dict[str, str]:
        """Return the paths that must not be uploaded, each with the withheld path that covers it.

        A full pass also accepts the rules that are on the disk now.
        """
        if not (self._new_paths or is_full):
            return {}
        self._follow_renamed_parents()
        self._follow_renamed_directories()
        accepted, recorded = self._journal.accepted_rules.all(), {*self._journal.withheld.all()}
        if not (accepted or recorded or self._current_texts or self._journal.withheld_directories):
            return {}
        added = self._no_longer_ignored(accepted, is_full=is_full) - recorded
        recorded |= added
        withheld = {
            path: covering[-1]
            for path in (self._new_paths if recorded else ())
            if (
                covering := [
                    ancestor for ancestor in local.path_and_ancestors(path) if ancestor in recorded
                ]
            )
        }
        ledger = self._context.ledger
        with ledger.transaction():
            withheld_paths.add_missing(ledger, added)
            # Only a full pass has seen where a replaced parent went, so only that renews an ID.
            current = added.union(withheld.values()) if is_full else added
            withheld_paths.set_parent_ids(ledger, self._parent_ids(current))
            self._record_directories(withheld, is_full=is_full)
            if is_full and "" not in self._unread:
                self._accept_current_rules(accepted)
                obsolete = self._find_obsolete_records(recorded, {*withheld.values()})
                withheld_paths.remove(ledger, obsolete)
        return withheld

    def record_missing_parent_ids(self) -> None:
        """Store the parents' IDs for the paths that other steps have withheld."""
        recorded = self._journal.withheld.all()
        if ids := self._parent_ids(path for path, id_ in recorded.items() if not id_):
            withheld_paths.set_parent_ids(self._context.ledger, ids)

    def _follow_renamed_parents(self) -> None:
        """Withhold the new paths of withheld entries whose directories were renamed."""
        recorded = self._journal.withheld.all()
        known = {(local.name(path), id_): path for path, id_ in recorded.items() if id_}
        if not known:
            return
        names = {name for name, _ in known}
        alike = (
            path for path in self._new_paths if path not in recorded and local.name(path) in names
        )
        new_paths = {
            old: path
            for path, id_ in self._parent_ids(alike).items()
            if (old := known.get((local.name(path), id_), path)) != path
        }
        if new_paths:
            withheld_paths.follow_parents(self._context.ledger, new_paths)

    def _follow_renamed_directories(self) -> None:
        """Withhold the new paths of withheld directories."""
        known = {id_: path for path, id_ in self._journal.withheld_directories.all().items()}
        if not known:
            return
        directories = {path for path, is_directory in self._new_paths.items() if is_directory}
        directories |= local.ancestor_folders(self._new_paths)
        for path, id_ in sorted(directory_ids.read_ids(self._context.root, directories).items()):
            if known.get(id_, path) == path:
                continue
            if not any(one in self._journal.withheld for one in local.path_and_ancestors(path)):
                withheld_paths.follow_directory(self._context.ledger, known[id_], path)

    def _record_directories(self, withheld: Iterable[str], *, is_full: bool) -> None:
        """Store the IDs of the withheld directories. A full pass drops all others."""
        records = self._journal.withheld_directories
        directories = [path for path in withheld if self._new_paths[path]]
        ids = directory_ids.read_ids(self._context.root, directories) if directories else {}
        current = set(ids.values())
        records.remove(
            path
            for path, id_ in records.all().items()
            if path not in ids and (id_ in current or (is_full and not self._is_unread(path)))
        )
        records.update(ids)

    def _no_longer_ignored(self, accepted: IgnoreFileTexts, *, is_full: bool) -> set[str]:
        """Return the outermost new paths that the accepted rules ignore."""
        # During a restore, a local change of an ignore file may be part of the damage.
        trusts_own_changes = is_full and self._options.restore is None
        texts = self._with_own_changes(accepted) if trusts_own_changes else accepted
        rules = _StoredRules(texts)
        outermost = {
            rules.outermost_ignored(at, is_folder=kind) for at, kind in self._new_paths.items()
        }
        loosened = {
            folder
            for folder in (
                texts.keys() | self._current_texts.keys() if is_full and self._unread else ()
            )
            if _may_ignore_less(texts.get(folder, ()), self._current_texts.get(folder, ()))
            and (folder in self._current_texts or not self._is_unread(folder))
        }
        for path in self._unread - {""}:
            if not loosened.isdisjoint(("", *local.path_and_ancestors(path))):
                # Nobody knows what an unreadable directory contains, so all of it is withheld.
                is_file = self._context.root.file_size(path) is not None
                outermost.add(rules.outermost_ignored(path, is_folder=False) if is_file else path)
        return {path for path in outermost if path is not None}

    def _with_own_changes(self, accepted: IgnoreFileTexts) -> IgnoreFileTexts:
        """Return the accepted rules with those changes that the user has made here."""
        changed = [
            folder
            for folder in accepted.keys() | self._current_texts.keys()
            if accepted.get(folder) != self._current_texts.get(folder)
        ]
        if not changed:
            return accepted
        texts = dict(accepted)
        before = _StoredRules(accepted, Ignore.parse(self._options.include, self._options.exclude))
        ids = directory_ids.read_ids(self._context.root, changed)
        for folder in changed:
            path = local.join(folder, IGNORE_FILE_NAME)
            # Nobody else can have edited an ignore file that is not synced.
            is_own = path in self._local_changes or before.outermost_ignored(path, is_folder=False)
            was = directory_ids.stored_directory_id(self._context.ledger.synced_state(folder))
            now = ids.get(folder, directory_ids.UNKNOWN)
            is_other_directory = was != now and directory_ids.is_comparable(was, now)
            if is_other_directory or (is_own and folder in self._current_texts):
                texts[folder] = self._current_texts.get(folder, ())
        return texts

    def _parent_ids(self, paths: Iterable[str]) -> dict[str, int]:
        parents = {path: parent for path in paths if (parent := local.parent(path))}
        ids = directory_ids.read_ids(self._context.root, {*parents.values()}) if parents else {}
        return {path: ids.get(parent, directory_ids.UNKNOWN) for path, parent in parents.items()}

    def _accept_current_rules(self, accepted: IgnoreFileTexts) -> None:
        gone = [
            one for one in accepted.keys() - self._current_texts.keys() if not self._is_unread(one)
        ]
        self._journal.accepted_rules.remove(gone)
        self._journal.accepted_rules.update(self._current_texts)

    def _find_obsolete_records(
        self, recorded: Iterable[str], in_use: AbstractSet[str]
    ) -> list[str]:
        """Return the recorded paths that no longer protect anything."""
        context, rules = self._context, _StoredRules(self._current_texts)
        above_unread = local.ancestor_folders(self._unread)
        ended = []
        for path in recorded:
            if path in in_use or path in above_unread or self._is_unread(path):
                continue
            parent = local.parent(path)
            if (
                rules.outermost_ignored(path, is_folder=context.root.file_size(path) is None)
                or context.ledger.synced_state(path) is not None
                or (parent and not context.root.exists(parent))
                or (path in self._journal.leftovers and not context.root.exists(path))
            ):
                ended.append(path)
        return ended

    def _is_unread(self, path: str) -> bool:
        return local.is_within(path, self._unread)


def withhold_uploads(
    context: PassContext, withheld: Mapping[str, str], plan: Plan
) -> Iterator[Wait]:
    """Yield the waits of the uploads that are ``withheld``, as `WithheldFinder.find` says.

    Uploads into a private folder get the wait of `exclusions`, since no release would help them.
    """
    if not withheld:
        return
    private = remote_private_folders(context.ledger, local.ancestor_folders(withheld))
    uploads = group_pairs(
        (withheld[upload.path], upload.path)
        for upload in plan.uploads
        if upload.path in withheld and not local.is_within(upload.path, private)
    )
    for path in sorted(uploads):
        message = _describe_cause(context, path, uploads[path])
        yield Wait(waits.WITHHELD, path, message, uploads[path])


def _describe_cause(context: PassContext, path: str, covered: Iterable[str]) -> str:
    """Return why a path and the ``covered`` ones are withheld, and what the user can do."""
    journal, folder = context.ledger.journal, context.root.path
    command = local.printable(command_lines.release_withheld_command(folder, path))
    is_in_share = path in journal.found_in_shares
    if path in journal.left_behind and not is_in_share:
        return _LEFT_BEHIND_MESSAGE.format(command=command)
    if path not in journal.leftovers:
        message = _FOUND_MESSAGE if is_in_share else _MESSAGE
        return message.format(file=IGNORE_FILE_NAME, command=command)
    upload = "give it to everyone in the share" if is_in_share else "upload it"
    unrestorable = {
        x for x in covered if (one := journal.leftovers.get(x)) and not one.is_restorable
    }
    warning, advice = "", _DELETION_ADVICE
    if path in unrestorable:
        warning, advice = _ONLY_COPY_WARNING, _ONLY_COPY_ADVICE
    elif unrestorable:
        warning, advice = _ONLY_COPIES_WARNING, _ONLY_COPIES_ADVICE
    deletion = "Otherwise, delete it"
    if not command_lines.find_mount(folder):
        delete = command_lines.delete_withheld_command(folder, path)
        deletion = advice.format(command=local.printable(delete))
    return _LEFTOVER_MESSAGE.format(
        warning=warning, upload=upload, command=command, deletion=deletion
    )


def release_withheld(
    ledger: Ledger, path: str, exists: Callable[[str], bool] = lambda _: True
) -> list[str]:
    """Allow the upload of what is withheld at or below a path; return these paths. Blocking.

    A path that no longer ``exists`` keeps its record, because it may have been renamed.
    """
    with ledger.transaction():
        ledger.detect_external_writes()  # a client may be running
        recorded = ledger.journal.withheld.all()
        paths = [one for one in recorded if local.is_inside(one, path) and exists(one)]
        withheld_paths.remove(ledger, paths)
        for moved, move in ledger.journal.exposing_moves.all().items():
            if local.is_inside(moved, path):
                ledger.journal.exposing_moves.update({moved: replace(move, is_released=True)})
                paths.append(moved)
        if paths:
            ledger.journal.needs_rescan = True
    return paths


def _may_ignore_less(old: Sequence[str], new: Sequence[str]) -> bool:
    """Whether a change of an ignore file is more than the addition of patterns that ignore."""
    before, after = ("\n".join(texts).splitlines() for texts in (old, new))
    is_negated = any(line.startswith("!") for line in after)
    return before != after and (is_negated or not set(before) <= set(after))
