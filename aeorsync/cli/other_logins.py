"""Names the login that can see a path, on a computer that has several keys for one server.

A computer has one key for each folder if it was invited without TLS or by an older version.
"""

from aeorsync.config.profiles import DEFAULT_PROFILE, Profiles
from aeorsync.config.target import TargetNode
from aeorsync.config.xdg import app_directory
from aeorsync.core.paths import TreePath, is_inside, parse
from aeorsync.device.folder.ledger.registry import FolderRegistry
from aeorsync.device.service.mounts import mount_records


def other_login_hint(node: TargetNode, path: TreePath) -> str | None:
    """Return advice if this computer syncs a path only with other keys than that of ``node``."""
    keys = {one.name: one.key for one in Profiles.for_current_user().all()}
    if len(keys) <= 1:
        return None
    home = app_directory("XDG_STATE_HOME")
    folders = {
        status.profile or DEFAULT_PROFILE: status.current_path
        for _, status in (*FolderRegistry(home).all(), *mount_records(home))
        if status.has_address(node.url) and is_inside(path, parse(status.current_path))
    }
    names = sorted(folders.keys() & keys.keys())
    if not names or any(keys[name] == node.key for name in names):
        return None
    return (
        f"This computer syncs {folders[names[0]]} with another login; to use that one, add "
        f"--profile {names[0]}"
    )
