"""Steps that return to the past or remove it, each with the check of its reported result."""

import time
from typing import Final

from tests.support.nodes import wait_until
from tests.tools.folders.trees import Seen, look
from tests.tools.product.checks import attempt, require_versions, visible_to
from tests.tools.product.model import (
    Placed,
    hashes_of,
    kind_at,
    versions_in,
)
from tests.tools.product.routes import Route
from tests.tools.product.scripts import TOP, VAULT, is_within
from tests.tools.product.site import PASSPHRASE
from tests.tools.product.world import World


def mark(world: World) -> None:
    """Record the tree, and let the current second end: commands take times in whole seconds."""
    if not world.site.is_cut:
        second = int(time.time())
        world.mark = second * 1000 + 999, world.trees[world.site.nodes[0]]
        time.sleep(second + 1.01 - time.time())


def restore(world: World, route: Route, path: str) -> None:
    """Restore a directory, or everything for ``.``, to the recorded time."""
    path = path.strip(".")
    if world.mark is None or world.site.is_cut:
        return
    (at_ms, then), before = world.mark, world.trees[route.node]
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
    world.history.add(("restore", path))
    world.cover(route.name, (), "restore")
    # A purge has removed its path from the past, and the report names what is not restored.
    left_out = [one.removeprefix(f"{TOP}/") for one in reported]
    left_out += [one for feature, one in world.history if feature == "purge"]

    def restored(seen: Seen) -> set[Placed]:
        current = visible_to(route, versions_in(Seen(seen.tree, {}, []), path))
        return {one for one in current if not any(is_within(one[1], out) for out in left_out)}

    require_versions(
        world, "a restored directory is not as it was", restored(after), restored(then)
    )
    old, new = (visible_to(route, versions_in(seen, path)) for seen in (before, after))
    world.model.replace(old, new)
    world.model.modes.clear()
    for link in world.model.links:
        link.restored(path)


def purge(world: World, route: Route, path: str) -> None:
    if kind_at(world.trees[route.node], path) != "file" or world.site.is_cut:
        return
    is_done, after = attempt(world, route, [path], lambda: route.purge(f"{TOP}/{path}"))
    if not is_done:
        return
    require_versions(world, "a purged file is still there", versions_in(after, path), set())
    world.cover(route.name, (), "purge")
    _record_purge(world, path)


def _record_purge(world: World, path: str) -> None:
    """Tell the model that a path and its history are gone from all nodes."""
    model = world.model
    model.replace({one for one in model.required if is_within(one[1], path)})
    world.history.add(("purge", path))
    for link in model.links:
        link.deleted(path, "purge", is_certain=True)
    if world.fork:
        world.fork.written -= {one for one in world.fork.written if is_within(one[1], path)}

    def is_finished() -> bool:
        purges = world.site.observer(world.site.nodes[0]).get("/system/purges").json()["items"]
        return all(node["done"] for one in purges for node in one["nodes"])

    # The manual states that placed content goes after 36 hours, and that copies stay.
    if not world.site.is_placed and ("backup", "") not in world.history:
        wait_until(is_finished)
        for content in model.only_ever_within(path):
            holders = {
                laptop.name
                for laptop in world.laptops.values()
                if content in hashes_of(versions_in(laptop.tree()))
            }
            model.secrets[content] = "purged", holders


def convert(world: World) -> None:
    """Make a directory private. Its files must be readable there, and plaintext nowhere."""
    site, path = world.site, f"{TOP}/{VAULT}"
    before = world.trees[site.nodes[0]]
    if kind_at(before, VAULT) != "folder" or site.is_cut:
        return
    folder = site.root.home / VAULT
    done = site.root.run("private", "convert", folder, path, "-y", AEORSYNC_PASSPHRASE=PASSPHRASE)
    world.log.append(f"  exit code {done.returncode}: {done.stdout + done.stderr!r}")
    if done.returncode not in {0, 31}:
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
    _record_purge(world, VAULT)
    for laptop in world.laptops.values():
        laptop.private |= {VAULT, f"{VAULT}.private"}
        for content, one in laptop.unsent:
            if is_within(one, VAULT) and not world.model.paths_of[content]:
                world.model.secrets[content] = "private", {laptop.name}


ROUTE_STEPS: Final = {"restore": restore, "purge": purge}
SITE_STEPS: Final = {"mark": mark, "convert": convert}
