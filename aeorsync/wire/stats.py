"""The response of ``GET /system/stats``."""

from typing import Literal

import msgspec


class Identity(msgspec.Struct, frozen=True):
    """The identity of the node. Times are milliseconds since the Unix epoch.

    Attributes:
        store: With ``shared``, the chunks are in a bucket, and not on the node's disk.
    """

    node_id: int
    version: str
    database: str
    started_at: int
    uptime_ms: int
    store: Literal["embedded", "shared"]


class Counts(msgspec.Struct, frozen=True):
    """Object counts. ``entries`` counts files, symlinks and folders, including system entries.

    Attributes:
        system_entries: Number of entries that the node uses internally.
    """

    entries: int
    system_entries: int
    chunks: int
    conflicts: int
    snapshots: int
    forks: int
    peers: int
    event_streams: int


class Sizes(msgspec.Struct, frozen=True):
    """The sizes of the stored chunks, the metadata database and the disk, in bytes.

    Attributes:
        cloned_bytes: The part of `chunk_bytes` that was cloned from synced folders. It takes no
            space of its own until those files are changed or deleted.
    """

    chunk_bytes: int
    metadata_bytes: int
    disk_total: int
    disk_free: int
    cloned_bytes: int


class Throughput(msgspec.Struct, frozen=True):
    """Activity since the node started.

    Attributes:
        changes: Entries changed by commits.
        transferred_bytes: Bytes of chunks exchanged with peers.
        transferred_files: Files changed by those transfers.
        waiting: Operations waiting for the next commit.
    """

    requests: int
    commits: int
    changes: int
    transferred_bytes: int
    transferred_files: int
    waiting: int


class HealthFacts(msgspec.Struct, frozen=True):
    """The health of the node.

    Attributes:
        status: Health of the disk, as in `GET /system/health`.
        in_step: Whether all peers are healthy, as in `GET /sync/health`.
        unhealthy_peers: Number of peers from which no data is arriving.
        laggy_peers: Number of peers from which data is arriving too slowly.
    """

    status: str
    in_step: bool
    unhealthy_peers: int
    laggy_peers: int


class Memory(msgspec.Struct, frozen=True):
    """The resident and virtual memory of the process, in bytes."""

    resident_bytes: int
    virtual_bytes: int


class StatsReply(msgspec.Struct, frozen=True):
    """Statistics of the node."""

    identity: Identity
    counts: Counts
    sizes: Sizes
    throughput: Throughput
    health: HealthFacts
    memory: Memory
