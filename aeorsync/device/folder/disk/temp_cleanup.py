"""Cleans up after a crash: deletes the client's temporary files and restores the user's.

    temporary name          the file is           action
    --------------          -----------           ------
    of another sync pair    recent                keep it: that pair may be running
    staged                  a download to resume  keep it
    staged                  anything else         delete it
    about to be exchanged   the staged file       delete it
    about to be exchanged   a user's file         restore its name, or use a similar one
    displaced               a user's file         restore its name, or use a similar one
    changing case           a file or directory   restore its name, or use a similar one

The ledger identifies the user's file by its inode. If its replacement has already got the name,
the file is kept only if it differs from the synced state.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.disk.file_content import read_hash_or_target
from aeorsync.device.folder.disk.root import ParentGoneError, SafeRoot
from aeorsync.device.folder.disk.temp_names import TempName
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Problem, ProblemReason
from aeorsync.device.folder.model.local import Fingerprint
from aeorsync.errors import AeorError
from aeorsync.runtime.clock import WallClock
from aeorsync.system import files

_FOREIGN_TEMP_MAX_AGE_NS: Final = 7 * 24 * 3600 * 1_000_000_000
_FALLBACK_NAME: Final = "left by aeorsync"


def needs_cleanup(found: Iterable[str]) -> bool:
    """Whether `clean_temp_files` may act on one of these paths. Marker files always stay."""
    return any(temp_names.parse(local.name(path)) for path in found)


def clean_temp_files(
    root: SafeRoot, ledger: Ledger, found: Iterable[str], clock: WallClock
) -> list[Problem]:
    """Clean up the temporary files of earlier runs. No download of this run may be active.

    ``found`` are the temporary files that a scan found (`Scan.temp_files`).

    Returns:
        A problem for each of the user's files that was restored under a different name.
    """
    problems: list[Problem] = []
    kept = {local.sibling(part.path, part.temp) for part in ledger.partial_downloads()}
    for path in found:
        temp = temp_names.parse(local.name(path))
        if temp is None or path in kept:
            continue
        with suppress(ParentGoneError), root.open_parent(path) as (folder, name):
            if temp.tag != root.tag:
                seen = folder.stat(name)
                if seen is None or seen.st_ctime_ns >= clock.now_ns() - _FOREIGN_TEMP_MAX_AGE_NS:
                    continue
            if problem := _delete_or_restore(folder, ledger, name, temp):
                problems.append(problem)
    return problems


def delete_obsolete_partials(
    root: SafeRoot, ledger: Ledger, is_running: Callable[[str], bool]
) -> None:
    """Delete partial downloads that no pending remote change needs. Blocking.

    Downloads for which ``is_running`` returns true are kept.
    """
    for part in ledger.partial_downloads():
        if is_running(part.path) or ledger.pending_at(part.path) is not None:
            continue
        if temp_names.parse(part.temp) == TempName(root.tag, "s"):
            # What cannot be deleted now is left to `clean_temp_files`.
            with suppress(AeorError), root.open_parent(part.path) as (folder, _):
                files.remove(part.temp, folder.handle)
        ledger.remove_partial_download(part.path)


def _delete_or_restore(
    folder: Directory, ledger: Ledger, name: str, temp: TempName
) -> Problem | None:
    seen = folder.fingerprint(name)
    if seen is None:
        return None
    if temp.role == "s" or (temp.role == "x" and temp.inode == seen.inode):
        with suppress(OSError):  # it only wastes space, whereas a user's file would seem deleted
            files.remove(name, folder.handle)
        return None
    was = _find_former_name(folder, ledger, name, temp, seen)
    wanted = was or _FALLBACK_NAME
    # An exchange never leaves the name free, so then the user has removed the replacement.
    is_replaced = temp.role == "x" or (temp.role == "d" and folder.fingerprint(wanted) is not None)
    if was is not None and is_replaced and _is_redundant(folder, ledger, name, wanted, seen):
        files.remove(name, folder.handle)
        return None
    restored_name = folder.restore_name(name, wanted)
    folder.sync()
    if was is not None and restored_name == wanted:
        return None
    shown = local.printable(local.join(folder.path, restored_name))
    text = f"{shown} was set aside when an earlier run was interrupted; check whether you need it"
    return Problem(shown, ProblemReason.CHANGING, text)


def _find_former_name(
    folder: Directory, ledger: Ledger, name: str, temp: TempName, seen: Fingerprint
) -> str | None:
    rows = ledger.fingerprints_in_range(folder.path)
    if temp.role == "c":
        found = (row for row in rows if temp_names.case_change_name(temp.tag, row[0]) == name)
    else:
        found = (row for row in rows if row[5] == seen.inode)
    return next((str(row[0]) for row in found), None)


def _is_redundant(
    folder: Directory, ledger: Ledger, name: str, wanted: str, seen: Fingerprint
) -> bool:
    """Whether a displaced file is a hard link of its old name, or equals the synced state."""
    current = folder.fingerprint(wanted)
    if current is not None and current.inode == seen.inode:
        return True
    synced = ledger.synced_state(local.join(folder.path, wanted))
    if synced is None or not synced.fingerprint.equals_ignoring_ctime(seen):
        return False
    with suppress(OSError):
        return read_hash_or_target(folder, name, seen.kind) == synced.content
    return False
