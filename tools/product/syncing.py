"""Syncs a laptop, checks convergence, and records the uploads in the model."""

import json
import re
import subprocess
import time
from collections.abc import Callable, Collection
from dataclasses import replace
from enum import Enum
from typing import Final

from aeorsync.core.dicts import without_keys
from aeorsync.device.folder.watch.confirmations import POLL_INTERVAL_S
from tests.support.restricted.programs import hold_open
from tools.folders.trees import Seen, original_of
from tools.product import guard
from tools.product.checks import moved_into_denial, require_refusal, require_versions
from tools.product.frozen import frozen_versions
from tools.product.guard import HERE, THERE
from tools.product.laptop import HELD, IN_SYNC, PAUSED, PROBLEMS, Laptop
from tools.product.merges import await_merges
from tools.product.model import (
    InvariantError,
    Placed,
    hashes_of,
    kind_at,
    versions_in,
)
from tools.product.scripts import DENIED, TOP, is_within, touches
from tools.product.world import HOLD, WITHHELD, World, changed_paths

_WATCH_TIMEOUT_S: Final = 60
_CONFIRMATION_TIMEOUT_S: Final = 5 * POLL_INTERVAL_S
_PROBLEMS_LAST_S: Final = 3
"""A watching client that reports problems for this long has finished what it can do."""
_BEHIND_UPLOAD: Final = "which cannot be uploaded"
_DELETE_WITHHELD: Final = "--delete-withheld"


class SyncOutcome(Enum):
    IN_SYNC = "the disk equals the server"
    INCOMPLETE = "the client reports problems, or waits for another node"
    HELD = "the guard holds deletions"
    PARTIAL = "options have left out some changes"


def sync(world: World, laptop: Laptop) -> SyncOutcome:
    """Sync once, or wake the watching client and wait for it. Confirm any mass deletion."""
    laptop.confirms = True
    return catch_up(world, laptop)


def hold(world: World, laptop: Laptop) -> SyncOutcome:
    """Sync, but confirm no mass deletion until the next `sync`."""
    laptop.confirms = False
    return catch_up(world, laptop)


def sync_in_use(world: World, laptop: Laptop, path: str, sharing: str) -> None:
    """Sync while another program has a file open. The file must stay as it is."""
    before = laptop.tree().tree.get(path)
    if before is None or before.kind != "file":
        return
    with hold_open(laptop.folder / path, share="r" if sharing == "shared" else ""):
        sync(world, laptop)
    if laptop.tree().tree.get(path) != before:
        raise InvariantError("no loss", "a sync changed a file that is in use", path)


def release(world: World, laptop: Laptop, side: str) -> None:
    """Release the held deletions of one side, ``local`` or ``remote``. The others must wait."""
    if hold(world, laptop) is not SyncOutcome.HELD:
        return
    before = guard.pending_deletions(world, laptop)
    known = len(world.trees[laptop.node].tree | laptop.tree().tree)
    released, other = (HERE, THERE) if side == "local" else (THERE, HERE)
    world.log_command(laptop.account.run(*laptop.release_command(), f"--delete-{side}"))
    world.model.confirmed |= before[released]
    catch_up(world, laptop)
    after = guard.pending_deletions(world, laptop)
    limit = laptop.limit(known)
    if len(before[released]) > limit:
        require_versions(world, "released deletions still wait", after[released], set())
    if len(before[other]) > limit:
        require_versions(world, "a release deleted on the other side", after[other], before[other])


def catch_up(world: World, laptop: Laptop) -> SyncOutcome:
    """Let the client run, and confirm or not as in the last `sync` or `hold`."""
    return _judge(world, laptop, _await_watcher if laptop.watcher else _run_once)


def run_with(world: World, laptop: Laptop, options: Collection[str]) -> None:
    """Sync once with options that leave out some changes."""

    def run(*_: object) -> SyncOutcome:
        world.log_command(laptop.sync_once(*options))
        return SyncOutcome.PARTIAL

    laptop.confirms, laptop.is_afresh = False, True
    _judge(world, laptop, run)
    laptop.confirms = True
    laptop.synced_at = -1  # the client may or may not remember the pending changes
    world.model.modes.clear()


def record_partial_sync(world: World, laptop: Laptop, path: str) -> None:
    """Record that a command may have synced the pending changes at a path."""
    _apply_to_links(world, laptop, laptop.tree(), {path})
    laptop.chmods = {one: mode for one, mode in laptop.chmods.items() if not is_within(one, path)}
    laptop.synced_at, laptop.released = -1, None


def _judge(
    world: World, laptop: Laptop, run: Callable[[World, Laptop], SyncOutcome]
) -> SyncOutcome:
    """Run the client, and record its uploads in the model."""
    if laptop.is_paused:
        return _run_paused(world, laptop)
    if laptop.is_locked_out:
        return _run_locked_out(world, laptop)
    model = world.model
    new, server_before, disk_before = laptop.unsent, world.trees[laptop.node], laptop.tree()
    model.uploaded_again(laptop.syncable(new))
    # A chmod rewrites the sides of a conflict. Otherwise it brings nothing back.
    rewritten = set(map(original_of, laptop.chmods)).intersection(disk_before.copies)
    touched = hashes_of(new | {one for one in versions_in(disk_before) if one[1] in rewritten})
    touched |= laptop.chosen
    for source, target in laptop.pending:
        if target is not None:  # the rename takes along what the laptop has not downloaded
            for path in model.later_paths(source):
                touched |= hashes_of(versions_in(server_before, path))
            model.renames.append((source, target))
    _expect_modes(world, laptop, disk_before)

    laptop.set_asleep(is_asleep=False)
    _drop_deselected_deletions(laptop)
    outcome = run(world, laptop)
    deleted_by_owner = _decide_leftovers(world, laptop, outcome)
    if deleted_by_owner is not None:
        outcome = run(world, laptop)
    if await_merges(world):
        outcome = run(world, laptop)

    is_partial = outcome in {SyncOutcome.HELD, SyncOutcome.PARTIAL}
    changed = changed_paths(server_before, world.site.tree(laptop.node))
    _apply_to_links(world, laptop, disk_before, changed if is_partial else None)
    server, disk = world.observe(laptop.node), laptop.tree()
    on_server, on_disk = versions_in(server), versions_in(disk)
    anywhere = hashes_of(on_server | on_disk)
    # A rename takes along the edit with which someone else has replaced the renamed version.
    anywhere |= hashes_of(laptop.removed & model.acknowledged) - hashes_of(
        versions_in(server_before)
    )
    if lost := {
        one for one in new if one[0] not in anywhere and not world.is_overruled(laptop.node, one)
    }:
        detail = f"{laptop.name}: {model.contents.describe(lost)}"
        raise InvariantError("no loss", "a sync destroyed a local file", detail)
    frozen_before, frozen = (frozen_versions(laptop, one) for one in (server_before, server))
    require_versions(world, "a sync changed a deselected subfolder", frozen, frozen_before)
    touched |= laptop.chosen
    touched |= _hidden_by_denial(world, laptop, on_server - versions_in(server_before))
    if laptop.is_ahead:
        _require_no_rollback(world, laptop, disk_before, server_before)
        touched |= hashes_of(versions_in(disk_before))  # it may pass on what the node has missed
    laptop.former |= versions_in(disk_before) | on_disk
    _require_no_return(world, laptop, server_before, touched)
    if not laptop.was_held:
        guarded = replace(disk_before, tree=without_keys(disk_before.tree, deleted_by_owner or ()))
        guard.require_within_limit(world, laptop, guarded, server_before)
    waiting = laptop.removed & (on_server if is_partial else frozen)
    # An edit that waits for a rename replaces the renamed version only once it is sent.
    unsent_paths = {path for content, path in new & on_disk if content not in hashes_of(on_server)}
    waiting |= {version for version in laptop.removed - on_server if version[1] in unsent_paths}
    removed, new = (
        {(content, later) for content, path in versions for later in model.later_paths(path)}
        for versions in (laptop.removed - waiting, new)
    )
    model.replace(laptop.removed - waiting | removed - on_server, new & on_server)
    laptop.removed, laptop.unsent = waiting, (new - on_server) & on_disk
    laptop.held = set(laptop.differences(server) if outcome is SyncOutcome.HELD else ())
    laptop.released = None
    if outcome is SyncOutcome.IN_SYNC and not laptop.is_ahead:
        laptop.synced_at, laptop.is_afresh = world.step_number, False
        laptop.is_report_outdated = False
        laptop.chosen.clear()
        laptop.unrecorded &= world.converted
    laptop.was_held &= is_partial
    world.cover(laptop.route, changed | changed_paths(disk_before, disk))
    return outcome


def _decide_leftovers(world: World, laptop: Laptop, outcome: SyncOutcome) -> set[str] | None:
    """Answer as an owner who knows what others have deleted, if the client asks.

    Returns the paths that the answer has deleted, or None if there was no question.
    """
    problems = laptop.status()["problems"] if outcome is SyncOutcome.INCOMPLETE else []
    tops = [one["path"].strip("/") for one in problems if _DELETE_WITHHELD in one["message"]]
    if not tops:
        return None
    wanted = laptop.unsent.union(*map(versions_in, world.trees.values()))
    disk = laptop.tree()
    for top in tops:
        versions = versions_in(disk, top)
        unwanted = {path for _, path in versions - wanted} if versions & wanted else {top}
        for path in sorted(unwanted):
            _delete_withheld(laptop, path)
        if versions & wanted:
            laptop.account.run("sync", "release", "--withheld", laptop.folder / top)
        laptop.chosen |= hashes_of(versions & wanted)
    world.questions[WITHHELD] += 1
    return disk.tree.keys() - laptop.tree().tree.keys()


def _delete_withheld(laptop: Laptop, path: str) -> None:
    """Delete the leftovers at a path. Those that the server cannot restore must each be named."""
    command = "sync", "release", "--json", _DELETE_WITHHELD
    done = laptop.account.run(*command, laptop.folder / path)
    spared = json.loads(done.stdout or "{}").get("deleted", {}).get("unrestorable", [])
    for one in (*spared, laptop.folder / path) if spared else ():
        laptop.account.run(*command, one)


def _drop_deselected_deletions(laptop: Laptop) -> None:
    """What is deleted in a deselected subfolder stays on the server, and returns later."""
    edited = {path for _, path in laptop.unsent}
    laptop.removed = {
        one for one in laptop.removed if one[1] in edited or not laptop.is_deselected(one[1])
    }
    laptop.pending = [one for one in laptop.pending if not laptop.is_deselected(one[0])]


def _run_paused(world: World, laptop: Laptop) -> SyncOutcome:
    """Run a client whose folder is paused. `frozen` checks that the disk is unchanged."""
    laptop.set_asleep(is_asleep=False)
    if not laptop.watcher:
        done = laptop.sync_once()
        output = world.log_command(done)
        if done.returncode != PAUSED:
            raise InvariantError("truth", "a sync does not report the pause", output)
    elif laptop.watcher.poll() is not None and not laptop.is_locked_out:
        raise InvariantError("convergence", "a paused client has exited", laptop.output())
    if changed := changed_paths(world.trees[laptop.node], world.site.tree(laptop.node)):
        raise InvariantError("truth", "a paused client changed files", str(sorted(changed)))
    return SyncOutcome.INCOMPLETE


def _run_locked_out(world: World, laptop: Laptop) -> SyncOutcome:
    """Run a client whose folder was revoked. `device_steps` checks that the disk is unchanged."""
    laptop.set_asleep(is_asleep=False)
    if not laptop.watcher:
        require_refusal(world, laptop.sync_once(), is_afresh=laptop.is_afresh)
    if changed := changed_paths(world.trees[laptop.node], world.site.tree(laptop.node)):
        raise InvariantError("secrecy", "a revoked device changed files", str(sorted(changed)))
    return SyncOutcome.INCOMPLETE


def _require_no_rollback(world: World, laptop: Laptop, disk: Seen, server: Seen) -> None:
    """Require that a sync has not undone, on the disk, changes that its node has only missed."""
    own = changed_paths(world.before_cut, server) | {path for _, path in laptop.unsent}
    missed = {one for one in world.missed_paths(laptop) if not any(touches(one, it) for it in own)}
    newer = versions_in(world.trees[world.site.other_node(laptop.node)])
    before, after = versions_in(disk), versions_in(laptop.tree())
    lost, returned = (before - after) & newer, (after - before) & (laptop.former - newer)
    # A rename on this node moves a version to another path, and is not a loss.
    lost = {one for one in lost if one[0] not in hashes_of(after)}
    if undone := {one for one in lost | returned if one[1] in missed}:
        detail = f"{laptop.name}: {world.model.contents.describe(undone)}"
        raise InvariantError("no loss", "a lagging node rolled back a laptop", detail)


def _hidden_by_denial(world: World, laptop: Laptop, created: set[Placed]) -> set[str]:
    """Return the contents that return because a client without records may not see their move."""
    if not (laptop.is_afresh and laptop.is_limited):
        return set()
    hidden = moved_into_denial(world, created)
    world.model.uploaded_again(laptop.syncable(hidden))
    return hashes_of(hidden)


def _require_no_return(world: World, laptop: Laptop, before: Seen, touched: set[str]) -> None:
    """Require that a sync has created no file on the server that the owner has not touched."""
    created = versions_in(world.trees[laptop.node]) - versions_in(before)
    if returned := {
        (content, path)
        for content, path in created
        if content not in touched and path not in before.tree and laptop.is_meant_to_sync(path)
    }:
        detail = f"{laptop.name}: {world.model.contents.describe(returned)}"
        raise InvariantError("truth", "a sync brought back what others deleted", detail)


def _expect_modes(world: World, laptop: Laptop, disk: Seen) -> None:
    """Expect each chmod everywhere, and ``chmod 600`` also on the edits that it has crossed.

    The model does not know the result of two chmods, or the identity of a file that has moved.
    """
    model, server = world.model, world.trees[laptop.node]
    others = [path for change in laptop.pending for path in change if path]
    others += [path for _, path in laptop.unsent]
    for path in {*model.modes, *laptop.chmods}:
        is_alone = not any(touches(path, one) for one in others)
        if path in laptop.chmods or not is_alone:
            model.modes.pop(path, None)
        if path not in laptop.chmods:
            continue
        is_current = model.is_unchanged_since(path, laptop.synced_at)
        is_applied = is_current or _restricts_edit(world, laptop, disk, path)
        is_certain = is_alone and laptop.confirms and not world.site.is_cut
        if is_applied and is_certain and path not in server.copies:
            content = (disk if is_current else server).tree[path].content
            model.modes[path] = content, laptop.chmods[path]
            world.history.add(("modes", path))
            world.cover(laptop.route, [path])
        model.changed_at[path] = world.step_number
    laptop.chmods.clear()


def _restricts_edit(world: World, laptop: Laptop, disk: Seen, path: str) -> bool:
    """Whether ``chmod 600`` meets a server's edit of the same file, which has the usual mode."""
    ours, theirs = disk.tree.get(path), world.trees[laptop.node].tree.get(path)
    if laptop.chmods[path] != "600" or not ours or not theirs or ours.content == theirs.content:
        return False
    is_edit = world.model.is_edit_of((theirs.content, path), ours.content)
    return is_edit and world.site.mode_of(laptop.node, path) == "644"


def _apply_to_links(world: World, laptop: Laptop, disk: Seen, partly: set[str] | None) -> None:
    """Let the model's links follow the renames and deletions that a sync has uploaded.

    If the sync has left out some changes, ``partly`` has the paths that it changed on the server.
    """
    pending = [
        change
        for change in laptop.pending
        if partly is None or any(touches(change[0], one) for one in partly)
    ]
    omitted = [path for path in world.trees[laptop.node].tree if not laptop.can_hold(path)]
    created = {path for _, path in laptop.unsent} - {path for _, path in laptop.removed}
    for link in world.model.links:
        is_current = not world.site.is_cut and all(
            world.model.is_unchanged_since(path, laptop.synced_at) for path in link.paths
        )
        for source, target in pending:
            hides = laptop.is_limited and is_within(DENIED, source)
            hides |= any(is_within(one, source) for one in omitted)
            is_certain = is_current and not hides and partly is None
            is_certain &= target is None or not _has_side_left(world, laptop, source)
            if target is not None:
                link.renamed(source, target, is_certain=is_certain)
            else:
                link.deleted(source, laptop.name, is_certain=is_certain)
        for _, path in laptop.unsent:
            if kind_at(disk, path) == "file":
                link.saved(path, laptop.name)
        # Another file with the same name is in conflict with the linked one, and may win.
        link.must_work &= link.is_directory or is_current or link.paths.isdisjoint(created)
        for base, path in _replaced_by_edits(laptop):
            free_paths = world.model.later_paths(path) - world.trees[laptop.node].tree.keys()
            link.outlasted(free_paths, base)
    if partly is None:
        laptop.pending.clear()


def _has_side_left(world: World, laptop: Laptop, path: str) -> bool:
    """Whether a sync has moved only one side of a conflict. The file stays with the others."""
    before, after = world.trees[laptop.node], world.site.tree(laptop.node)
    return path in before.copies and bool(versions_in(before, path) & versions_in(after, path))


def _replaced_by_edits(laptop: Laptop) -> set[Placed]:
    """Return the versions that the owner has saved over, without moving or deleting the file."""
    edited = {path for _, path in laptop.unsent}
    return {
        (content, path)
        for content, path in laptop.removed
        if path in edited and not any(is_within(path, source) for source, _ in laptop.pending)
    }


def _sync_and_release(
    world: World, laptop: Laptop, *, is_confirmed: bool = False
) -> subprocess.CompletedProcess:
    """Sync once. Release the deletions that are held behind a refused file, as the advice says."""
    done = laptop.sync_once(is_confirmed=is_confirmed)
    if done.returncode != HELD:
        return done
    status = laptop.status()
    if status["held"] or not any(_BEHIND_UPLOAD in one["message"] for one in status["problems"]):
        return done
    world.log_command(done)
    world.questions[HOLD] += 1
    laptop.account.require(*laptop.release_command(), "--delete-remote")
    return laptop.sync_once(is_confirmed=is_confirmed)


def _run_once(world: World, laptop: Laptop, *, is_repeated: bool = False) -> SyncOutcome:
    done = _sync_and_release(world, laptop)
    if done.returncode == HELD:
        message = world.log_command(done)
        guard.record_hold(world, laptop)
        disk, server = laptop.tree(), world.site.tree(laptop.node)
        guard.require_kept(message, {HERE: (disk, server), THERE: (server, disk)})
        if not laptop.confirms:
            return SyncOutcome.HELD
        if "--held remote" in message and laptop.is_afresh:  # no limit confirms these
            laptop.release_all()
        done = _sync_and_release(world, laptop, is_confirmed=True)
        if done.returncode in IN_SYNC:
            after = laptop.tree(), world.site.tree(laptop.node)
            guard.require_kept(message, {HERE: (disk, after[0]), THERE: (server, after[1])})
    output = world.log_command(done)
    if done.returncode not in {*IN_SYNC, PROBLEMS}:
        if not (world.site.is_placed and world.site.is_cut):
            raise InvariantError("convergence", "a sync stopped", output)
        return SyncOutcome.INCOMPLETE
    problems = [] if done.returncode in IN_SYNC else laptop.status()["problems"]
    paths = [problem["path"].strip("/") for problem in problems]
    differences = world.differences(laptop)
    # A watching client that holds a file's deletion withdraws its version from a new conflict.
    watching = [one for one in world.laptops.values() if one.watcher and not one.is_asleep]
    if not is_repeated and any(differences.keys() & one.held for one in watching):
        for one in watching:
            _await_watcher(world, one)
        return _run_once(world, laptop, is_repeated=True)
    # A rename that waits for an open file or a decision is reported once, with both of its paths.
    for problem in problems:
        paths += re.findall("^it was moved to (.+) on the server, and will be", problem["message"])
        paths += re.findall(
            f"^it was moved to {TOP}/(.+) on the server, (?:where|and is not synced while)",
            problem["message"],
        )
    # A problem with a conflict copy is reported under the name of the copy.
    return _require_equal(laptop, differences, [*paths, *map(original_of, paths)])


def _await_watcher(world: World, laptop: Laptop) -> SyncOutcome:
    began = calm_since = time.monotonic()
    is_released = False
    while (now := time.monotonic()) - began < _WATCH_TIMEOUT_S and laptop.watcher.poll() is None:
        state, problems = laptop.peek_state() if laptop.has_applied_settings() else ("new", ())
        is_held = "held" in problems
        may_poll = now - began < _CONFIRMATION_TIMEOUT_S and not is_released
        if is_held and may_poll and guard.is_confirmed_elsewhere(world, laptop):
            time.sleep(0.5)  # the hold began before another watching client confirmed it
            continue
        if is_held:
            guard.record_hold(world, laptop, is_released=is_released)
        if is_held and laptop.confirms:
            laptop.release_all()
            is_released = True
        if state != "problems" or (is_held and laptop.confirms):
            calm_since = now
        if not world.differences(laptop) and state in {"in-sync", "conflicts", "problems"}:
            return SyncOutcome.IN_SYNC
        if now - calm_since > _PROBLEMS_LAST_S:
            world.log.append(f"  {laptop.name} reports {laptop.status()['problems']}")
            return SyncOutcome.HELD if is_held else SyncOutcome.INCOMPLETE
        if (
            world.site.is_placed
            and world.site.is_cut
            and now - began > _PROBLEMS_LAST_S
            and state not in {"new", "paused"}
        ):
            return (
                SyncOutcome.INCOMPLETE
            )  # it waits for content whose only copy is on the other node
        time.sleep(min(0.05 + (now - began) / 4, 1))
    status = laptop.status()
    if status["state"] in {"in-sync", "conflicts"}:
        _require_equal(laptop, world.differences(laptop))
    raise InvariantError("convergence", "a watching client never catches up", str(status))


def _require_equal(
    laptop: Laptop, differences: dict[str, str], problems: Collection[str] = ()
) -> SyncOutcome:
    """Require that there are no differences, except where the client reports problems."""
    unreported = [
        text
        for path, text in differences.items()
        if not any(
            touches(laptop.comparable_path(path), laptop.comparable_path(one)) for one in problems
        )
    ]
    if unreported:
        detail = f"{laptop.name}: {'; '.join(unreported)}"
        raise InvariantError("convergence", '"in sync", but different', detail)
    return SyncOutcome.INCOMPLETE if differences else SyncOutcome.IN_SYNC


STEPS: Final = {"sync": sync, "sync-in-use": sync_in_use, "hold": hold, "release": release}
