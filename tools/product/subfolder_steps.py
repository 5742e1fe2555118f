"""Steps that choose subfolders and free their space, with the requests of the desktop page.

`frozen` and `syncing` check that a deselected subfolder stays as it is on both sides.
"""

import copy
import json
import sys
import time
from typing import Any, Final

from aeorsync.device.folder.model.local import TIMESTAMP_RESOLUTION_NS
from tools.folders.trees import Seen, without_times
from tools.product import syncing
from tools.product.checks import require_versions
from tools.product.frozen import changing_disk
from tools.product.laptop import Laptop
from tools.product.model import InvariantError, kind_at, versions_in
from tools.product.routes import RefusedError
from tools.product.scripts import IGNORE_FILE, is_denied, touches
from tools.product.world import World, changed_paths


def _request(world: World, laptop: Laptop, method: str, name: str, **body: object) -> Any:
    page = copy.copy(laptop.account)
    page.program = [sys.executable, "-m", "tests.support.desktop.page_request"]
    words = laptop.root, method, f"/desktop/{name}", json.dumps(body) if body else ""
    done = page.run(*words, AEORSYNC_CONFIG=str(laptop.settings))
    output = world.log_command(done)
    if done.returncode == 0:
        return json.loads(done.stdout.strip() or "null")
    if world.site.is_placed and world.site.is_cut and name == "free-space":
        raise RefusedError(output)
    raise InvariantError("truth", "the desktop page refused a request", output)


def deselect(world: World, laptop: Laptop, path: str) -> None:
    """Clear the checkbox of a subfolder, on a laptop that has no changes to upload."""
    if laptop.is_asleep:
        syncing.catch_up(world, laptop)
    is_usable = laptop.has_settings and not (laptop.is_locked_out or laptop.is_ahead)
    is_settled = not (laptop.pending or laptop.chmods or laptop.is_afresh or laptop.held)
    is_new = not any(touches(path, one) for one in laptop.deselected)
    if is_usable and is_settled and is_new and kind_at(laptop.tree(), path) == "folder":
        before = laptop.tree()
        with changing_disk(world, laptop):
            _request(
                world, laptop, "PUT", "subfolders", path=laptop.prefix + path, is_synced=False
            )
            laptop.deselected.add(path)
        rule = "deselecting a subfolder changed the disk"
        require_versions(world, rule, versions_in(laptop.tree()), versions_in(before))
        world.cover(laptop.route, [path], "subfolders")


def select(world: World, laptop: Laptop, path: str) -> None:
    """Set the checkbox again. The client has no records of the subfolder then."""
    if path in laptop.deselected:
        with changing_disk(world, laptop):
            _request(world, laptop, "PUT", "subfolders", path=laptop.prefix + path, is_synced=True)
            laptop.deselected.remove(path)
        laptop.is_afresh, laptop.synced_at = True, -1
        laptop.unrecorded |= versions_in(laptop.tree(), path)
        world.model.modes.clear()


def free_space(world: World, laptop: Laptop) -> None:
    """Preview "Free space", and then confirm it."""
    if not laptop.deselected or laptop.is_locked_out or laptop.is_asleep:
        return
    # A file that was just written is kept, and each merge dates its file one second later.
    newest = max((path.lstat().st_mtime for path in laptop.folder.rglob("*.txt")), default=0)
    time.sleep(max(0, newest - time.time()) + 2 * TIMESTAMP_RESOLUTION_NS / 1e9)
    server = world.trees[laptop.node]
    disk = laptop.tree(server)
    try:
        preview = _request(world, laptop, "GET", "free-space")
        if changed := changed_paths(disk, laptop.tree(server)):
            raise InvariantError("truth", "a preview changed files", str(sorted(changed)))
        with changing_disk(world, laptop):
            result = _request(world, laptop, "POST", "free-space")
    except RefusedError:
        return  # the only copy of a file is on the other node
    if changed := changed_paths(server, world.site.tree(laptop.node)):
        raise InvariantError("no loss", "freeing space changed the server", str(sorted(changed)))
    after = laptop.tree(server)
    removed = {one for one in changed_paths(disk, after) if kind_at(disk, one) != "folder"}
    removable = _removable(laptop, disk, server)
    if lost := removed - removable:
        raise InvariantError("no loss", "freeing space removed other files", str(sorted(lost)))
    # An ignore file stays as long as a file that it might cover.
    left = {one for one in removable - removed if not one.endswith(IGNORE_FILE)}
    if left and not (world.site.is_placed and world.site.is_cut):
        raise InvariantError("truth", "freeing space left unchanged files", str(sorted(left)))
    if not preview["files"] == result["files"] == len(removed):
        detail = f"{preview}, then {result}, for {sorted(removed)}"
        raise InvariantError("truth", "freeing space has wrong counts", detail)
    laptop.unsent &= versions_in(laptop.tree())


def _removable(laptop: Laptop, disk: Seen, server: Seen) -> set[str]:
    """Return the deselected files and symlinks that the server has unchanged."""
    return {
        path
        for path, leaf in without_times(disk.tree).items()
        if laptop.is_deselected(path)
        and leaf.kind != "folder"
        and leaf == server.tree.get(path)
        and path not in server.copies
        and not (laptop.is_limited and is_denied(path))
    }


STEPS: Final = {"deselect": deselect, "select": select, "free-space": free_space}
