"""Moves a node that is not serving to a new signing key. Blocking.

A rotation is stored in ``rotation.json`` first, and that file is removed last. Each step between
can be repeated, so after a crash the next start completes the rotation before it serves anything.
"""

from typing import Final

from msgspec.structs import replace

from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.core.auth.rotation import Cleanup, Notice
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.node.cluster.rotation.cleanup import apply_cleanup, preview_cleanup
from aeorsync.node.cluster.rotation.pins import list_other_members
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.records.node_metadata import NodeMetadataStore
from aeorsync.node.storage.records.notifications import reencrypt_target
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.rotation_files import LastRotation, Pin, RotationFiles
from aeorsync.node.storage.signing_key import keep_app_secret, replace_folder_key, seal_secret
from aeorsync.node.storage.store.local_records import LocalRecord, as_json
from aeorsync.runtime.log import get_logger
from aeorsync.wire.rotation import MAX_ROTATIONS, Succession

NOTICES: Final = LocalRecord("signing key", "notices", as_json(list[Notice]))
"""The notices that this node has followed, oldest first. It passes them on to other nodes."""
SUCCESSIONS: Final = LocalRecord("signing key", "successions", as_json(list[Succession]))
"""The certificate authorities that this node has changed to, oldest first. Devices follow them."""

_log = get_logger(__name__)


def complete_rotation(folder: DataFolder, repository: Repository) -> None:
    """Carry out the pending rotation of a data folder, if it has one."""
    files = RotationFiles(folder.path)
    rotation = files.read_pending()
    if rotation is None:
        return
    old, new = folder.read_signing_key(), SigningKey.from_text(rotation.signing_key)
    # After a crash just before `remove_pending`, the folder already has the new key.
    if old.fingerprint not in {rotation.notice.replaced, new.fingerprint}:
        _log.error("a rotation was dropped, because another one has replaced the key first")
        files.remove_pending()
        return
    record_cleanup(files, repository, new, rotation.cleanup)
    apply_cleanup(repository, rotation.cleanup)
    prepare_for_devices(repository, old, new)
    if rotation.notice.sender == repository.head.node:
        # Only here: a node that was off could bring back a URL that has been replaced since.
        reencrypt_target(repository, seal_secret(old), seal_secret(new))
    notices = NOTICES.read(repository) or []
    if rotation.notice not in notices:
        NOTICES.write(repository, [*notices, rotation.notice][-MAX_ROTATIONS:])
    if rotation.node_key is not None:
        files.save_node_key(rotation.node_key)
    replace_folder_key(folder, repository, new)
    files.remove_pending()
    _log.info("the signing key was replaced", key=new.fingerprint, by=rotation.notice.sender)


def record_cleanup(
    files: RotationFiles, repository: Repository, new: SigningKey, cleanup: Cleanup
) -> None:
    """Record what a cleanup is about to revoke, and replace the pins with its node keys.

    The cleanup knows more than the old pins: it has the sender's next node key, and the keys of
    nodes that this one has never met.
    """
    known = files.read_known_nodes()
    if known.last_rotation is not None and known.last_rotation.cleanup == cleanup:
        return  # a repetition after a crash would find nothing left to revoke
    members = list_other_members(repository, NodeMetadataStore(repository))
    rotation = LastRotation(new.fingerprint, cleanup, preview_cleanup(repository, cleanup))
    own_id = repository.head.node
    pins = {node_id: Pin(key) for node_id, key in cleanup.kept.items() if node_id != own_id}
    files.save_known_nodes(replace(known, members=members, pins=pins, last_rotation=rotation))


def prepare_for_devices(repository: Repository, old: SigningKey, new: SigningKey) -> None:
    """Keep the secret behind the apps' file ids, and endorse the new certificate authority.

    No endorsement is ever taken from a peer, because whoever has the old key can make one too.
    """
    authority = get_cluster_ca(new).certificate
    successions = SUCCESSIONS.read(repository) or []
    is_endorsed = bool(successions) and successions[-1].authority == authority
    if old == new or is_endorsed:
        return  # an earlier attempt has already done this
    keep_app_secret(repository, old)
    succession = Succession(authority, get_cluster_ca(old).endorse(authority))
    SUCCESSIONS.write(repository, [*successions, succession][-MAX_ROTATIONS:])
