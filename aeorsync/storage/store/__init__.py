"""Keeps bytes on disk, and finds them again by their hash.

    chunk        immutable bytes, named by their BLAKE3 hash
    pack         a file to which many chunks are appended
    tree node    a sorted list of paths with their versions, or of child nodes with their hashes
    head         the hashes of the current trees, and the last numbers given out
    feed         the numbered list of changes; peers and event streams read on from a number
    index        where each chunk is in the packs
    local record a small value that is not replicated, such as a cursor or a setting (``note``)

`storage.store.base.Store` is the interface, `embedded` keeps it in packs and SQLite.
"""
