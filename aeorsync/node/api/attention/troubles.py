"""Turns the attention list into messages, and decides what is due. No I/O.

A trouble is due once it has been listed for `HOLD_S`. It is fixed once it has been gone for as
long, so that a restart or a flapping cause sends nothing. An unlisted trouble is not gone:

    while                                 because
    -----                                 -------
    its node is a member, and silent      that node cannot say whether it lasts
    it is about a connection that is      each node lists the rejections of its own working
    down, or is another node's            connections
    missing copies are on their way       they are no longer listed, but have not arrived
    one of `_HIDING_CAUSES` is listed     that entry takes the place of others of its kind

An entry's own text may name files, so messages use the fixed sentences below.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from aeorsync.node.storage.records.notifications import Trouble
from aeorsync.wire.attention import AttentionItem

HOLD_S: Final = 300.0
_COPY_CAUSES: Final = ("copies-missing", "copies-unknown")
"""Their texts have no file names, and are sent."""
_CLUSTER_CAUSES: Final = (
    *_COPY_CAUSES,
    *("key-exposed", "policy-writers", "policy-zones", "policy-copies", "suspended", "missing"),
)
"""The causes that are about no single node."""
_HIDING_CAUSES: Final = frozenset(
    {"copies-unknown", "packs-lost", "database-damaged", "backup-failed", "backup-unknown"}
)
_SENTENCES_BY_CAUSE: Final = {
    "packs-lost": "The node has lost stored data, and is not ready.",
    "database-damaged": "The node's database is damaged.",
    "files-damaged": "Some files are damaged.",
    "ordinary-files-damaged": "Some files in the server's synced folder are damaged.",
    "disk-full": "The disk is almost full, or read-only.",
    "backup-failed": "The last backup failed.",
    "backup-old": "The backup is out of date.",
    "backup-partial": "The backup lacks some files.",
    "disk-failing": "The disk has failed to store data, so the node refuses changes.",
    "versions-fill-disk": "Old versions fill the disk, so uploads are refused.",
    "bucket-shared": "Another copy of the database may use the bucket, so no data is removed.",
    "shut-out": "The cluster rejects this node, so it accepts no changes.",
    "long-absence": "The node has stopped syncing after a long absence.",
    "key-exposed": "A stored file contains a key that opens the cluster.",
    "policy-writers": "No node is left that may change one of the folders.",
    "policy-zones": "A folder has no copy in a zone that its policy names.",
    "policy-copies": "A folder's policy asks for more copies than there are nodes.",
    "certificate-expiring": "The certificate could not be renewed.",
    "quorum-lost": "Writes are rejected, because too few nodes can be reached.",
    "rejected-here": "Another node cannot store some changes from this node.",
    "rejected-by-peer": "The node cannot store some changes from another node.",
    "omitted": "Some files are too large for this node.",
    "node-lost": "The node is offline, and has not synced for over a day.",
    "old-key": "The node has not confirmed the new signing key.",
}
_SENTENCES_BY_KIND: Final = {
    "backup": "The backup needs attention.",
    "damage": "Stored data is damaged.",
    "disk": "The disk needs attention.",
    "network": "The node may be cut off from devices or other nodes.",
    "policy": "A folder's policy is not being followed.",
    "search": "Search is unavailable.",
    "replication": "Some changes do not reach every node.",
}
_FALLBACK: Final = "Something needs attention."


@dataclass(frozen=True, slots=True)
class SenderView:
    """What the sending node knows about the others."""

    own_id: int
    member_ids: Collection[int]
    reporting_ids: Collection[int]  # including its own
    connected_ids: Collection[int]  # an AeorDB node sends no reports, but can be connected
    is_copying: bool  # whether files lack copies while a transfer runs


def cause_of(entry_id: str) -> str:
    """Return the part of an entry's id that names no node, such as ``disk-full``."""
    return entry_id.partition(":")[0]


def node_of(entry: AttentionItem, own_id: int) -> int | None:
    """Return the node that an entry is about; None for the whole cluster."""
    if cause_of(entry.id) in _CLUSTER_CAUSES:
        return None
    suffix = entry.id.rpartition(":")[2]
    return int(suffix) if suffix.isdecimal() else own_id


def describe_trouble(entry: AttentionItem, own_id: int, names: Mapping[int, str]) -> Trouble:
    """Return an entry of `list_for_administrator` as a trouble."""
    cause, node_id = cause_of(entry.id), node_of(entry, own_id)
    if entry.id in _COPY_CAUSES:
        if not entry.command:
            return Trouble(cause, entry.kind, entry.text)
        # Files at risk are news even after a node was reported as unknown, so the id differs. The
        # last sentence introduces the command that lists them.
        return Trouble(f"{cause}:files", entry.kind, f"{entry.text.rpartition('. ')[0]}.")
    sentence = _SENTENCES_BY_CAUSE.get(cause) or _SENTENCES_BY_KIND.get(entry.kind, _FALLBACK)
    if node_id is None:
        return Trouble(cause, entry.kind, sentence)
    return Trouble(
        id=f"{cause}:{node_id}",
        kind=entry.kind,
        sentence=f"{names.get(node_id) or f'node {node_id}'}: {sentence}",
        node_id=node_id,
        seen_by=own_id if entry.kind == "replication" else None,
    )


def find_changes(
    listed: Mapping[str, Trouble], sent: Mapping[str, Trouble], view: SenderView
) -> list[Trouble]:
    """Return the troubles that are listed and not sent, and those that were sent and are gone."""
    new = [trouble for trouble in listed.values() if trouble.id not in sent]
    unlisted = (trouble for trouble in sent.values() if trouble.id not in listed)
    return new + [trouble for trouble in unlisted if _is_gone(trouble, listed.values(), view)]


def _is_gone(trouble: Trouble, listed: Iterable[Trouble], view: SenderView) -> bool:
    is_away = trouble.node_id in view.member_ids and trouble.node_id not in view.connected_ids
    if is_away and trouble.node_id not in view.reporting_ids:
        return False
    if trouble.seen_by in view.member_ids and (is_away or trouble.seen_by != view.own_id):
        return False
    if trouble.kind == "copies" and view.is_copying:
        return False
    hiding = (one for one in listed if cause_of(one.id) in _HIDING_CAUSES)
    return not any((one.kind, one.node_id) == (trouble.kind, trouble.node_id) for one in hiding)


def compose_message(
    new: Collection[Trouble], fixed: Collection[Trouble], remaining: Collection[Trouble]
) -> tuple[str, str]:
    """Return the title and the body. ``remaining`` were sent earlier, and are not fixed."""
    sections = (("Needs attention", new), ("Fixed", fixed), ("Not fixed yet", remaining))
    paragraphs = [
        "\n".join((f"{heading}:", *(f"- {trouble.sentence}" for trouble in troubles)))
        for heading, troubles in sections
        if troubles
    ]
    if new:
        title = "aeorsync: something needs attention"
    elif fixed:
        title = "aeorsync: a problem is fixed"
    else:
        title = "aeorsync: notifications work again"
        paragraphs.insert(0, "An earlier message could not be sent.")
    return title, "\n\n".join((*paragraphs, "For details, run: aeorsync status"))
