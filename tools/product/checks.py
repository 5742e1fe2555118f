"""Checks of the *truth* invariant, shared by several kinds of steps."""

import subprocess
from collections.abc import Callable, Collection

from aeorsync.config.settings import Exit
from tools.folders.trees import Seen, original_of
from tools.product.apps import AppsRoute
from tools.product.model import (
    InvariantError,
    Placed,
)
from tools.product.routes import RefusedError, Route
from tools.product.scripts import DENIED, is_denied, is_within, moved
from tools.product.webdav import WebDavRoute
from tools.product.world import World, changed_paths


def visible_to(route: Route, versions: Collection[Placed]) -> set[Placed]:
    return {one for one in versions if not (route.is_limited and is_denied(one[1]))}


def moved_into_denial(world: World, versions: Collection[Placed]) -> set[Placed]:
    """Return the versions whose earlier paths a denial covers, since they were moved into it."""
    return {one for one in versions if any(map(is_denied, world.model.later_paths(one[1])))}


def require_versions(world: World, rule: str, found: set[Placed], expected: set[Placed]) -> None:
    if found != expected:
        describe = world.model.contents.describe
        detail = f"missing: {describe(expected - found)}; extra: {describe(found - expected)}"
        raise InvariantError("truth", rule, detail)


def check_app_listing(world: World) -> None:
    """An app that lists only the folders with new ETags knows exactly the files that it may see.

    It would delete a file that is missing, and never download one whose ETag is out of date.
    """
    route = world.routes.get(AppsRoute.name)
    if not isinstance(route, AppsRoute):
        return
    seen = world.site.tree(route.node)
    listed = route.list_files()
    if world.site.tree(route.node) is not seen:
        return  # a watching client or a merge has changed the files in the meantime
    markers = {path for path in seen.tree if f"{path}.private" in seen.tree}
    # Only the model in `items` knows where a denial is after a rename.
    renamed = renamed_denials(world) if route.is_limited else set()

    def is_checked(path: str) -> bool:
        return path not in markers and not any(is_within(path, name) for name in renamed)

    listed = {path: row for path, row in listed.items() if is_checked(original_of(path))}
    contents = {
        path: leaf.content
        for path, leaf in seen.tree.items()
        if leaf.kind == "file" and is_checked(path) and not (route.is_limited and is_denied(path))
        if not any(is_within(path, f"{marker}.private") for marker in markers)
    }
    # A conflict copy becomes a file of its own when WebDAV deletes the original.
    originals = {path if path in contents else original_of(path) for path in listed}
    if originals != contents.keys() or contents.keys() - listed.keys():
        detail = str(sorted(listed.keys() ^ contents.keys()))
        raise InvariantError("convergence", "an app lists the wrong files", detail)
    for path, content in contents.items():
        if route.content_by_etag.setdefault(listed[path].etag, content) != content:
            raise InvariantError("convergence", "an app misses a change", path)
    if len({row.file_id for row in listed.values()}) != len(listed):
        raise InvariantError("truth", "two files have the same id in an app", str(listed))
    world.cover(route.name, (), *["private"] * bool(world.diary))


def renamed_denials(world: World) -> set[str]:
    """Return the paths to which the denied folder may have been moved."""
    names = {DENIED}
    for source, target in world.model.renames:
        names |= {moved(name, source, target) for name in names}
    return names - {DENIED}


def require_refusal(
    world: World, done: subprocess.CompletedProcess, *, is_afresh: bool = False
) -> None:
    """Require that the sync of a revoked folder has reported the loss of access.

    A client without records cannot know that it had access, so it reports its refused uploads.
    """
    output = world.log_command(done)
    is_named = "no longer have access" in output or (is_afresh and "may not write" in output)
    is_problem = done.returncode == Exit.PROBLEMS and is_named
    if done.returncode != Exit.NODE_REFUSED and not is_problem:
        raise InvariantError("truth", "a revoked folder is not reported as refused", output)


def attempt(
    world: World, route: Route, paths: Collection[str], action: Callable[[], object]
) -> tuple[bool, Seen]:
    """Run an action that may change only these paths; return its success, and the new tree."""
    before = world.trees[route.node]
    world.cover(route.name, paths)
    try:
        action()
    except RefusedError as error:
        world.log.append(f"  refused: {error}")
        is_done = False
    else:
        is_done = True
    after = world.site.tree(route.node)
    # A WebDAV action is several requests, of which the first ones may have succeeded.
    allowed = paths if is_done or isinstance(route, WebDavRoute) else ()
    changed = {
        path
        for path in changed_paths(before, after)
        if not any(is_within(original_of(path), one) or is_within(one, path) for one in allowed)
        or (route.is_limited and is_denied(path))
    }
    if changed:
        raise InvariantError("truth", "an action changed other paths", str(sorted(changed)))
    return is_done, after
