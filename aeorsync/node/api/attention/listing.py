"""``GET /attention``: lists what needs the caller's attention. Nothing is stored.

entries about                       for whom
-------------                       --------
this node (`node_entries`)          administrators
the cluster (`cluster_entries`)     administrators
shares and keys (`access_entries`)  whoever can resume or restore them, or waits for that
"""

from dataclasses import replace
from typing import Final

from aeorsync.core.auth.tokens import ROOT
from aeorsync.node.api.attention import cluster_entries
from aeorsync.node.api.attention.access_entries import (
    GrantEntries,
    RecentGrantEntries,
    read_grant_entries,
)
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Routes, json_response
from aeorsync.runtime import blocking
from aeorsync.runtime.command_lines import command_line
from aeorsync.wire.attention import AttentionItem, AttentionReply

_MAX_ENTRIES: Final = 50

routes = Routes()


@routes.add("GET", "/attention", access=Audience.USER)
async def show_attention(call: Call) -> Json[AttentionReply]:
    """List what needs the caller's attention, and what to do about it."""
    permissions.require_login(call)
    caller = _with_full_access(call.caller)
    grants = await blocking.run(read_grant_entries, call.node, caller)
    items = await _complete_list(call.node, caller, grants)
    return json_response(AttentionReply(items=items))


async def list_for_report(call: Call) -> list[AttentionItem]:
    """Return the list for the reply to a device's report, without reading all shares again."""
    caller = _with_full_access(call.caller)
    grants = await call.node.feature_state(RecentGrantEntries).entries(call.node, caller)
    return await _complete_list(call.node, caller, grants)


async def list_for_root(node: Node) -> list[AttentionItem]:
    """Return all entries that a root key would see, however many there are."""
    grants = await node.feature_state(RecentGrantEntries).entries(node, Caller(ROOT))
    entries = await cluster_entries.list_for_administrator(node)
    return [*entries, *grants.listed_at(node.wall.now_ms())]


def _with_full_access(caller: Caller) -> Caller:
    """Return the caller with all its rights, even if the request is limited to its home."""
    return replace(caller, access=caller.access_outside_home or caller.access)


async def _complete_list(node: Node, caller: Caller, grants: GrantEntries) -> list[AttentionItem]:
    """Return the grants' entries after those for an administrator, cut to the maximum length."""
    entries = grants.listed_at(node.wall.now_ms())
    if caller.is_root:
        entries = [*await cluster_entries.list_for_administrator(node), *entries]
    if len(entries) <= _MAX_ENTRIES:
        return entries
    shown = entries[: _MAX_ENTRIES - 1]
    more = AttentionItem(
        id="more",
        kind="more",
        text=f"{len(entries) - len(shown)} more things need attention. To see all suspensions:",
        command=command_line("keys", "list"),
    )
    return [*shown, more]
