"""``aeorsync sync release``: allows deletions that wait for the user's consent."""

import json

from aeorsync.cli.sync.forget import find
from aeorsync.config.settings import Exit
from aeorsync.errors import StartupError
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.plan import deletion_limit
from aeorsync.runtime.redact import redact


def release(text: str | None, *, as_json: bool) -> int:
    """Allow the waiting deletions of one folder; return the exit code.

    ``text`` is the folder; or the URL it was synced with, if one folder has several.
    """
    place, note = find(text, "release")
    name = redact(note.local)
    if not place.ledger.exists():
        raise StartupError(f"{name} was never synced to its end; nothing waits", Exit.USAGE)
    # A process that syncs the folder checks the ledger for this every second.
    with Ledger(place.ledger) as ledger:
        count = deletion_limit.release(ledger)
    if not count:
        raise StartupError(f"no deletion waits in {name}; nothing was changed", Exit.USAGE)
    if as_json:
        print(json.dumps({"released": {"local": note.local, "count": count}}))  # noqa: T201
        return Exit.OK
    when = "now" if place.is_running else "with the next aeorsync sync"
    what = "what waited happens" if note.is_private else "the deletions that waited happen"
    print(f"{name}: {what} {when}")  # noqa: T201
    return Exit.OK
