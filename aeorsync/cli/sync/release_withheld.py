"""``aeorsync sync release --withheld``: allows the upload of withheld files."""

import json
from collections.abc import Iterable
from pathlib import Path

from aeorsync.cli.commands import UsageError
from aeorsync.cli.sync.records import describe_release_time
from aeorsync.config.folders import parse_local
from aeorsync.config.values import RawValue
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRecord, StatusRecord
from aeorsync.device.folder.model import local
from aeorsync.device.folder.plan import withheld
from aeorsync.device.service.user_records import user_registry
from aeorsync.runtime.redact import redact


def release_withheld(text: str | None, *, as_json: bool) -> None:
    """Release what is withheld at or below a local path."""
    advice = "aeorsync sync status lists the withheld paths"
    if text is None:
        raise UsageError(f"specify the path to release; {advice}")
    registry = user_registry()
    path = registry.recorded_spelling(parse_local(RawValue(text, "PATH")))
    folders = [
        (Path(stored.local), record, stored) for record, stored in registry.containing(path)
    ]
    release_withheld_in(path, folders, advice, as_json=as_json)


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
                for one in withheld.release_withheld(ledger, inner):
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


def _refuse_part_of_directory(ledger: Ledger, path: str) -> None:
    for above in local.path_and_ancestors(local.parent(path)):
        if above in ledger.journal.withheld:
            reason = f"all of {redact(above)} is withheld, so nothing was changed"
            advice = "Release that directory, or move this file out of it"
            raise UsageError(f"{reason}. {advice}")
