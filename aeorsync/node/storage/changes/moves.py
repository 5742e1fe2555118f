"""Moves a path in the current tree, with its move records and the store of a private folder."""

from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.paths import TreePath, parent, to_key
from aeorsync.core.policies import PolicyTable
from aeorsync.core.versions import Kind, Vector
from aeorsync.node.storage.changes import file_identity, operations, private_moves
from aeorsync.node.storage.changes.conditions import NO_CONDITIONS, Conditions
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.move_records import Move


def move(
    draft: Draft,
    path: TreePath,
    to: TreePath,
    conditions: Conditions = NO_CONDITIONS,
    *,
    access: Access = EVERYTHING,
    replaces: bool = False,
    seen: Vector | None = None,
    policies: PolicyTable | None = None,
) -> Kind:
    """Run `operations.rename` in the current tree, and return the kind of the moved entry.

    A path that leaves a folder with the policy ``newest`` takes only the winners along. Otherwise
    versions that the user never saw would appear at the destination, which may be shared.
    """
    if policies is not None and (
        policies.effective_policy(parent(path)).needs_manual_resolution
        or not policies.effective_policy(to).needs_manual_resolution
    ):
        policies = None  # the hidden versions stay hidden, as a folder's own policy follows it
    kind, moves = operations.move_entries(
        draft, path, to, conditions, access=access, replaces=replaces, seen=seen, policies=policies
    )
    private_moves.move_store(draft, path, to, access)
    file_identity.record_moves(draft, moves)
    for moved in moves:
        _forward_other_identities(draft, moved)
    return kind


def _forward_other_identities(draft: Draft, moved: Move) -> None:
    """Forward the items that other nodes had created under the same name, which move too."""
    before = draft.entry_before_operation(to_key(moved.source))
    if before is not None and len(before.versions) > 1:
        at_target = items.live_identities(draft.entry_at(moved.target))
        for created in items.live_identities(before) - {moved.source_created}:
            target_created = created if created in at_target else moved.target_created
            other = Move(
                moved.source, moved.target, created, target_created, content=moved.content
            )
            file_identity.forward(draft, other, is_copy=moved.is_save)
