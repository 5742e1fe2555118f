"""The answer to "are my files safe?", for the whole cluster.

GET /sync/safety        -> SafetyReply
GET /sync/safety/files  -> FilesAtRiskReply
"""

import msgspec


class Transfer(msgspec.Struct, frozen=True):
    """What a node is receiving.

    Attributes:
        files_left: The number of files that it knows to be on their way.
        bytes_left: Their remaining size.
        seconds_left: The estimated time, or null if the speed is not known yet.
    """

    files_left: int
    bytes_left: int
    seconds_left: int | None = None


class NodeSafety(msgspec.Struct, frozen=True, kw_only=True):
    """One member of the cluster, as it last described itself.

    Attributes:
        node_id: Id of the node.
        name: Its name, or "node" and its id if the name is not known.
        is_self: Whether it is the responding node.
        version: Its software version, or null if that is not known.
        state: ``ok``, ``receiving``, ``behind`` (it lacks files and is not receiving any),
            ``full``, ``rejecting``, ``damaged`` or ``unknown``. Readers must accept other values.
        note: The state in words, such as "silent for 3 hours". Empty for ``ok``.
        report_age_ms: The greatest possible age of its last report. Null if there is none.
        free_bytes: The space for files on its disk, rounded down. Null if unknown or unlimited.
        transfer: What it is receiving. Null if nothing, or unknown.
        cut_off_from: Ids of the reporting nodes that it has no connection with, in either
            direction. Changes may still pass through a common peer.
        backup_at: When its last good backup began, in milliseconds since the Unix epoch. Null if
            it has none, or unknown.
    """

    node_id: int
    name: str
    is_self: bool
    version: str | None
    state: str
    note: str
    report_age_ms: int | None
    free_bytes: int | None
    transfer: Transfer | None
    cut_off_from: list[int]
    backup_at: int | None


class SafetyReply(msgspec.Struct, frozen=True, kw_only=True):
    """How many servers have the current files, according to those servers.

    Attributes:
        state: ``safe`` if every file has its copies, ``at-risk`` if some have not, ``unknown`` if
            that depends on a node that does not report, or ``single`` with only one server.
        answer: The result and the age of the newest backup, in sentences without file names.
        copies: The fewest confirmed copies of any file. Null if there are no files, or unknown.
        files_at_risk: The number of files with too few confirmed copies. A file needs two, or as
            many as its folder's policy says.
        bytes_at_risk: Their total size.
        nodes: The members, the responding node first.
    """

    state: str
    answer: str
    copies: int | None
    files_at_risk: int
    bytes_at_risk: int
    nodes: list[NodeSafety]


class FileAtRisk(msgspec.Struct, frozen=True, kw_only=True):
    """A file with too few confirmed copies.

    Attributes:
        path: Its path. A file in conflict is listed once for each version that is at risk.
        size: Its size in bytes.
        holders: The names of the nodes that report having it.
        wanted: The number of copies that it should have.
    """

    path: str
    size: int
    holders: list[str]
    wanted: int


class FilesAtRiskReply(msgspec.Struct, frozen=True, kw_only=True):
    """One page of the files at risk that the responding node knows, sorted by path.

    Attributes:
        items: The files. A page may be empty although more follow.
        next: The value of ``after`` for the next page. Null on the last page.
        more_on: The name of a node that knows more files at risk, because this node lacks their
            entries. Null if there is none.
    """

    items: list[FileAtRisk]
    next: str | None
    more_on: str | None
