"""Stores data on disk and retrieves it by hash.

    chunk        immutable bytes, identified by their BLAKE3 hash
    pack         a file to which many chunks are appended
    tree node    a sorted list of paths with their versions, or of child nodes with their hashes
    head         the hashes of the current trees, and the last numbers issued
    feed         the numbered list of changes; peers and event streams resume from a number
    index        the location of each chunk in the packs
    local record a small value that is not replicated, such as a cursor or a setting (``note``)

`storage.store.base.Store` is the interface. `embedded` implements it with packs and SQLite.
"""
