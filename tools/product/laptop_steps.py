"""Steps that the owner of a laptop performs on its disk."""

import re
import shlex
import shutil
from typing import Final

from tests.support.restricted.systems import Capability
from tools.folders.trees import digest, original_of, walk
from tools.product.frozen import changing_disk
from tools.product.laptop import IN_SYNC, PRIVATE_NAME, Laptop
from tools.product.model import InvariantError, can_create, hashes_of, kind_at, versions_in
from tools.product.scripts import IGNORE_FILE, SECRET_NAME, VAULT, is_denied, is_within
from tools.product.site import PASSPHRASE
from tools.product.world import WITHHELD, World

OWN_FILE: Final = "own.txt"
DIARY_COPY: Final = "diary-copy"


def _may_use(laptop: Laptop, path: str) -> bool:
    if not laptop.can_hold(path) or laptop.has_twin_of(path):
        return False
    return not (laptop.is_limited and is_denied(path)) and not laptop.is_private(path)


def save(
    world: World, laptop: Laptop, path: str, style: str = "in-place", body: bytes = b""
) -> None:
    disk = laptop.tree()
    if _may_use(laptop, path) and (kind_at(disk, path) == "file" or can_create(disk, path)):
        laptop.write(path, body or world.model.contents.new(), is_renamed=style != "in-place")


def save_huge(world: World, laptop: Laptop, path: str) -> None:
    save(world, laptop, path, body=world.model.contents.new_huge())


def take_own_file(_: World, laptop: Laptop, path: str) -> None:
    """Move `OWN_FILE` from the top of a home into the share."""
    if _may_use(laptop, path) and can_create(laptop.tree(), path):
        (laptop.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (laptop.root / OWN_FILE).rename(laptop.folder / path)


def append(world: World, laptop: Laptop, path: str) -> None:
    leaf = laptop.tree().tree.get(path)
    if leaf and _may_use(laptop, path) and (found := world.model.contents.extend(leaf.content)):
        content, tail = found
        laptop.append(path, tail)
        if laptop.tree().tree[path].content != content:
            raise InvariantError("truth", "an append has a wrong result", path)


def edit_line(world: World, laptop: Laptop, path: str, line: str, style: str = "in-place") -> None:
    """Change one line of a draft, unless the edit would have to wait for a new grant."""
    leaf = laptop.tree().tree.get(path)
    if leaf is None or laptop.is_locked_out:
        return
    if body := world.model.contents.edit_line((leaf.content, path), int(line)):
        laptop.write(path, body, is_renamed=style != "in-place")
        world.cover(laptop.route, (), "merging")


def delete(_: World, laptop: Laptop, path: str) -> None:
    if path in laptop.tree().tree:
        laptop.delete(path)


def rename(world: World, laptop: Laptop, source: str, target: str) -> None:
    disk = laptop.tree()
    is_possible = source in disk.tree and can_create(disk, target) and _may_use(laptop, target)
    if is_possible and not is_within(target, source):
        laptop.rename(source, target)
        world.history |= {("renames", source), ("renames", target)}


def symlink(_: World, laptop: Laptop, path: str, target: str) -> None:
    if can_create(laptop.tree(), path) and _may_use(laptop, path):
        (laptop.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (laptop.folder / path).symlink_to(target)


def chmod(_: World, laptop: Laptop, path: str, mode: str) -> None:
    """Change a file's mode, at most once between two syncs."""
    is_possible = kind_at(laptop.tree(), path) == "file" and path not in laptop.chmods
    if is_possible and laptop.has(Capability.MODES) and laptop.mode_of(path) != mode:
        (laptop.folder / path).chmod(int(mode, 8))
        laptop.chmods[path] = mode


def resolve(_: World, laptop: Laptop, path: str, keep: str = "file") -> None:
    """Delete a conflict copy, or rename it over its file."""
    for copy in sorted(one for one in laptop.entries() if one != path == original_of(one))[:1]:
        if keep == "file":
            (laptop.folder / copy).unlink()
        else:
            laptop.chosen.add(laptop.entries()[copy].content)
            (laptop.folder / copy).replace(laptop.folder / path)


def project(world: World, laptop: Laptop, directory: str) -> None:
    """Give a directory an ignore file for secrets."""
    path = f"{directory}/{IGNORE_FILE}"
    if can_create(laptop.tree(), path) and _may_use(laptop, path):
        laptop.write(path, world.model.contents.new(f"{SECRET_NAME}\n".encode()))


def secret(world: World, laptop: Laptop, directory: str) -> None:
    """Write a file that the ignore file beside it covers."""
    if (laptop.folder / directory / IGNORE_FILE).is_file() and directory in laptop.tree().tree:
        body = world.model.contents.new()
        world.model.secrets[digest(body)] = "ignored", {laptop.name}
        laptop.write(f"{directory}/{SECRET_NAME}", body)


def release_withheld(world: World, laptop: Laptop) -> None:
    """Allow the upload of one withheld file, with the command that its problem advises."""
    disk = laptop.tree()
    for problem in laptop.status()["problems"]:
        path = problem["path"].strip("/")
        if "To upload it: " in problem["message"] and kind_at(disk, path) == "file":
            content = disk.tree[path].content
            del world.model.secrets[content]
            _, *words = shlex.split(problem["message"].partition("To upload it: ")[2])
            laptop.account.require(*words)
            world.questions[WITHHELD] += 1
            laptop.released = content, path
            world.cover(laptop.route, (), "ignore-rules")
            return


def release_left_behind(world: World, laptop: Laptop) -> None:
    """Follow the advice for work that a rename would show to more people."""
    for problem in laptop.status()["problems"] if laptop.unsent else ():
        for advice in re.findall("To (?:upload it here|send them): (.+)", problem["message"]):
            laptop.account.require(*shlex.split(advice)[1:])
            world.questions[WITHHELD] += 1
            laptop.chosen |= hashes_of(versions_in(laptop.tree(), problem["path"]))


def sleep(_: World, laptop: Laptop) -> None:
    laptop.set_asleep(is_asleep=True)


def diary(world: World, laptop: Laptop, name: str) -> None:
    """Write a page in the private folder inside the synced folder, and sync the page."""
    if "private" not in world.features or laptop is not diary_laptop(world) or laptop.is_paused:
        return
    folder, url = laptop.folder / PRIVATE_NAME, f"{laptop.account.url}/{PRIVATE_NAME}"
    key = laptop.ordinary_key
    if world.diary is None:
        folder.mkdir()
        words = "sync", folder, url, "--private"
        laptop.account.require(*words, AEORSYNC_PASSPHRASE=PASSPHRASE, **key)
        world.diary = {}
    body = world.diary[name] = world.model.contents.new()
    world.model.secrets[digest(body)] = "private", {laptop.name}
    (folder / name).write_bytes(body)
    done = laptop.account.run("sync", folder, url, **key)
    world.cover(laptop.route, (), "private")
    if done.returncode in IN_SYNC:
        shown = laptop.account.run("cat", f"/{PRIVATE_NAME}/{name}", **key)
        if shown.stdout != body:
            raise InvariantError("convergence", "a private folder differs", f"{name}: {shown}")


def diary_laptop(world: World) -> Laptop:
    """Return the laptop with the private folder, which depends on the run's features."""
    return world.laptops["cy" if "cy" in world.laptops and len(world.features) % 2 else "ada"]


def copy_diary(world: World, laptop: Laptop) -> None:
    """Copy the private folder within the synced one. The copy is private too."""
    if world.diary and laptop is diary_laptop(world) and can_create(laptop.tree(), DIARY_COPY):
        shutil.copytree(laptop.folder / PRIVATE_NAME, laptop.account.home / DIARY_COPY)
        (laptop.account.home / DIARY_COPY).rename(laptop.folder / DIARY_COPY)
        laptop.private.add(DIARY_COPY)


def unmark(world: World, laptop: Laptop) -> None:
    """Make the copy of the private folder an ordinary directory, which must then be uploaded."""
    if DIARY_COPY in laptop.private:
        laptop.account.require("private", "unmark", laptop.folder / DIARY_COPY, "--yes")
        laptop.private.remove(DIARY_COPY)
        for content in hashes_of(versions_in(laptop.tree(), DIARY_COPY)):
            world.model.secrets.pop(content, None)


def backup(world: World, laptop: Laptop) -> None:
    """Upload the directory around the private folder with ``put``."""
    # `put` reads no ignore files, so running it would be a decision to upload ignored files.
    has_secret = any(path.endswith(SECRET_NAME) for path in walk(laptop.folder))
    if world.diary and laptop is diary_laptop(world) and not has_secret:
        versions = versions_in(laptop.tree())
        world.model.uploaded_again(versions)
        # Only the server's folder was converted. On this disk, it is still an ordinary directory.
        for content, path in versions:
            if is_within(path, VAULT):
                world.model.secrets.pop(content, None)
        laptop.account.run("put", laptop.folder, "/backup", **laptop.ordinary_key)
        world.history.add(("backup", ""))
        world.cover("commands", (), "private")


STEPS: Final = {
    step.__name__.replace("_", "-"): step
    for step in (
        *(save, append, edit_line, delete, rename, symlink, chmod, resolve, sleep, take_own_file),
        *(project, secret, release_withheld, diary, copy_diary, unmark, backup, save_huge),
    )
}


def perform(world: World, laptop: Laptop, verb: str, *arguments: str) -> None:
    """Perform a step, and record which versions the laptop's owner has added and removed."""
    # A watching client must not change the disk between the two listings.
    laptop.released = None  # the step may move it
    with laptop.suspended():
        before = versions_in(laptop.tree())
        with changing_disk(world, laptop):
            STEPS[verb](world, laptop, *arguments)
        after = versions_in(laptop.tree())
    laptop.is_report_outdated = True
    if laptop.device:
        laptop.device.kept = laptop.device.kept - (before - after) | (after - before)
    added, removed = after - before, before - after
    restored = added & laptop.removed  # renamed, and renamed back
    laptop.removed = laptop.removed - restored | removed - laptop.unsent
    laptop.unsent = laptop.unsent - removed | added - restored
