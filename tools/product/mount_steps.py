"""Steps in a mount: those of any laptop, and those that only a mount has.

A step may fail only if it needs content or a commit, and the server cannot be reached.
"""

import errno
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from tests.support.folders.mounted import MountProcess
from tests.support.nodes.processes import wait_until
from tools.folders.trees import Seen, digest, look
from tools.product import laptop_steps, syncing
from tools.product.checks import require_versions
from tools.product.history_steps import recoverable
from tools.product.laptop import PROBLEMS
from tools.product.model import InvariantError, Placed, kind_at, versions_in
from tools.product.mounted_laptop import CACHE_BYTES, MountedLaptop
from tools.product.private_mount import PrivateMount
from tools.product.scripts import TOP, VAULT, is_within, moved, touches
from tools.product.world import World

OFFLINE_ERRORS: Final = {errno.EIO, errno.EHOSTDOWN}
_EVICTION_WAIT_S: Final = 4
_SYNC_STEPS: Final = {"sync": syncing.sync, "hold": syncing.hold, "release": syncing.release}


def _may_lack_content(world: World, laptop: MountedLaptop) -> bool:
    return laptop.is_asleep or (world.site.is_placed and world.site.is_cut)


def _files(disk: Seen, below: str = "") -> set[Placed]:
    return versions_in(Seen(disk.tree, {}, []), below)


def read(world: World, laptop: MountedLaptop, path: str = ".") -> None:
    """Read the files at or below a path. Each must have the bytes of the version it lists."""
    for content, one in sorted(_files(laptop.tree(), path.strip("."))):
        try:
            body = (laptop.folder / one).read_bytes()
        except OSError as error:
            # While the guard holds a deletion, the mount lists files that may have been purged.
            is_purged = (content, one) in world.model.purged or laptop.is_private(one)
            is_excused = _may_lack_content(world, laptop) or is_purged
            is_promised = (content, one) in laptop.pinned | laptop.unsent
            if error.errno != errno.EIO or is_promised or not is_excused:
                detail = f"{one}: {error}: {laptop.output()[-1000:]}"
                raise InvariantError("no loss", "a mount cannot read a file", detail) from None
            world.log.append(f"  {error}")
            return  # each failure takes seconds
        if digest(body) != content:
            raise InvariantError("truth", "a mount returns wrong bytes", f"{one}: {body[:40]!r}")
        world.cover(laptop.route, [one])


def pin(world: World, laptop: MountedLaptop, path: str) -> None:
    if not _may_lack_content(world, laptop) and not laptop.held and path in laptop.tree().tree:
        done = laptop.account.run("mount", "pin", laptop.folder / path)
        output = world.log_command(done)
        files = _files(laptop.tree(), path)
        if done.returncode or not all(laptop.is_local(one) for _, one in files):
            raise InvariantError("truth", "a pin does not download its files", output)
        laptop.pinned |= files


def unpin(world: World, laptop: MountedLaptop) -> None:
    """Remove all pins."""
    if laptop.status()["pinned"]:
        laptop.account.require("mount", "unpin", laptop.folder)
        laptop.pinned.clear()
        world.cover(laptop.route, ())


def idle(_: World, laptop: MountedLaptop) -> None:
    """Leave time for eviction, which keeps some files, such as those in conflict."""
    with suppress(TimeoutError):
        wait_until(
            lambda: laptop.is_asleep or laptop.evictable_bytes() <= CACHE_BYTES, _EVICTION_WAIT_S
        )


def remount(world: World, laptop: MountedLaptop) -> None:
    if not laptop.is_asleep:  # offline, the last upload would be tried for ten seconds
        code = laptop.process.stop()
        if code not in {0, PROBLEMS} or (code == 0 and laptop.syncable(laptop.unsent)):
            raise InvariantError("truth", "the exit code of a mount is wrong", laptop.output())
        laptop.remount()
        world.cover(laptop.route, ())


def crash(world: World, laptop: MountedLaptop, *step: str) -> None:
    """Kill the mount right after a step, if one is given, and start it again."""
    if step:
        _change(world, laptop, *step)
    before = versions_in(laptop.tree())
    laptop.process.kill()
    laptop.remount()
    if laptop.is_asleep:
        require_versions(world, "a crash changed a mount", versions_in(laptop.tree()), before)


def list_past(world: World, laptop: MountedLaptop, path: str, age: str = "0") -> None:
    """Mount a directory with ``--at``. It must have that time's files that the key can see."""
    path = path.strip(".")
    if len(world.marks) <= int(age) or world.site.is_cut or laptop.is_asleep:
        return
    mark, account = world.marks[-1 - int(age)], laptop.account
    if path and (kind_at(mark.tree, path) != "folder" or not laptop.is_meant_to_sync(path)):
        return
    url = f"{account.url}{TOP}/{path}".rstrip("/")
    with MountProcess(
        account.home / "past", url, None, "--at", mark.text, **account.environment
    ) as past:
        found = {(one, f"{path}/{at}".lstrip("/")) for one, at in _files(look(past.path))}
    shown, then = (
        laptop.syncable(recoverable(world, one, [VAULT]))
        for one in (found, _files(mark.tree, path))
    )
    require_versions(world, "a mount of the past differs", shown, then)
    world.cover(laptop.route, [path], "restore")


def _change(world: World, laptop: MountedLaptop, verb: str, *arguments: str) -> None:
    """Perform a step of any laptop, and check its effect on the files that the mount shows."""
    before, path = laptop.tree(), arguments[0] if arguments else ""
    changes = len(laptop.pending)
    is_local = all(laptop.is_local(one) for _, one in _files(before, path))
    is_promised = _files(before, path) <= laptop.pinned | laptop.unsent
    if verb in {"save", "edit-line"} and (laptop.folder / path).is_file():
        # These steps replace what the owner has opened. The kernel may still list a moved file.
        with suppress(FileNotFoundError):
            (laptop.folder / path).open("rb").close()
    try:
        laptop_steps.perform(world, laptop, verb, *arguments)
    except OSError as error:
        needs_server = verb in {"append", "rename", "chmod"} and not (is_local or is_promised)
        if not (
            error.errno in OFFLINE_ERRORS and needs_server and _may_lack_content(world, laptop)
        ):
            detail = f"{error}: {laptop.output()[-1000:]}"
            raise InvariantError("truth", "a mount refuses a change", detail) from error
        world.log.append(f"  {error}")
        require_versions(
            world, "a refused change had effects", _files(laptop.tree()), _files(before)
        )
        return
    for source, target in laptop.pending[changes:]:
        expected = {
            (content, moved(one, source, target or ""))
            for content, one in _files(before)
            if target or not is_within(one, source)
        }
        # The other side of a conflict may become a file at any moment.
        sides = set().union(*world.trees[laptop.node].copies.values(), *before.copies.values())
        found = {one for one in _files(laptop.tree()) if one in expected or one[0] not in sides}
        require_versions(world, f"the result of {verb} in a mount is wrong", found, expected)
        laptop.pinned = {one for one in laptop.pinned if not touches(one[1], source)}


_STEPS: Final[dict[str, Callable[..., object]]] = _SYNC_STEPS | {
    step.__name__.replace("_", "-"): step
    for step in (read, pin, unpin, idle, remount, crash, list_past)
}


def perform(world: World, laptop: MountedLaptop, verb: str, *arguments: str) -> None:
    """Perform a step, unless it applies only to synced folders, such as ``pause``."""
    if verb in _STEPS:
        _STEPS[verb](world, laptop, *arguments)
    elif verb in laptop_steps.STEPS:
        _change(world, laptop, verb, *arguments)
    if not laptop.is_asleep:
        syncing.catch_up(world, laptop)  # before anything else observes its uploads
    laptop.pinned &= _files(laptop.tree())


def in_private_mount(world: World, *step: str) -> None:
    """Perform a step in the mount of a private folder, which the first such step creates."""
    if {"mount", "private"} <= world.features:
        world.private_mount = world.private_mount or PrivateMount(world.site, world.model)
        world.private_mount.perform(*step)
        world.cover("mount", (), "private")


SITE_STEPS: Final = {"private-mount": in_private_mount}
