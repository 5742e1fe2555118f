"""The bodies of ``/sync/holding`` and ``/sync/fetch-past``, which confirm stored files."""

import msgspec

from aeorsync.wire.bodies import RequestBody


class HeldFile(RequestBody):
    """A file, identified by its path and content hash.

    Attributes:
        path: The path of the file.
        content_hash: The hex BLAKE3 hash of its content.
    """

    path: str
    content_hash: str


class HoldingRequest(RequestBody):
    """A request to confirm stored files, sent before a node drops its copies or leaves.

    Attributes:
        files: The files to confirm.
        trees: The hex roots of the current tree, and of the trees of snapshots and forks.
    """

    files: list[HeldFile]
    trees: list[str] = []


class HoldingReply(msgspec.Struct, frozen=True):
    """The files and trees that the responding node confirms.

    Attributes:
        held: The indexes in ``files`` of the files that belong on the responding node, and that it
            has just read and verified.
        whole: The indexes in ``trees`` of the trees that the responding node has, with all files
            that belong on it.
        lost: The indexes in ``files`` of the deleted files and old versions that belong on the
            responding node, but that no node could provide. The caller need not wait for them.
        cuts: For each item of ``held``, fingerprints of the chunk lists in which the node stores
            the content.
    """

    held: list[int]
    whole: list[int] = []
    lost: list[int] = []
    cuts: list[list[str]] = []


class FetchPastRequest(RequestBody):
    """The request of a leaving node to fetch deleted files and old versions.

    Attributes:
        files: The versions.
    """

    files: list[HeldFile]


class FetchPastReply(msgspec.Struct, frozen=True):
    """The result of fetching deleted files and old versions.

    Attributes:
        problem: Why some of those that the node lists could not be fetched; null if all were.
    """

    problem: str | None
