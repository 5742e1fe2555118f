"""The bodies of ``POST /sync/holding`` and ``/sync/fetch-past``: which files a node keeps."""

import msgspec


class HeldFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A file that a node wants to know about.

    Attributes:
        path: Its path.
        content_hash: Hex BLAKE3 of its bytes.
    """

    path: str
    content_hash: str


class HoldingRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A node that asks who keeps some files, before it drops its copies or leaves the cluster.

    Attributes:
        files: The files.
        trees: Hex roots of the present tree, and of trees of snapshots and forks.
    """

    files: list[HeldFile]
    trees: list[str] = []


class HoldingReply(msgspec.Struct, frozen=True):
    """What the answering node keeps.

    Attributes:
        held: Positions in ``files`` of those that belong on the answering node, and whose bytes it
            has just read and found right.
        whole: Positions in ``trees`` of those that the answering node has with all files that it
            keeps.
        lost: Positions in ``files`` of those that belong on the answering node, and that no node
            gave it: deleted files and old versions, for which nobody has to wait. Null from a node
            that fetches none of these.
        cuts: For each of ``held``, marks of the lists of chunks in which it has those bytes. Null
            from a node that does not tell.
    """

    held: list[int]
    whole: list[int] = []
    lost: list[int] | None = None
    cuts: list[list[str]] | None = None


class FetchPastRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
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
