"""Waits for the merges that the policy ``merge`` owes, and records them in the model.

Edits of the same line need no check here. Both stay required, so any merge counts as a loss.
"""

from tests.support.nodes.processes import wait_until
from tools.product.model import Draft, InvariantError, versions_in
from tools.product.world import World


def await_merges(world: World) -> bool:
    """Wait until no node has a conflict that it must merge; return whether a merge is new."""
    merged = [one for one in world.model.contents.due_merges() if _await_merge(world, one)]
    for draft in merged:
        draft.is_merged = True
        world.model.replace(draft.sides, [(draft.merge, draft.path)])
        world.model.acknowledged |= draft.sides
        for content, path in draft.sides:
            world.model.paths_of[content].add(path)
        for laptop in world.laptops.values():
            laptop.unsent -= draft.sides
        world.history.add(("merging", draft.path))
    return bool(merged)


def _await_merge(world: World, draft: Draft) -> bool:
    site = world.site

    def is_in_conflict() -> bool:
        return any(versions_in(site.tree(node), draft.path) == draft.sides for node in site.nodes)

    site.await_replication()
    try:
        # The only copy of the common ancestor may be on a node that cannot be reached.
        wait_until(lambda: (site.is_placed and site.is_cut) or not is_in_conflict())
    except TimeoutError:
        raise InvariantError("convergence", "a conflict is never merged", draft.path) from None
    site.await_replication()
    return any((draft.merge, draft.path) in versions_in(site.tree(node)) for node in site.nodes)
