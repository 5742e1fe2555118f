"""Lets a synced folder keep files only on the server, as the backing folder of a mount.

An *online-only* file has a synced state but no local file. The stages treat it like any other
synced file, so conflicts, the deletion guard and the forgery checks apply unchanged. These modules
adjust what goes into the stages and what comes out:

    listing       a new remote file becomes online-only at once, without a pending change
    missing       a missing file was deleted only if the mount says so
    chunk_ids     looks up the chunk ids of the few files that need them
    lost          the server has lost or hidden files that have no local copy
    steps         a download or deletion of an online-only file changes only its row

The file system changes the backing folder only inside a ledger transaction. A check of the disk
inside a transaction therefore stays true until that transaction ends.
"""
