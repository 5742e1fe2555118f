"""Lists what only the owner can do after a cleanup (`core.auth.rotation.Cleanup`).

A device or a service is named only if the cluster's records show that it exists.
"""

from collections.abc import Collection, Sequence
from typing import Final

from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.records.added_addresses import AddedAddresses
from aeorsync.node.storage.records.node_metadata import NodeMetadataStore
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.rotation_files import CleanupResult
from aeorsync.runtime import presence
from aeorsync.runtime.command_lines import command_line

UNNAMED_DEVICE_TASK: Final = (
    "If a lost machine also synced folders, revoke it as a device: see aeorsync devices list"
)


def find_access_tasks(repository: Repository, lost_ids: Collection[int]) -> list[str]:
    """Return the tasks for the devices and outside services that a lost machine may open."""
    accounts, now_ms = Accounts(repository), repository.now_ms()
    metadata = NodeMetadataStore(repository).all()
    lost_names = {metadata[node_id].name for node_id in lost_ids if node_id in metadata}
    devices = {key.label for key in accounts.all() if key.is_device and key.is_usable(now_ms)}
    tasks = [
        f"If the device {name} is the lost machine: {command_line('devices', 'revoke', name)}"
        for name in sorted(lost_names)
        if name in devices
    ]
    lost_machines = max(1, len(lost_ids))  # one that was no node has no id
    has_unmatched_machine = len(tasks) < lost_machines
    if devices and has_unmatched_machine:
        tasks.append(UNNAMED_DEVICE_TASK)
    if AddedAddresses(repository).all():
        tasks.append(
            "If a lost machine had a dynamic DNS URL or the certificate of a public address, "
            "replace them."
        )
    if any(accounts.sso_links.all()):
        tasks.append("Replace the client secret of single sign-on.")
    if repository.store.is_shared:
        tasks.append("Replace the secrets of PostgreSQL and S3.")
    return tasks


def list_tasks(
    folder: DataFolder, result: CleanupResult | None, access_tasks: Sequence[str]
) -> list[str]:
    """Return all tasks after a cleanup, whose result may not be known yet."""
    if result is None:
        tasks = ["Make and send your public links again."]
    else:
        tasks = [f"Make and send the link to {path} again." for path in result.link_paths]
        tasks += [
            f"The connection to {address} is paused. If that node is yours, give it the new key, "
            f"and run: aeorsync peers set {address} --enable"
            for address in result.paused_peers
        ]
    tasks.append(
        "Log in again wherever a root key was used. A server needs no key for that: aeorsync login"
    )
    tasks += access_tasks
    # A node's settings are not replicated, so no record shows what else a lost one had.
    tasks.append("Replace any other secrets that were stored on a lost machine.")
    tasks.append(
        "Have weak passwords and passphrases changed, because the lost data lets them be guessed."
    )
    if presence.exists(folder.certificate_path):
        tasks.append("Remove the old certificate authority from browsers and phones that have it.")
    return [*tasks, "Make a new backup. Restoring an older one brings the old key back."]
