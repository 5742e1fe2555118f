"""Stores a node's files and their history. All of it blocks; async code calls it in threads.

    repository      the interface for the other packages: open a view to read, commit an operation
                    to write
    changes/        the operations: put, delete, move, copy, resolve a conflict
    commit/         the writer thread, which runs waiting operations and commits them together
    tree/           reads the trees as they were at one commit
    content/        cuts files into chunks; reads and checks them
    store/          keeps chunks, tree nodes, the feed and local records on disk

    snapshots/      snapshots, forks and restoring
    chunk_access    the chunks that a client with limited permissions may use
    records/        API keys, users, login sessions, members, tasks
    maintenance/    garbage collection and verification
    transfer/       export, import, moving to another store, and deltas of chunks
    data_folder     checks the data folder, and opens the repository in it

A layer imports only lower ones; ``pyproject.toml`` has their order.
"""
