"""The entries of the attention list about work that this node has stopped, most urgent first.

id                  listed while
shut-out            the cluster rejects this node, which therefore accepts no changes
disk-failing        writes are refused, because the disk did not store earlier ones
long-absence        the node does not sync, because it may have missed deletions
versions-fill-disk  uploads are refused to keep the last good versions of files
bucket-shared       another copy of the database uses the bucket, so nothing is removed there
policy-unreadable   a folder's policy cannot be read, so the node may not be following it
port-mapping        port mapping is on, but the router forwards no port
peer-discovery      the lookup of ``--peers-srv`` fails
search-stopped      the indexer does not run

They are among the node's own entries, so they must be cheap and write nothing.
"""

from aeorsync.core.plurals import format_count
from aeorsync.node.api.state.node import Node
from aeorsync.node.cluster.members.absence import describe_pending
from aeorsync.node.storage.maintenance.eviction import describe_blocked_uploads
from aeorsync.runtime import blocking
from aeorsync.wire.attention import AttentionItem


async def list_outage_entries(node: Node) -> list[AttentionItem]:
    """Return the entries in the table."""
    absence = node.member.absence.pending_check()
    blocked = await blocking.run(describe_blocked_uploads, node.repository, node.wall.now_ms())
    causes = (
        ("shut-out", "node", node.member.rejection.reason),
        ("disk-failing", "disk", _describe_failing_disk(node)),
        ("long-absence", "node", None if absence is None else describe_pending(absence)),
        ("versions-fill-disk", "disk", blocked),
        ("bucket-shared", "disk", node.repository.store.copy_warning),
        ("policy-unreadable", "policy", _describe_unreadable_policies(node)),
        ("port-mapping", "network", _describe_port_mapping(node)),
        ("peer-discovery", "network", _describe_peer_discovery(node)),
        ("search-stopped", "search", _describe_search(node)),
    )
    return [
        AttentionItem(id=entry_id, kind=kind, text=text[0].upper() + text[1:])
        for entry_id, kind, text in causes
        if text
    ]


def _describe_failing_disk(node: Node) -> str | None:
    if not node.repository.store.is_rejecting_writes:
        return None
    return (
        "The node's disk failed to store data, so the node refuses changes. Check the disk, and "
        "then restart the node."
    )


def _describe_unreadable_policies(node: Node) -> str | None:
    count = len(node.repository.policies.unreadable)
    if not count:
        return None
    return (
        f"The node cannot read the policy of {format_count(count, 'folder')}, and may not be "
        "following it. Check its disk. Then set the policy again on another node, or remove it "
        "and set it again."
    )


def _describe_port_mapping(node: Node) -> str | None:
    if node.port_mapper is None:
        return None
    status = node.port_mapper.status
    if not status.enabled or status.reason is None:
        return None
    sentences = (
        "Port mapping is on, but devices that are away may not reach the node.",
        status.reason,
        status.advice,
    )
    return " ".join(filter(None, sentences))


def _describe_peer_discovery(node: Node) -> str | None:
    state = None if node.srv_peers is None else node.srv_peers.state
    if state is None or state.error is None:
        return None
    return (
        f"The node finds no new peers, because the lookup of {state.name} fails: {state.error}. "
        "Check that DNS record, or start the node without --peers-srv."
    )


def _describe_search(node: Node) -> str | None:
    if node.search is None or node.search.problem is None:
        return None
    return f"Search is unavailable: {node.search.problem}. The node's log may say more."
