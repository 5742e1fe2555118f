"""Steps that list or restore earlier versions from inside a laptop's synced folder."""

import itertools
import json
import os
from collections import Counter
from collections.abc import Iterable
from typing import Any, Final

from aeorsync.config.settings import Exit
from aeorsync.core.versions import Kind
from tools.folders.trees import Seen, digest, look, original_of
from tools.product import syncing
from tools.product.checks import require_versions
from tools.product.history_steps import record_restore, recoverable
from tools.product.laptop import PRIVATE_NAME, Laptop
from tools.product.laptop_steps import diary_laptop
from tools.product.model import InvariantError, Placed, hashes_of, kind_at, versions_in
from tools.product.scripts import TOP, is_within, touches
from tools.product.world import RestorePoint, World, changed_paths

_CHANGES: Final = ("added", "changed", "renamed", "deleted", "restored")


def _can_use_history(world: World, laptop: Laptop) -> bool:
    return not (world.site.is_cut or laptop.record() is None or laptop.is_locked_out)


def _mark_for(world: World, laptop: Laptop, path: str, age: str) -> RestorePoint | None:
    """Return the chosen mark, if the directory existed then and can be entered now."""
    if len(world.marks) <= int(age) or not _can_use_history(world, laptop):
        return None
    mark = world.marks[-1 - int(age)]
    is_directory = not path or kind_at(mark.tree, path) == "folder" == kind_at(laptop.tree(), path)
    return mark if is_directory and laptop.is_meant_to_sync(path) else None


def _precedes_invitation(mark: RestorePoint, laptop: Laptop) -> bool:
    return laptop.device is not None and mark.at_ms < laptop.device.regained_ms


def roll_back(world: World, laptop: Laptop, path: str, age: str = "0") -> None:
    """Run ``restore . --at`` in a directory, first as a preview."""
    path = path.strip(".")
    if laptop.is_asleep:
        syncing.hold(world, laptop)
    if (mark := _mark_for(world, laptop, path, age)) is None or laptop.frozen_paths:
        return
    disk, server = laptop.tree(), world.trees[laptop.node]
    old_modes = _file_modes(laptop)
    words = "restore", ".", "--at", mark.text, "--json"
    preview = laptop.account.run(*words, "--dry-run", cwd=laptop.folder / path)
    world.log_command(preview)
    if changed := _changed(world, laptop, disk, server):
        raise InvariantError("truth", "a preview changed files", str(sorted(changed)))
    done = laptop.account.run(*words, "--yes", cwd=laptop.folder / path)
    world.log_command(done)
    reply = json.loads(done.stdout)
    if _precedes_invitation(mark, laptop):
        if "error" not in reply or _changed(world, laptop, disk, server):
            raise InvariantError("secrecy", "a guest restores a time before its invitation", path)
        return
    if "error" in reply:
        raise InvariantError("truth", "a restore is refused", str(reply))
    left_out = _paths(laptop, reply["not_restored"])
    changed = _changed(world, laptop, disk, server)
    changed |= {file for file, _ in old_modes.items() ^ _file_modes(laptop).items()}
    protected = {one for content, one in versions_in(disk) if _is_protected(world, content)}
    others = changed_paths(disk, laptop.tree()) & protected
    if others := others | {one for one in changed if not touches(one, path)}:
        raise InvariantError("truth", "an action changed other paths", str(sorted(others)))
    _require_exact(
        laptop, json.loads(preview.stdout), changed, left_out, (disk, server, mark.tree)
    )
    is_inconclusive = reply["not_compared"] and not (reply["changed"] or reply["changed_here"])
    if bool(done.returncode) != bool(left_out or reply["private"] or is_inconclusive):
        raise InvariantError("truth", "the exit code of a restore is wrong", str(reply))
    _require_as_it_was(world, laptop, path, mark, left_out)
    _record_roll_back(world, laptop, path, server)


def _is_protected(world: World, content: str) -> bool:
    return world.model.secrets.get(content, ("",))[0] in {"ignored", "private"}


def _require_exact(
    laptop: Laptop,
    plan: dict[str, Any],
    changed: set[str],
    left_out: set[str],
    trees: Iterable[Seen],
) -> None:
    """Require that a preview has listed exactly the files that then changed, or were left out."""
    announced = {one for one in _paths(laptop, plan["changes"]) if _is_file_in(one, *trees)}
    is_wrong = any(map(laptop.is_meant_to_sync, announced ^ set(map(original_of, changed))))
    if is_wrong or _paths(laptop, plan["not_restored"]) != left_out:
        detail = f"announced {sorted(announced)}, changed {sorted(changed)}"
        raise InvariantError("truth", "the preview of a restore is not exact", detail)
    for one in plan["changes"]:
        path = one["path"].removeprefix(f"{TOP}/")
        is_due = one["change"] != "gone" and laptop.is_meant_to_sync(path) and path not in left_out
        if is_due and not os.path.lexists(laptop.folder / path):
            raise InvariantError("truth", "a preview lists a file that does not return", path)


def _changed(world: World, laptop: Laptop, disk: Seen, server: Seen) -> set[str]:
    """Return the files and symlinks that have changed on either side."""
    pairs = (disk, laptop.tree()), (server, world.site.tree(laptop.node))
    return {
        path
        for before, after in pairs
        for path in changed_paths(before, after)
        if _is_file_in(path, before, after)
    }


def _file_modes(laptop: Laptop) -> dict[str, str | None]:
    """Return the permissions of the files on a laptop's disk."""
    files = (path for path, leaf in laptop.tree().tree.items() if leaf.kind == "file")
    return {path: laptop.mode_of(path) for path in files}


def _is_file_in(path: str, *trees: Seen) -> bool:
    return any(kind_at(one, path) in {"file", "link"} or path in one.copies for one in trees)


def _paths(laptop: Laptop, rows: list[dict[str, Any]]) -> set[str]:
    """Return the relative paths of rows. On the disk, only withheld work may stay unrestored."""
    paths = set()
    for row in rows:
        top = laptop.folder if "--withheld" in row.get("reason", "") else TOP
        paths.add(original_of(row["path"].removeprefix(f"{top}/")))
    return paths


def _require_as_it_was(
    world: World, laptop: Laptop, path: str, mark: RestorePoint, left_out: set[str]
) -> None:
    def versions(seen: Seen) -> set[Placed]:
        links = {
            (leaf.content, one)
            for one, leaf in seen.tree.items()
            if leaf.kind == "link" and is_within(one, path)
        }
        return laptop.syncable(recoverable(world, versions_in(seen, path) | links, left_out))

    server = world.site.tree(laptop.node)
    for side, seen in (("server", server), ("disk", laptop.tree(server))):
        rule = f"the {side} is not as it was after a restore"
        require_versions(world, rule, versions(seen), versions(mark.tree))


def _record_roll_back(world: World, laptop: Laptop, path: str, server_before: Seen) -> None:
    """Edits that had not been synced must be in the history; deletions are not pending anymore."""
    on_disk = versions_in(laptop.tree())
    replaced = laptop.unsent - on_disk
    world.check_history(laptop.node, replaced)
    world.model.uploaded_again(replaced)
    for content, one in replaced:
        world.model.paths_of[content].add(one)
    syncing.record_partial_sync(world, laptop, path)
    laptop.unsent -= replaced
    laptop.removed = {one for one in laptop.removed if not is_within(one[1], path)}
    sides = server_before, world.site.tree(laptop.node)
    record_restore(world, path, *(laptop.readable(versions_in(seen, path)) for seen in sides))
    world.cover(laptop.route, [path], "restore")


def roll_back_diary(world: World, laptop: Laptop, name: str, age: str = "0") -> None:
    """Overwrite a page of the private folder without syncing, and restore that folder."""
    mark = _mark_for(world, laptop, "", age)
    if mark is None or not mark.diary or laptop is not diary_laptop(world) or laptop.is_paused:
        return
    folder, body = laptop.folder / PRIVATE_NAME, world.model.contents.new()
    world.model.secrets[digest(body)] = "private", {laptop.name}
    (folder / name).write_bytes(body)
    key = laptop.ordinary_key
    done = laptop.account.run("restore", ".", "--at", mark.text, "--yes", cwd=folder, **key)
    output = world.log_command(done)
    if done.returncode:
        raise InvariantError("truth", "a private folder cannot be restored", output)
    then = {(digest(body), name) for name, body in mark.diary.items()}
    rule = "a private folder is not as it was after a restore"
    require_versions(world, rule, versions_in(look(folder)), then)
    copy = laptop.account.home / f"diary-{world.step_number}"
    laptop.account.require("get", f"/{PRIVATE_NAME}", "-o", copy, **key)
    require_versions(world, rule, versions_in(look(copy)), then)
    world.diary = dict(mark.diary)
    laptop.unsent &= versions_in(laptop.tree())
    world.cover(laptop.route, (), "private", "restore")


def list_past(world: World, laptop: Laptop, path: str, age: str = "0") -> None:
    """Run ``ls --at`` in a directory. It must list that time's files that the key can see."""
    path = path.strip(".")
    if (mark := _mark_for(world, laptop, path, age)) is None:
        return
    done = laptop.account.run(
        "ls", ".", "--recursive", "--at", mark.text, "--json", cwd=laptop.folder / path
    )
    output = world.log_command(done)
    if _precedes_invitation(mark, laptop):
        if "error" not in json.loads(done.stdout):
            raise InvariantError("secrecy", "a guest lists a time before its invitation", output)
        return
    omits_private = b"error: private folders that have changed" in done.stderr
    if done.returncode != (Exit.PROBLEMS if omits_private else Exit.OK):
        raise InvariantError("truth", "the exit code of a listing of the past is wrong", output)
    listed: set[Placed] = set()
    for item in json.loads(done.stdout)["items"]:
        if item["entry_type"] == Kind.FILE:
            one = item["path"].removeprefix(f"{TOP}/")
            # An old version is listed with its id instead of its hash.
            content = item["content_hash"] or world.site.hash_of(laptop.node, one, item["version"])
            listed.add((content, one))
    then = laptop.readable(versions_in(Seen(mark.tree.tree, {}, []), path))
    require_versions(
        world,
        "a listing of the past differs",
        recoverable(world, listed),
        recoverable(world, then),
    )
    world.cover("local", [path], "restore")


def timeline(world: World, laptop: Laptop, path: str) -> None:
    """Run ``history .`` in a directory in which each file was added and then changed once."""
    if kind_at(laptop.tree(), path) != "folder" or not _can_use_history(world, laptop):
        return
    expected = Counter[str]()
    for before, after in itertools.pairwise(world.past_trees):
        expected += _count_changes(versions_in(before, path), versions_in(after, path))
    if expected:
        output = laptop.account.require("history", ".", "--json", cwd=laptop.folder / path)
        world.log.append(f"  {output.decode()}")
        entries = json.loads(output)["timeline"]["entries"]
        reported = +Counter({kind: sum(one[kind] for one in entries) for kind in _CHANGES})
        if reported != expected:
            detail = f"{dict(reported)} instead of {dict(expected)}"
            raise InvariantError("truth", "a timeline has wrong counts", detail)


def _count_changes(before: set[Placed], after: set[Placed]) -> Counter[str]:
    gone, new = before - after, after - before
    changed = len({path for _, path in gone} & {path for _, path in new})
    renamed = len(hashes_of(gone) & hashes_of(new))
    paired = changed + renamed
    return Counter(
        added=len(new) - paired, changed=changed, renamed=renamed, deleted=len(gone) - paired
    )


STEPS: Final = {
    "timeline": timeline,
    "roll-back": roll_back,
    "roll-back-diary": roll_back_diary,
    "list-past": list_past,
}
