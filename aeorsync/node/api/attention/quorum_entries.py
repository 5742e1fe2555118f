"""The entry of the attention list about writes that are rejected for lack of a quorum."""

from aeorsync.node.api.state.node import Node
from aeorsync.runtime.command_lines import command_line
from aeorsync.wire.attention import AttentionItem


async def find_quorum_entry(node: Node) -> AttentionItem | None:
    """Return the entry if the consistency level of a setting or a policy cannot be met."""
    if not await node.member.guarantees.is_quorum_lost():
        return None
    text = (
        "Writes that must reach other nodes are rejected, because too few nodes can confirm them. "
        "Stored files are unchanged. Start the missing nodes, or lower the consistency level. To "
        "see the nodes:"
    )
    command = command_line("cluster", "status")
    return AttentionItem(id="quorum-lost", kind="node", text=text, command=command)
