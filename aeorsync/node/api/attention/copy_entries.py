"""The entries of the attention list about missing copies. Their texts name no files.

copies-missing   files have had too few copies for a minute, and none is on its way
copies-unknown   a member has not reported for a minute, or is too old to report
"""

from aeorsync.node.api.state.copies import CopyCount, counts_copies, view_cluster
from aeorsync.node.api.state.node import Node
from aeorsync.node.cluster.safety.tally import SETTLE_S
from aeorsync.runtime.command_lines import command_line
from aeorsync.wire.attention import AttentionItem


async def list_copy_entries(node: Node) -> list[AttentionItem]:
    """Return the entry about the copies in the whole cluster, if there is one."""
    if not await counts_copies(node):
        return []
    view, now = await view_cluster(node), node.wall.monotonic()
    unknown_since = node.feature_state(CopyCount).unknown_since
    has_unknown = any(now - unknown_since.get(one, now) >= SETTLE_S for one in view.unknown)
    shortfalls = (report.shortfall for report in view.current.values())
    troubles = [one for one in shortfalls if one is not None and one.needs_attention]
    if troubles:
        worst = max(troubles, key=lambda one: one.files)
        return [
            AttentionItem(
                id="copies-unknown" if has_unknown else "copies-missing",
                kind="copies",
                text=f"{worst.text} To list the files at risk:",
                command=command_line("cluster", "at-risk"),
            )
        ]
    if has_unknown:
        text = f"It is not known whether all files are safe: {view.describe_unknown_nodes()}."
        return [AttentionItem(id="copies-unknown", kind="copies", text=text)]
    return []
