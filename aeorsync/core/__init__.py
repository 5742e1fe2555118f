"""Value types and decision logic of aeorsync, free of I/O, clocks and randomness.

Read `versions` first, then `merge`. All other packages are built on these two modules.

    versions, merge     versions of a path with their causal history; merging and conflicts
    paths, globs        path normalization; path patterns
    equivalent_paths    which paths are equivalent for key rules, policies and peer filters
    chunks              file chunking; chunk manifests; deltas
    tree                the Merkle tree that maps all paths to their versions
    replication         the state that nodes keep about peers; when tombstones may be dropped
    auth                users, API keys, tokens and access rules
    reconcile           how the folder client decides what to do with a path

Invalid input raises `BadRequestError`, unless a function documents another error.
"""
