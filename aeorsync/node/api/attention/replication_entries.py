"""The entries of the attention list about files that do not reach a node."""

from aeorsync.node.api.cluster.rejections import list_rejections
from aeorsync.node.api.state.node import Node
from aeorsync.wire.attention import AttentionItem


async def list_replication_entries(node: Node) -> list[AttentionItem]:
    """Return an entry for each rejection. `api.cluster.rejections` lists the causes."""
    return [
        AttentionItem(id=f"{one.cause}:{one.node_id}", kind="replication", text=one.text)
        for one in await list_rejections(node)
    ]
