"""Decides whether a version that is missing from a synced folder was deleted there.

A missing file does not prove a deletion. A disk may be unmounted, a listing may be incomplete, a
key may have lost access, or a copy may be older than the state it is compared with. A version
counts as deleted only if all conditions below hold. Otherwise it is *unseen*: nothing is deleted,
and existing files are treated as new.

    location   The file is missing from the location where it was seen before. If the folder, a
               disk in it, its ledger or the server was replaced or restored, the client discards
               the synced state (`folder.observe`). A path without synced state is never missing.
    lookup     The whole directory was read and the name itself was looked up (`folder.scan.scan`).
    version    The version to delete on the server is exactly the version that existed locally.

`folder.plan` calls `is_deletion` before it deletes anything on a server. Deleting a conflict copy
discards only the version that the copy names, so the lookup condition is sufficient for conflict
copies. A file that is missing on a server is deleted locally only if the server knows of the
deletion (`folder.observe.unseen`). Between nodes, `core.replication.remote_deletions` decides for
versions and `core.storage_ownership` for file content.
"""


def is_deletion(*, was_asked_for: bool, is_same_version: bool) -> bool:
    """Whether a synced version was deleted, as opposed to merely unseen.

    ``was_asked_for`` is true if the directory was read completely and the name itself was looked
    up. ``is_same_version`` is true if the remote version to delete is the version that existed
    locally.
    """
    return was_asked_for and is_same_version
