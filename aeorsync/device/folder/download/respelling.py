"""Applies remote renames that change only the case or the Unicode form of a name.

This is for disks that treat ``Docs`` and ``docs`` as one name. The server reports such a change as
a new path and the deletion of the old one. Both names refer to the same local entry, so it is
renamed together with its synced state. A full pass follows, which downloads what was also edited
and deletes what the server has under neither name. After a crash in between, the next scan finds
the entry under its new name with equal contents.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.disk.root import BadNameError, DiskError, ParentGoneError
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.events import Moved, Side
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.model.waits import Step, Wait, waiting_paths
from aeorsync.errors import StaleError


def apply_case_renames(context: PassContext, plan: Plan) -> bool:
    """Rename the entries whose spelling changed. Return whether there were any. Blocking.

    If a rename fails, the steps for both names wait.
    """
    with_files = context.root.may_conflate_names
    gone = {
        (names.fold_name(step.path), step.fingerprint.kind): step.path
        for step in plan.local_deletes
        if with_files or step.fingerprint.is_folder
    }
    done, failures = False, list[Wait]()
    for download in plan.downloads if gone else ():
        new, kind = download.path, download.remote.kind
        if download.fingerprint is not None or not (with_files or kind == Kind.DIRECTORY):
            continue
        old = gone.get((names.fold_name(new), Kind(kind)))
        if old is None or local.parent(old) != local.parent(new):
            continue
        try:
            done |= _rename(context, old, new, Kind(kind))
        except ParentGoneError, BadNameError:
            continue
        except StaleError:
            failures += [Wait(waits.RENAME_BUSY, old), Wait(waits.RENAME_BUSY, new)]
        except DiskError as error:
            failures.append(Wait(waits.RENAME_FAILED, new, error.message, (old, new)))
    if failed := waiting_paths(failures, Step.DOWNLOAD):
        inside = [path for path in plan.paths() if local.is_within(path, failed)]
        plan.postpone([*failures, Wait(waits.RENAME_FAILED, covers=inside)])
    return done


def find_unblocked_twins(
    context: PassContext, failed: Iterable[str], scanned: Iterable[str]
) -> set[str]:
    """Return the failed paths whose other spelling this pass deleted or found deleted. Blocking.

    No event names such a path, so it would otherwise wait for the next full pass.
    """
    twins: dict[str, set[str]] = {}
    for path in failed:
        twins.setdefault(names.fold_name(path), set()).add(path)
    unblocked: set[str] = set()
    for path in context.stats.synced_paths.union(scanned):
        others = twins.get(names.fold_name(path), set()) - {path}
        # Two spellings that both fail must not keep retrying each other.
        if others and path not in context.stats.problems and not context.root.exists(path):
            unblocked.update(one for one in others if context.ledger.pending_at(one))
    return unblocked


def _rename(context: PassContext, old: str, new: str, kind: Kind) -> bool:
    with context.root.open_parent(new) as (folder, name):
        if not folder.change_spelling(local.name(old), name):
            return False
        folder.sync()
    move_records = _move_directory_records if kind is Kind.DIRECTORY else _move_file_record
    with context.recording():
        move_records(context.ledger, old, new)
    if kind is not Kind.DIRECTORY:
        context.stats.moved += 1
        context.report(Moved(old, new, Side.LOCAL))
    return True


def _move_file_record(ledger: Ledger, old: str, new: str) -> None:
    with ledger.transaction():
        if (synced := ledger.synced_state(old)) is not None:
            ledger.forget([old])
            # Versions belong to a path; the next pass learns that of the new one.
            ledger.record_synced([(new, replace(synced, base="", version=""))])


def _move_directory_records(ledger: Ledger, old: str, new: str) -> None:
    """Move the ledger's records of a directory's contents to the new name."""

    def named(path: str) -> str:
        return new + path[len(old) :] if local.is_inside(path, old) else path

    with ledger.transaction():
        copies = ledger.conflict_copies()  # before they are forgotten with the folder
        # Versions belong to a path; the next pass learns those of the new one.
        known = [
            (named(path), replace(synced, base="", version=""))
            for path, synced in ledger.synced_below(old)
        ]
        ledger.forget_below(old)
        ledger.record_synced(known)
        # Treat a path as deleted unless the server has reported it under the new name.
        unreported = [path for path, _ in known if ledger.pending_at(path) is None]
        ledger.add_pending(dict.fromkeys(unreported, b""))
        for path, copy in copies.items():
            if local.is_inside(path, old):
                ledger.add_copy(named(path), replace(copy, path=named(copy.path)))
