"""Reads the state of a mount without a server. Blocking."""

from pathlib import Path

from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.scan.ignore import Ignore
from aeorsync.device.folder.scan.scan import Scan
from aeorsync.runtime import presence
from aeorsync.runtime.clock import SystemClock


def is_listed(ledger: Path) -> bool:
    """Whether a pass has stored the whole tree, so that the mount can show it."""
    if not presence.exists(ledger):
        return False
    with Ledger(ledger) as opened:
        return bool(opened.journal.is_listed)


def find_unsent(backing: Path, ledger: Path) -> list[str]:
    """Return the paths whose local changes the server lacks. The folder client must be closed."""
    if not (presence.exists(ledger) and presence.exists(backing)):
        return []
    with Ledger(ledger) as opened, SafeRoot(backing, opened.journal.tag or "") as root:
        if not opened.is_mount:
            return []
        scan = Scan(root, opened, Ignore.parse(), SystemClock(), lambda _: None)
        changed = {one.path for one in scan.all_changes() if one.fingerprint is not None}
        copies = opened.conflict_copies()
        removed = {
            path
            for path in opened.online.unlinked_below()
            if not root.exists(path)
            and (path in copies or opened.synced_state(path))
            # The server keeps a directory with ignored files.
            and not opened.has_pending_inside(path)
        }
        return sorted(changed | removed | scan.unread)
