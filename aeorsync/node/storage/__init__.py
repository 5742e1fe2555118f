"""Stores a node's files and their history. All calls block, so async code uses threads.

    repository      the interface for the other packages: open a view to read, commit an operation
                    to write
    changes/        the operations: put, delete, move, copy, resolve a conflict
    commit/         the writer thread, which runs queued operations and commits them together
    tree/           reads the trees as they were at one commit
    content/        splits files into chunks; reads and verifies them
    store/          stores chunks, tree nodes, the feed and local records on disk

    snapshots/      snapshots, forks and restoring
    chunk_access    the chunks that a client with limited permissions may use
    chunk_index     the files that contain each chunk
    access/         users, API keys, logins, shares, denials and public links
    records/        members, policies, tasks and other records of the cluster and the node
    maintenance/    garbage collection and verification
    transfer/       export, import, moving to another store, and deltas of chunks
    data_folder     checks the data folder, and opens the repository in it

A layer imports only from lower layers. ``pyproject.toml`` defines their order.
"""
