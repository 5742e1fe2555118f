"""Places in the folder that are not, or not always, its own. They take no part, and stay noted.

    place                                    found by                      while it lasts
    -----                                    --------                      --------------
    a mount point, also a bind mount         the system's list of mounts   until the folder is
    another file system                      the scan                      forgotten
    a folder that is a link to outside here  the scan                      until a folder is there
    a private folder                         the scan (`private_folders`)  while it is private
    data and records of aeorsync             the scan (`core.own_files`)   until the folder is
                                                                           forgotten
    a file that holds a key                  the scan, or the upload       while it holds the key

A disk may be away tomorrow: then an empty folder of our own disk is there, and nobody has deleted
anything. So the place is noted, and what was agreed at and below it is forgotten. From then on it
is ignored (`ignore.Ignore.without`): nothing there is read, written, sent or deleted.
"""

import shlex
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Final

from aeorsync.client.calls.changes import diff_pages
from aeorsync.core import own_files
from aeorsync.core.hashing import content_hash
from aeorsync.core.own_files import Own
from aeorsync.core.paths import TreePath, ancestors, literal
from aeorsync.core.private.layout import KDF, SIGN, SUFFIX
from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import names
from aeorsync.folder.disk.root import LostError, SafeRoot
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local, remote
from aeorsync.folder.model.events import Problem, ProblemReason
from aeorsync.folder.model.local import LocalChange
from aeorsync.folder.model.remote import is_folder
from aeorsync.folder.model.steps import Plan
from aeorsync.folder.scan.ignore import Ignore, Selection
from aeorsync.folder.scan.scan import DISK, PRIVATE
from aeorsync.runtime import bridge, private_marker
from aeorsync.runtime.command_lines import forget_command

LINK: Final = "link"
"""What a place is that leads out of the folder; the others are `DISK`, `PRIVATE` and `Own`."""
_KEY_FILES: Final = frozenset({Own.IDENTITY.value, Own.LOGIN.value, Own.CACHE.value})
RECHECKED: Final = _KEY_FILES | {LINK, PRIVATE}
"""The kinds of places that each pass checks again."""
_PRIVATE: Final = "is a private folder, so this sync skips it. To sync it here too: {}"
_OLD_TEXT: Final = " is on another file system; sync that on its own"
_KEYS: Final = (
    "on the server belongs to aeorsync itself ({}), with keys in it, and is not fetched; remove it"
    " there, or move it out of this path"
)
_OUT: Final = (
    "is a link to a place outside here, and a folder for others. The link stays here, and others"
    " keep their files. Sync the other place on its own, or put a folder there"
)
_MOUNTED: Final = (
    "is on another file system, or mounted there; sync that on its own. Nothing there is read,"
    " written or deleted from here"
)
_AWAY: Final = (
    "had a disk of its own, which is away. Nothing is read, written or deleted there. If it is to"
    " be a plain folder from now on: {}, then sync again; nothing is lost"
)
_SIGN: Final = content_hash(SIGN)
_NOW_PRIVATE: Final = (
    "the server has a private folder of this name, so nothing in this directory is uploaded. Move"
    " it out of the synced folder, then copy its files into the private folder. Do not just rename"
    " it: it would be uploaded unencrypted"
)


def look(
    root: SafeRoot, ledger: Ledger, is_private: Callable[[int], bool] = private_marker.is_marked
) -> dict[str, str]:
    """Note new mount points, drop places that have ended, and return all places. Blocking."""
    journal = ledger.journal
    known = journal.places.all()
    # No ledger can hold other names, and they are left out for that anyway.
    found = dict.fromkeys(filter(names.is_text, root.mounted()), DISK)
    if not journal.knows_places:
        # The other file systems that an older version met may be away by now.
        told = journal.problems or []
        found |= {path: DISK for path, _, text in told if text == path + _OLD_TEXT}
    note(ledger, {path: what for path, what in found.items() if path not in known})
    journal.knows_places = True
    back = [path for path, what in known.items() if _has_ended(root, path, what, is_private)]
    if back:
        with ledger.transaction():
            journal.cursor = None
            journal.places.remove(back)
            for path in back:
                ledger.unsee(local.parent(path))
    return journal.places.all()


def _has_ended(root: SafeRoot, path: str, what: str, is_private: Callable[[int], bool]) -> bool:
    """Whether the reason for leaving out a place is gone; False if that cannot be checked."""
    try:
        if what == PRIVATE:
            with root.folder(path) as folder:
                return not is_private(folder.handle)
        if what in _KEY_FILES:
            return _holds_no_key(root, path)
        return what == LINK and root.look(path) == local.FOLDER
    except AeorError as error:
        return isinstance(error, LostError)


def _holds_no_key(root: SafeRoot, path: str) -> bool:
    size = root.size(path)
    with root.at(path) as (folder, name):
        if size is None:
            return folder.stat(name) is None or folder.look(name) == local.FOLDER
        data = folder.head(name, own_files.MAX_OUTPUT)
    if size and not data:  # it cannot be read
        return False
    return not (own_files.of_file(name, lambda _: data[: own_files.HEAD]) or _key_in(data))


def _key_in(data: bytes) -> Own | None:
    """Return the kind of key that a file with this content holds, whatever its name."""
    if own_files.has_printed_root_key(data):
        return Own.IDENTITY
    return own_files.of_content(data[: own_files.HEAD])


def note(ledger: Ledger, found: Mapping[str, str]) -> None:
    """Note places, and forget what was agreed there: it never seems deleted. Blocking."""
    if not found:
        return
    with ledger.transaction():
        ledger.journal.places.update(found)
        for path in found:
            ledger.forget_below(path)


def recognise(root: SafeRoot, ledger: Ledger, founds: Iterable[LocalChange]) -> dict[str, str]:
    """Return which of the changes that a scan found are such places after all. Blocking."""
    links = [one for one in founds if one.fingerprint and one.fingerprint.kind is Kind.SYMLINK]
    return {
        link.path: LINK
        for link in links
        if _is_folder_for_others(ledger, link) and root.leads_out(link.path)
    }


def keep_above(ledger: Ledger, places: Iterable[str], founds: dict[str, LocalChange]) -> None:
    """Keep folders that are gone here for the places in them, which others have. Blocking."""
    gone = {path for path, found in founds.items() if found.fingerprint is None}
    kept = gone & local.folders_above(places) if gone else gone
    for path in kept:
        del founds[path]
    if kept:
        ledger.forget(kept)


def keep_back(ledger: Ledger, read: Mapping[str, bytes]) -> list[Problem]:
    """Note which files that are about to be sent hold a key, whatever their names. Blocking."""
    found = {path: _key_in(data) for path, data in read.items()}
    places = {path: own.value for path, own in found.items() if own is not None}
    note(ledger, places)
    return [_own(path, what) for path, what in places.items()]


def own_there(ledger: Ledger, news: Mapping[str, bytes], *, is_all: bool) -> dict[str, str]:
    """Return which folders on the server belong to aeorsync, as names and sizes tell. Blocking.

    Older clients have sent such folders. They are not fetched, since they hold keys.

    ``news`` are some of the changes that wait in the ledger, or with ``is_all`` all of them. What
    is not fetched stays there.
    """
    found: dict[str, str] = {}
    within: set[str] = set()  # these, and the folders in them
    for folder in sorted(local.folders_above(news)):
        if local.parent(folder) in within:
            within.add(folder)
            continue
        paths = {name: local.join(folder, name) for name in own_files.MEMBERS}
        change_of = news.get if is_all else ledger.change_of
        rows = {name: row for name, path in paths.items() if (row := change_of(path))}
        own = own_files.of_folder(rows, partial(_beginning, rows)) if len(rows) > 1 else None
        if own is not None:
            found[folder] = own.value
            within.add(folder)
    return found


def _beginning(rows: Mapping[str, bytes], name: str) -> bytes:
    """Return how a file on the server begins if it is the database that its name says."""
    state = remote.decode(rows[name])
    return own_files.SQLITE if state is not None and state.size >= own_files.HEAD else b""


def problems_there(found: Mapping[str, str]) -> list[Problem]:
    """Say of each folder of `own_there` why it is not fetched."""
    return [
        _problem(path, ProblemReason.REMOTE_CHANGE, _KEYS.format(what))
        for path, what in found.items()
    ]


def problems(root: SafeRoot, places: Mapping[str, str], rules: Ignore) -> list[Problem]:
    """Say of each place what it is and what to do, unless the user's rules ignore it. Blocking."""
    mounted = root.mounted() if places else frozenset()
    selection = Selection(root, rules)
    told = []
    for path, what in places.items():
        if not selection.takes(path, is_folder=True):
            continue
        if what == LINK:
            told.append(_problem(path, ProblemReason.CLASH, _OUT))
        elif what == PRIVATE:
            unmark = shlex.join(["aeorsync", "private", "unmark", str(root.path / path)])
            told.append(
                _problem(
                    path, ProblemReason.LOCAL_CHANGE, _PRIVATE.format(local.printable(unmark))
                )
            )
        elif what == DISK:
            is_there = path in mounted or root.is_elsewhere(path)
            forget = forget_command(root.path)
            text = _MOUNTED if is_there else _AWAY.format(local.printable(forget))
            told.append(_problem(path, ProblemReason.SPECIAL, text))
        elif root.look(path) is not None:
            told.append(_own(path, what))
    return told


def _is_folder_for_others(ledger: Ledger, link: LocalChange) -> bool:
    """Whether others have a folder where a symlink is here."""
    return is_folder(link.synced or remote.decode(ledger.change_of(link.path) or b""))


def _own(path: str, what: str) -> Problem:
    text = (
        f"belongs to aeorsync itself ({what}), so it stays here and never travels. If you need it,"
        " keep a copy elsewhere"
    )
    return _problem(path, ProblemReason.LOCAL_CHANGE, text)


def _problem(path: str, why: ProblemReason, text: str) -> Problem:
    shown = local.printable(path)
    return Problem(shown, why, f"{shown} {text}")


async def require_not_converted(work: PassContext) -> None:
    """Stop an unencrypted sync whose path is gone because a folder above it became private.

    The server would refuse its files, but only after it has got their names and bytes.
    """
    if not work.scope.prefix or not await bridge.run(lambda: work.ledger.journal.remote_gone):
        return
    top = TreePath(work.scope.absolute(""))
    roots = {f"{path}{SUFFIX}/{KDF}": path for path in (top, *ancestors(top)) if path != "/"}
    async for page in diff_pages(work.server.diff, None, [literal(path) for path in roots]):
        for file in page.changes.files_added:
            if root := roots.get(file.path):
                raise BadRequestError(f"{root} is a private folder now: sync it with --private")


def withhold_at_signs(work: PassContext, plan: Plan) -> None:
    """Take out of a plan what would go, in plain, where the server has a private folder. Blocking.

    The server would refuse most of it, but only after it has got the names and the bytes.
    """
    ledger = work.ledger
    signs = {path for path, _ in ledger.by_content(_SIGN)}
    clashes = {problem.path for problem in plan.problems if problem.why is ProblemReason.CLASH}
    if ledger.has_pending():
        for folder in clashes | local.folders_above(give.path for give in plan.uploads):
            state = remote.decode(ledger.change_of(folder) or b"")
            if state is not None and state.content == _SIGN:
                signs.add(folder)
    if not signs:
        return
    met = signs.intersection(
        way for give in plan.uploads for way in local.path_and_ancestors(give.path)
    )
    met |= signs & clashes
    plan.uploads = [
        give for give in plan.uploads if met.isdisjoint(local.path_and_ancestors(give.path))
    ]
    plan.problems = [problem for problem in plan.problems if problem.path not in met]
    for path in sorted(met):
        work.report_problem(path, ProblemReason.CLASH, _NOW_PRIVATE)
