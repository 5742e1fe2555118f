"""Creates devices directly in a node's accounts, without an invitation."""

import msgspec

from aeorsync.core.auth import devices
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.paths import TreePath
from aeorsync.node.storage.access.accounts import Accounts, new_root_key


def add_device(
    accounts: Accounts, now_ms: int, *folders: str, name: str = "laptop"
) -> tuple[str, KeyRecord]:
    """Create a device of root that can write to the folders. Return its key and record."""
    text, record = new_root_key(now_ms, name)
    device = devices.as_device_key(record)
    accounts.save(device).result()
    for folder in folders:
        accounts.save(new_grant(device, folder)).result()
    return text, device


def new_grant(device: KeyRecord, folder: str, *, may_write: bool = True) -> KeyRecord:
    """Return the unsaved record of a grant."""
    rules = devices.folder_rules(TreePath(folder), may_write=may_write)
    record = msgspec.structs.replace(new_root_key(device.created_at)[1], rules=rules)
    return devices.as_grant(record, device.key_id, TreePath(folder))
