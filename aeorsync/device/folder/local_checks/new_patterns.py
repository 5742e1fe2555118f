"""Drops the synced state of the paths that ``include`` and ``exclude`` leave out. Blocking.

A scan does that too, but none runs while a folder is paused or offline. If the user removed the
excluded files in that time, and then the pattern, the files would look deleted.
"""

from collections.abc import Callable, Sequence
from pathlib import Path

from aeorsync.device.folder.disk.directory_ids import stored_directory_id
from aeorsync.device.folder.ledger import deselected
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.lock import PairLock, lock_path
from aeorsync.device.folder.local_checks import state_reset
from aeorsync.device.folder.model import local
from aeorsync.device.folder.scan.ignore import Ignore


def make_ignore_test(top: Ignore) -> Callable[[str, bool], bool]:
    """Return a test of whether the rules ignore a file or directory. It reads no ignore file."""
    known: dict[str, Ignore | None] = {"": top}

    def ignores(path: str, is_folder: bool) -> bool:  # noqa: FBT001
        parent = local.parent(path)
        for one in () if parent in known else local.paths_down_to(parent):
            above, name = known[local.parent(one)], local.name(one)
            if above is None or above.ignores(name, is_folder=True):
                known[one] = None
            elif one not in known:
                known[one] = above.for_subdirectory(name, None)
        rules = known[parent]
        return rules is None or rules.ignores(local.name(path), is_folder=is_folder)

    return ignores


def make_left_out_test(rules: Ignore) -> Callable[[str, bool], bool]:
    """Return a test of whether ``include`` or ``exclude`` leaves out a file or directory."""
    by_patterns = make_ignore_test(rules)
    # An ignore file may include again what is ignored by default.
    by_default = make_ignore_test(Ignore.parse())
    return lambda path, is_folder: by_patterns(path, is_folder) and not by_default(path, is_folder)


def _remember_deselected(ledger: Ledger, rules: Ignore) -> None:
    """Store the content hashes of the files that are left out, before their state is dropped."""
    if not rules.salt:
        return
    is_left_out = make_left_out_test(rules)
    versions, directories = {}, []
    for path, synced in ledger.synced_below():
        if not is_left_out(path, synced.is_folder):
            continue
        if synced.is_folder:
            directories.append(path)
        if directory_id := stored_directory_id(synced):
            versions[path + deselected.DIRECTORY_SUFFIX] = str(directory_id)
        elif synced.version and not synced.fingerprint.is_online:
            versions[path] = synced.content.hex()
    for path, (created, _) in ledger.items.at(directories).items():
        if created:
            versions[path + deselected.IDENTITY_SUFFIX] = str(created)
    deselected.add_versions(ledger, versions)


def forget_left_out(ledger: Ledger, include: Sequence[str], exclude: Sequence[str]) -> None:
    """Durably drop all that would make a path that is left out look deleted later."""
    rules = Ignore.parse(include, exclude)
    is_left_out = make_left_out_test(rules)

    def is_file_left_out(path: str) -> bool:
        return is_left_out(path, False)  # noqa: FBT003

    journal = ledger.journal
    with ledger.transaction():
        paths = [
            path for path, synced in ledger.synced_below() if is_left_out(path, synced.is_folder)
        ]
        # Recovering these commits would record their paths as synced again.
        commits = [
            op
            for op, sent in journal.unconfirmed_commits.all().items()
            if any(is_file_left_out(one.path) for one in sent)
        ]
        copies = [
            at
            for at, copy in ledger.conflict_copies().items()
            if is_file_left_out(at) and is_file_left_out(copy.path)
        ]
        if not (paths or commits or copies):
            return
        adopt_patterns(ledger, rules)  # first, because it reads the synced states
        ledger.forget(paths)
        for at in copies:
            ledger.drop_copy(at)
        journal.unconfirmed_commits.remove(commits)
        journal.conflicts.remove(journal.conflicts.all().keys() & paths)


def adopt_patterns(ledger: Ledger, rules: Ignore) -> None:
    """Record that other patterns apply than in the last pass. The synced state is not dropped."""
    with ledger.transaction():
        _remember_deselected(ledger, rules)
        # With different patterns other paths are synced, so the server must list everything.
        ledger.journal.request_listing()
        ledger.journal.patterns_digest = rules.salt.hex()
        state_reset.begin_fresh_start(ledger)


def record_patterns(file: Path, include: Sequence[str], exclude: Sequence[str]) -> None:
    """Call `forget_left_out` for the ledger of a closed folder; `BusyError` if it is open."""
    lock = PairLock(lock_path(file))
    try:
        with Ledger(file) as ledger:
            forget_left_out(ledger, include, exclude)
    finally:
        lock.release()
