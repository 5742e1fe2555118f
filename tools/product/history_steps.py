"""Steps that restore or purge version history. Each step checks its reported result."""

import time
from collections.abc import Iterable
from typing import Final

from tests.support.nodes.processes import wait_until
from tools.folders.trees import look
from tools.product.checks import attempt, moved_into_denial, require_versions, visible_to
from tools.product.laptop import PROBLEMS
from tools.product.model import (
    InvariantError,
    Placed,
    hashes_of,
    kind_at,
    versions_in,
)
from tools.product.routes import Route
from tools.product.scripts import TOP, VAULT, is_within
from tools.product.site import PASSPHRASE
from tools.product.world import RestorePoint, World


def mark(world: World) -> None:
    """Record a restore point and wait for the next second, since commands take whole seconds."""
    if not world.site.is_cut:
        second = int(time.time())
        tree = world.trees[world.site.nodes[0]]
        world.marks.append(RestorePoint(second * 1000 + 999, tree, dict(world.diary or {})))
        time.sleep(second + 1.01 - time.time())


def restore(world: World, route: Route, path: str, age: str = "0") -> None:
    """Restore a directory, or everything for ``.``, to the last mark, or ``age`` marks earlier."""
    path = path.strip(".")
    if len(world.marks) <= int(age) or world.site.is_cut:
        return
    moment, before = world.marks[-1 - int(age)], world.trees[route.node]
    at_ms, then = moment.at_ms, moment.tree
    if path and kind_at(then, path) != "folder":
        return
    reported: list[str] = []
    is_done, after = attempt(
        world,
        route,
        [path],
        lambda: reported.extend(route.restore(f"{TOP}/{path}".rstrip("/"), at_ms)),
    )
    if not is_done:
        return
    world.log.append(f"  reported as not restored: {reported}")
    world.cover(route.name, (), "restore")
    left_out = [one.removeprefix(f"{TOP}/") for one in reported]
    old, new, due = (visible_to(route, versions_in(seen, path)) for seen in (before, after, then))
    hidden = moved_into_denial(world, due - new) if route.is_limited else set()
    require_versions(
        world,
        "a restored directory is not as it was",
        recoverable(world, new, left_out),
        recoverable(world, due - hidden, left_out),
    )
    record_restore(world, path, old, new)


def recoverable(world: World, versions: set[Placed], left_out: Iterable[str] = ()) -> set[Placed]:
    """Exclude paths that were reported as not restored or whose history was purged."""
    paths = [*left_out, *(one for feature, one in world.history if feature == "purge")]
    return {one for one in versions if not any(is_within(one[1], path) for path in paths)}


def record_restore(world: World, path: str, old: set[Placed], new: set[Placed]) -> None:
    world.history.add(("restore", path))
    world.model.replace(old, new)
    world.model.confirmed = (world.model.confirmed | old) - new
    world.model.modes.clear()
    for link in world.model.links:
        link.restored(path)


def purge(world: World, route: Route, path: str, what: str = "all") -> None:
    """Purge a file; with ``old-versions``, only its version history."""
    before, is_past_only = world.trees[route.node], what == "old-versions"
    if kind_at(before, path) != "file" or (world.site.is_cut and is_past_only):
        return
    reports: list[bool] = []
    is_done, after = attempt(
        world,
        route,
        [] if is_past_only else [path],
        lambda: reports.append(route.purge(f"{TOP}/{path}", is_past_only=is_past_only)),
    )
    if not is_done:
        return
    if any(reports) and world.site.is_cut:
        raise InvariantError("truth", "a purge reports success while a node is away", path)
    kept = versions_in(before, path) if is_past_only else set[Placed]()
    require_versions(world, "a purged file is still there", versions_in(after, path), kept)
    world.cover(route.name, (), "purge")
    if not is_past_only:
        _record_deletion(world, path, versions_in(before, path))
    _record_purge(world, path, kept, is_reported_done=any(reports))


def _record_deletion(world: World, path: str, versions: set[Placed]) -> None:
    world.model.replace(versions)
    for link in world.model.links:
        link.deleted(path, "purge", is_certain=not world.site.is_cut)
    if world.fork:
        world.fork.written -= {one for one in world.fork.written if is_within(one[1], path)}


def _record_purge(world: World, path: str, kept: set[Placed], *, is_reported_done: bool) -> None:
    """Record in the model that the versions of a path are gone from all nodes, except ``kept``."""
    model, site = world.model, world.site
    model.purged |= {one for one in model.acknowledged if is_within(one[1], path)} - kept
    world.history.add(("purge", path))

    def is_finished() -> bool:
        purges = site.observer(site.nodes[0]).get("/system/purges").json()["items"]
        return all(node["done"] for one in purges for node in one["nodes"])

    # The manual states that placed content goes after a few hours, and that copies stay.
    if ("backup", "") in world.history or site.is_cut or site.is_placed:
        return
    if not is_reported_done:
        wait_until(is_finished)
    for content in model.only_ever_within(path) - hashes_of(kept):
        holders = {
            laptop.name
            for laptop in world.laptops.values()
            if content in hashes_of(versions_in(laptop.tree()))
        }
        model.secrets[content] = "purged", holders


def convert(world: World) -> None:
    """Make a directory private. Its files must stay readable, and no plaintext may remain."""
    site, path = world.site, f"{TOP}/{VAULT}"
    before = world.trees[site.nodes[0]]
    if kind_at(before, VAULT) != "folder" or site.is_cut:
        return
    folder = site.root.home / VAULT
    done = site.root.run("private", "convert", folder, path, "-y", AEORSYNC_PASSPHRASE=PASSPHRASE)
    world.log_command(done)
    if done.returncode not in {0, PROBLEMS}:
        after = site.tree(site.nodes[0])
        require_versions(
            world, "a refused conversion changed files", *map(versions_in, (after, before))
        )
        return
    site.root.require("sync", folder, site.nodes[0].url + path)
    decrypted = {(content, f"{VAULT}/{name}") for content, name in versions_in(look(folder))}
    require_versions(world, "a converted folder differs", decrypted, versions_in(before, VAULT))
    world.cover("commands", [VAULT], "private")
    world.converted = decrypted
    _record_deletion(world, VAULT, decrypted)
    _record_purge(world, VAULT, set(), is_reported_done=done.returncode == 0)
    for laptop in world.laptops.values():
        laptop.private |= {VAULT, f"{VAULT}.private"}
        for content, one in laptop.unsent:
            if is_within(one, VAULT) and not world.model.paths_of[content]:
                world.model.secrets[content] = "private", {laptop.name}


def replace_nodes(world: World) -> None:
    """Replace all nodes with a new one, which ends the run. The old nodes leave and stop."""
    site = world.site
    for laptop in world.laptops.values():
        laptop.close()
    for old in site.add_node()[:-1]:
        done = site.root.run("cluster", "leave", "--remove", "--yes", "--url", old.url)
        output = world.log_command(done)
        if done.returncode:
            raise InvariantError("truth", "a node cannot leave", output)
        old.kill()
    world.cover("peer", (), "restore")


ROUTE_STEPS: Final = {"restore": restore, "purge": purge}
SITE_STEPS: Final = {"mark": mark, "convert": convert}
