"""Tracks paths inside the synced folder that are excluded from sync automatically.

    excluded path                            detected by                   excluded until
    -------------                            -----------                   --------------
    a mount point, including a bind mount    the system's mount table      the folder is forgotten
    another file system                      the scan                      the folder is forgotten
    a directory replaced by an outside link  the scan                      it is a directory again
    a private folder                         the scan (`private_folders`)  it is no longer private
    aeorsync's own data and state            the scan (`internal_files`)   the folder is forgotten
    a file that contains a key               the scan, or the upload       the key is removed

A disk may be unmounted later. Its mount point is then an empty directory, although nobody deleted
anything. The exclusion is therefore recorded, and the synced state at and below the path is
dropped. From then on the path is ignored (`ignore.Ignore.with_exclusions`), and nothing in it is
read, written, uploaded or deleted.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Final

from aeorsync.client.calls.changes import diff_pages
from aeorsync.core import internal_files
from aeorsync.core.dicts import without_keys
from aeorsync.core.hashing import content_hash
from aeorsync.core.internal_files import InternalFileKind
from aeorsync.core.paths import TreePath, ancestors, path_to_literal_glob
from aeorsync.core.private.layout import KDF_FILE, MARKER_CONTENT, SUFFIX
from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.disk.root import ParentGoneError, SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, remote, waits
from aeorsync.device.folder.model.events import Problem, ProblemReason
from aeorsync.device.folder.model.local import LocalChange, LocalChanges
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.model.steps import Plan, paths_of
from aeorsync.device.folder.model.waits import Wait, WaitReason
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.folder.scan.scan import DISK_EXCLUSION, PRIVATE_EXCLUSION
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.runtime import blocking, command_lines, private_marker
from aeorsync.runtime.command_lines import forget_command

LINK: Final = "link"
"""The exclusion kind of a link that leaves the folder. See also `DISK_EXCLUSION`,
`PRIVATE_EXCLUSION` and `InternalFileKind`."""
_KEY_FILE_KINDS: Final = frozenset(
    {InternalFileKind.IDENTITY.value, InternalFileKind.LOGIN.value, InternalFileKind.CACHE.value}
)
RECHECKED_KINDS: Final = _KEY_FILE_KINDS | {LINK, PRIVATE_EXCLUSION}
"""The kinds of exclusions that each pass checks again."""
_PRIVATE_MESSAGE: Final = "is a private folder, so this sync skips it. To sync it unencrypted: {}"
_LEGACY_MOUNT_MESSAGE: Final = " is on another file system; sync that on its own"
_REMOTE_KEYS_MESSAGE: Final = (
    "on the server belongs to aeorsync itself ({}) and contains keys, so it is not "
    "downloaded; delete it on the server, or move it out of this path"
)
_OUTSIDE_LINK_MESSAGE: Final = (
    "is a link to a location outside this folder, but a folder on other machines. The link "
    "stays here, and the other machines keep their files. Sync the link's target separately, "
    "or replace the link with a folder"
)
_MOUNTED_MESSAGE: Final = (
    "is on another file system, or mounted there; sync that on its own. Nothing there is read,"
    " written or deleted from here"
)
_UNMOUNTED_MESSAGE: Final = (
    "was on a separate disk that is not mounted now. Nothing is read, written or deleted "
    "there. To sync it as a plain folder from now on: {}, then sync again; nothing is lost"
)
MARKER_HASH: Final = content_hash(MARKER_CONTENT)
REMOTE_PRIVATE_MESSAGE: Final = (
    "the server has a private folder of this name, so nothing in this directory is uploaded. Move"
    " it out of the synced folder, then copy its files into the private folder. Do not just rename"
    " it: it would be uploaded unencrypted"
)


def refresh(
    root: SafeRoot, ledger: Ledger, is_private: Callable[[int], bool] = private_marker.is_marked
) -> dict[str, str]:
    """Record new mount points, remove ended exclusions and return all exclusions. Blocking."""
    journal = ledger.journal
    known = journal.exclusions.all()
    # The ledger cannot store other names, and the scan skips them anyway.
    found = dict.fromkeys(filter(names.is_utf8, root.mount_points()), DISK_EXCLUSION)
    if not journal.knows_exclusions:
        # File systems that an older release reported may be unmounted by now.
        problems = journal.problems or []
        found |= {
            path: DISK_EXCLUSION
            for path, _, text in problems
            if text == path + _LEGACY_MOUNT_MESSAGE
        }
    record(ledger, without_keys(found, known))
    journal.knows_exclusions = True
    ended = [path for path, kind in known.items() if _has_ended(root, path, kind, is_private)]
    if ended:
        with ledger.transaction():
            journal.request_listing()
            journal.exclusions.remove(ended)
            for path in ended:
                ledger.clear_digest(local.parent(path))
    return journal.exclusions.all()


def _has_ended(root: SafeRoot, path: str, kind: str, is_private: Callable[[int], bool]) -> bool:
    """Whether the reason for an exclusion is gone. False if that cannot be checked."""
    try:
        if kind == PRIVATE_EXCLUSION:
            with root.open_directory(path) as folder:
                return not is_private(folder.handle)
        if kind in _KEY_FILE_KINDS:
            return _holds_no_key(root, path)
        return kind == LINK and root.fingerprint(path) == local.FOLDER_FINGERPRINT
    except AeorError as error:
        return isinstance(error, ParentGoneError)


def _holds_no_key(root: SafeRoot, path: str) -> bool:
    size = root.file_size(path)
    with root.open_parent(path) as (folder, name):
        if size is None:
            return (
                folder.stat(name) is None or folder.fingerprint(name) == local.FOLDER_FINGERPRINT
            )
        data = folder.read_first_bytes(name, internal_files.MAX_LOG_SEARCH_BYTES)
    if size and not data:  # it cannot be read
        return False
    return not (
        internal_files.classify_file(name, lambda _: data[: internal_files.HEAD_SIZE])
        or _detect_key_kind(data)
    )


def _detect_key_kind(data: bytes) -> InternalFileKind | None:
    """Return the kind of key that a file with this content holds, whatever its name."""
    if internal_files.has_printed_root_key(data):
        return InternalFileKind.IDENTITY
    return internal_files.classify_content(data[: internal_files.HEAD_SIZE])


def record(ledger: Ledger, found: Mapping[str, str]) -> None:
    """Record exclusions and drop their synced state, so they never look deleted. Blocking."""
    if not found:
        return
    with ledger.transaction():
        ledger.journal.exclusions.update(found)
        for path in found:
            ledger.forget_below(path)


def find_outside_links(
    root: SafeRoot, ledger: Ledger, local_changes: Iterable[LocalChange]
) -> dict[str, str]:
    """Return the links that replace a synced directory and lead out of the folder. Blocking."""
    links = [
        one for one in local_changes if one.fingerprint and one.fingerprint.kind is Kind.SYMLINK
    ]
    return {
        link.path: LINK
        for link in links
        if _is_directory_remotely(ledger, link) and root.points_outside(link.path)
    }


def keep_parent_directories(
    ledger: Ledger, excluded: Iterable[str], local_changes: LocalChanges
) -> dict[str, LocalChange]:
    """Return the changes without deletions of directories that contain excluded paths.

    The synced state of such a directory is dropped once no deletion inside it is left to upload.
    Without that state, a later scan would not find those deletions. Blocking.
    """
    gone = {path for path, found in local_changes.items() if found.fingerprint is None}
    kept = gone & local.ancestor_folders(excluded) if gone else gone
    if kept and (settled := kept - local.ancestor_folders(gone - kept)):
        ledger.forget(settled)
    return without_keys(local_changes, kept)


def exclude_key_files(ledger: Ledger, read: Mapping[str, bytes]) -> list[Problem]:
    """Exclude files about to be uploaded that contain a key, whatever their name. Blocking."""
    found = {path: _detect_key_kind(data) for path, data in read.items()}
    excluded = {path: own.value for path, own in found.items() if own is not None}
    record(ledger, excluded)
    problems = (_own_data_wait(path, kind).problem for path, kind in excluded.items())
    return list(filter(None, problems))


def find_remote_own_data(
    ledger: Ledger, pending: Mapping[str, bytes], *, is_all: bool
) -> dict[str, str]:
    """Return the remote directories with aeorsync's own data, by names and sizes. Blocking.

    Older clients uploaded such directories. They contain keys, so they are not downloaded and
    their changes stay pending.

    ``pending`` are some of the pending remote changes, or all of them with ``is_all``.
    """
    found: dict[str, str] = {}
    within: set[str] = set()  # the directories found, and their subdirectories
    for folder in sorted(local.ancestor_folders(pending)):
        if local.parent(folder) in within:
            within.add(folder)
            continue
        paths = {name: local.join(folder, name) for name in internal_files.EXAMINED_NAMES}
        change_of = pending.get if is_all else ledger.pending_at
        rows = {name: row for name, path in paths.items() if (row := change_of(path))}
        own = (
            internal_files.classify_folder(rows, partial(_presumed_header, rows))
            if len(rows) > 1
            else None
        )
        if own is not None:
            found[folder] = own.value
            within.add(folder)
    return found


def _presumed_header(rows: Mapping[str, bytes], name: str) -> bytes:
    """Return the presumed header of a remote file that is named like a database."""
    state = remote.decode(rows[name])
    return (
        internal_files.SQLITE_HEADER
        if state is not None and state.size >= internal_files.HEAD_SIZE
        else b""
    )


def remote_waits(own_data: Mapping[str, str]) -> list[Wait]:
    """Return a wait for each directory from `find_remote_own_data`."""
    return [
        _wait(waits.KEPT_REMOTE, path, _REMOTE_KEYS_MESSAGE.format(kind))
        for path, kind in own_data.items()
    ]


def local_waits(root: SafeRoot, excluded: Mapping[str, str], rules: Ignore) -> Iterator[Wait]:
    """Yield a wait for each exclusion that the user's rules do not ignore. Blocking."""
    mounted, selection = root.mount_points(), PathFilter(root, rules)
    for path, kind in excluded.items():
        if not selection.includes(path, is_folder=True):
            continue
        if kind == LINK:
            yield _wait(waits.OUTSIDE_LINK, path, _OUTSIDE_LINK_MESSAGE)
        elif kind == PRIVATE_EXCLUSION:
            unmark = command_lines.command_line(
                "private", "unmark", command_lines.visible_path(root.path) / path
            )
            yield _wait(waits.KEPT_LOCAL, path, _PRIVATE_MESSAGE.format(local.printable(unmark)))
        elif kind == DISK_EXCLUSION:
            is_there = path in mounted or root.is_on_other_device(path)
            forget = local.printable(forget_command(root.path))
            text = _MOUNTED_MESSAGE if is_there else _UNMOUNTED_MESSAGE.format(forget)
            yield _wait(waits.OTHER_DISK, path, text)
        elif root.fingerprint(path) is not None:
            yield _own_data_wait(path, kind)


def _is_directory_remotely(ledger: Ledger, link: LocalChange) -> bool:
    """Whether a local symlink is a directory in the synced or the remote state."""
    return is_folder(link.synced or ledger.pending_state(link.path))


def _own_data_wait(path: str, kind: str) -> Wait:
    text = (
        f"belongs to aeorsync itself ({kind}), so it stays here and is never uploaded. If you "
        "need it, keep a copy elsewhere"
    )
    return _wait(waits.KEPT_LOCAL, path, text)


def _wait(reason: WaitReason, path: str, text: str) -> Wait:
    shown = local.printable(path)
    return Wait(reason, shown, f"{shown} {text}")


async def require_not_made_private(context: PassContext) -> None:
    """Stop an unencrypted sync whose path is gone because a parent folder became private.

    The server would reject the files, but only after receiving their names and contents.
    """
    if not context.scope.prefix or not await blocking.run(
        lambda: context.ledger.journal.remote_root_gone
    ):
        return
    top = TreePath(context.scope.absolute(""))
    roots = {f"{path}{SUFFIX}/{KDF_FILE}": path for path in (top, *ancestors(top)) if path != "/"}
    async for page in diff_pages(
        context.server.diff, None, [path_to_literal_glob(path) for path in roots]
    ):
        for file in page.changes.files_added:
            if root := roots.get(file.path):
                raise BadRequestError(f"{root} is a private folder now: sync it with --private")


def remote_private_folders(ledger: Ledger, candidates: Iterable[str]) -> set[str]:
    """Return the synced markers of private folders, and those pending at ``candidates``."""
    markers = {path for path, _ in ledger.find_by_content(MARKER_HASH)}
    for folder in candidates if ledger.has_pending() else ():
        state = ledger.pending_state(folder)
        if state is not None and state.content == MARKER_HASH:
            markers.add(folder)
    return markers


def block_uploads_to_private_folders(ledger: Ledger, plan: Plan) -> list[Wait]:
    """Return the waits of unencrypted uploads into remote private folders. Blocking.

    The server would reject most of them, but only after receiving the names and contents.
    """
    clashes = {problem.path for problem in plan.problems if problem.why is ProblemReason.CLASH}
    folders = clashes | local.ancestor_folders(paths_of(plan.uploads))
    markers = remote_private_folders(ledger, folders)
    blocked: dict[str, list[str]] = {marker: [] for marker in markers & clashes}
    for upload in plan.uploads if markers else ():
        for marker in markers.intersection(local.path_and_ancestors(upload.path)):
            blocked.setdefault(marker, []).append(upload.path)
    return [
        Wait(waits.PRIVATE_ON_SERVER, marker, REMOTE_PRIVATE_MESSAGE, blocked[marker])
        for marker in sorted(blocked)
    ]
