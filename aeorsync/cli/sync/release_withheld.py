"""``aeorsync sync release --withheld`` and ``--delete-withheld``: decide about withheld files."""

import json
import os
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from aeorsync.cli.commands import UsageError
from aeorsync.cli.printing import print_warning
from aeorsync.cli.sync.records import describe_release_time
from aeorsync.config.folders import parse_local
from aeorsync.config.values import Exit, RawValue
from aeorsync.core.plurals import format_count
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRecord, StatusRecord
from aeorsync.device.folder.model import local
from aeorsync.device.folder.plan import leftover_answers, withheld
from aeorsync.device.service.user_records import user_registry
from aeorsync.runtime.redact import redact

_ADVICE: Final = "aeorsync sync status lists the withheld paths"
_MAX_LISTED: Final = 20


def release_withheld(text: str | None, *, as_json: bool) -> None:
    """Release what is withheld at or below a local path."""
    release_withheld_in(*_find_folders(text), _ADVICE, as_json=as_json)


def delete_withheld(text: str | None, *, as_json: bool) -> int:
    """Delete the withheld leftovers at or below a local path. Return the exit code."""
    path, folders = _find_folders(text)
    deleted, kept, unrestorable = list[str](), list[str](), list[str]()
    for root, record, _ in folders:
        if record.has_ledger:
            with Ledger(record.ledger) as ledger:
                inner = "/".join(path.relative_to(root).parts)
                result = leftover_answers.delete_leftovers(root, ledger, inner)
            deleted += (str(root / one) for one in result.paths)
            kept += (str(root / one) for one in result.kept)
            unrestorable += (str(root / one) for one in result.unrestorable)
    if not (deleted or kept or unrestorable):
        raise UsageError(
            f"nothing at or below {redact(str(path))} is withheld because the server may have"
            f" deleted it, so nothing was changed; {_ADVICE}"
        )
    if as_json:
        fields = {"local": str(path), "count": len(deleted), "paths": deleted, "kept": kept}
        fields["unrestorable"] = unrestorable
        print(json.dumps({"deleted": fields}))  # noqa: T201 - this line is the product
    else:
        for one in deleted:
            print(f"deleted {redact(one)}")  # noqa: T201
        warn_of_kept(kept, unrestorable)
    return Exit.PROBLEMS if kept or unrestorable else Exit.OK


def warn_of_kept(changed: Iterable[str | Path], unrestorable: Sequence[str | Path]) -> None:
    """Name the leftovers that were not deleted."""
    for path in changed:
        print_warning(
            f"{redact(str(path))} was changed or holds other files, so it stays withheld. Check"
            " it, and delete it yourself."
        )
    if not unrestorable:
        return
    print_warning(
        f"Kept {format_count(len(unrestorable), 'file')} that the server cannot restore:"
    )
    for path in unrestorable[:_MAX_LISTED]:
        print_warning(f"  {redact(str(path))}")
    if len(unrestorable) > _MAX_LISTED:
        more = len(unrestorable) - _MAX_LISTED
        print_warning(f"  and {more} more; --delete-withheld with --json lists them")
    print_warning(
        "Such a file may be an unsent edit or the last copy. Check it. Then upload it\n"
        "with aeorsync sync release --withheld, or delete it yourself."
    )


def _find_folders(text: str | None) -> tuple[Path, list[tuple[Path, FolderRecord, StatusRecord]]]:
    """Return a local path, and the synced folders that contain it, each with its root."""
    if text is None:
        raise UsageError(f"specify the path to release; {_ADVICE}")
    registry = user_registry()
    path = registry.recorded_spelling(parse_local(RawValue(text, "PATH")))
    return path, [(Path(one.local), record, one) for record, one in registry.containing(path)]


def release_withheld_in(
    path: Path,
    folders: Iterable[tuple[Path, FolderRecord, StatusRecord]],
    advice: str,
    *,
    as_json: bool,
) -> None:
    """Release a path in the synced folders or mounts that contain it, each given with its root."""
    released: dict[Path, str] = {}
    for root, record, stored in folders:
        if record.has_ledger:
            inner = "/".join(path.relative_to(root).parts)
            with Ledger(record.ledger) as ledger:
                _refuse_part_of_directory(ledger, inner)
                exists = partial(_exists, stored.local)
                for one in withheld.release_withheld(ledger, inner, exists):
                    released[root / one] = describe_release_time(record, stored)
    if not released:
        reason = f"nothing is withheld at or below {redact(str(path))}, so nothing was changed"
        raise UsageError(f"{reason}; {advice}")
    if as_json:
        fields = {"local": str(path), "count": len(released), "paths": list(map(str, released))}
        print(json.dumps({"released": fields}))  # noqa: T201 - this line is the product
        return
    for target, when in released.items():
        print(f"released {redact(str(target))}: it is synced {when}")  # noqa: T201


def _exists(folder: str, path: str) -> bool:
    return os.path.lexists(Path(folder, path))


def _refuse_part_of_directory(ledger: Ledger, path: str) -> None:
    for above in local.path_and_ancestors(local.parent(path)):
        if above in ledger.journal.withheld:
            reason = f"all of {redact(above)} is withheld, so nothing was changed"
            advice = "Release that directory, or move this file out of it"
            raise UsageError(f"{reason}. {advice}")
