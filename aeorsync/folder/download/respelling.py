"""Gives folders another case of letters, on disks that take ``Docs`` and ``docs`` for one name.

The server reports such a change as a new folder and the deletion of the old one. Both lead to the
same folder here, so it is renamed, and with it what was agreed about all that is in it. Then the
next pass looks at everything: what the server has under neither name goes as ever. After a crash
in between, the next scan finds the folder under its new name, with equal contents.
"""

from msgspec.structs import replace

from aeorsync.core.versions import Kind
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import spelling
from aeorsync.folder.disk.root import LostError, disk_errors
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local
from aeorsync.folder.model.steps import Plan


def respell_folders(work: PassContext, plan: Plan) -> bool:
    """Rename folders of which only the spelling changes; return whether any were. Blocking."""
    gone = {
        step.path.casefold(): step.path for step in plan.remove if step.here.kind is Kind.DIRECTORY
    }
    done = False
    for take in plan.take if gone else ():
        old, new = gone.get(take.path.casefold()), take.path
        is_new = take.told.kind == Kind.DIRECTORY and take.here is None
        if old is None or not is_new or local.parent(old) != local.parent(new):
            continue
        try:
            with work.root.folder(local.parent(new)) as folder, disk_errors(new):
                if spelling.respell(folder.handle, local.name(old), local.name(new)):
                    folder.sync()
                    _move_records(work.ledger, old, new)
                    done = True
        except LostError:
            continue
    return done


def _move_records(ledger: Ledger, old: str, new: str) -> None:
    """Call everything in a folder by its new name."""

    def named(path: str) -> str:
        return new + path[len(old) :] if local.is_inside(path, old) else path

    with ledger.transaction():
        copies = ledger.copies()  # before they are forgotten with the folder
        # Versions belong to a path; the next pass learns those of the new one.
        known = [
            (named(path), replace(agreed, base="", version=""))
            for path, agreed in ledger.below(old)
        ]
        ledger.forget_below(old)
        ledger.record(known)
        # The server has it under neither name, unless it says so.
        untold = [path for path, _ in known if ledger.change_of(path) is None]
        ledger.postpone(dict.fromkeys(untold, b""))
        for path, copy in copies.items():
            if local.is_inside(path, old):
                ledger.add_copy(named(path), replace(copy, path=named(copy.path)))
