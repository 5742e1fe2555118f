"""Steps that change a server directly. Each step checks its reported result."""

from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import quote, urlsplit

from tools.folders.trees import Seen, digest, walk
from tools.product.checks import attempt, renamed_denials, require_versions, visible_to
from tools.product.laptop import PRIVATE_NAME
from tools.product.model import (
    InvariantError,
    Placed,
    PublicLink,
    can_create,
    hashes_of,
    kind_at,
    versions_in,
)
from tools.product.routes import RefusedError, Route
from tools.product.scripts import DENIED, TOP, is_denied, is_within, moved, parent_of
from tools.product.webdav import WebDavRoute, temporary_names
from tools.product.world import OpenFork, World

_FORK: Final = "trial"
_MOST_LINKS: Final = 3


def open_file(world: World, route: Route, path: str) -> None:
    if kind_at(world.trees[route.node], path) == "file":
        with suppress(RefusedError):
            body, etag = route.read(f"{TOP}/{path}")
            world.require_no_secret(route.name, body, is_limited=route.is_limited)
            read = route.opened.get(path, ("", set()))[1] | {digest(body)}
            route.opened[path] = etag, read
            world.cover(route.name, [path])


def save(
    world: World, route: Route, path: str, style: str = "in-place", body: bytes = b""
) -> None:
    before = world.trees[route.node]
    if kind_at(before, path) != "file" and not can_create(before, path):
        return
    if not route.sends_base:
        route.opened[path] = "", hashes_of(versions_in(before, path))
    elif path not in route.opened:
        open_file(world, route, path)
        if path in before.tree and path not in route.opened:
            return
    base, read = route.opened.pop(path, ("", set()))
    body = body or world.model.contents.new()
    is_sequence = isinstance(route, WebDavRoute)
    helpers = _choose_style(world, route, path, style, body) if is_sequence else []
    is_done, after = attempt(
        world, route, [path, *helpers], lambda: route.save(f"{TOP}/{path}", body, base)
    )
    written = digest(body), path
    if is_done:
        if written not in versions_in(after) and not world.is_overruled(route.node, written):
            require_versions(world, "a saved file is not there", set(), {written})
        unread = hashes_of(versions_in(before, path)) - read
        hidden = {one for one in versions_in(after) if one[0] in unread and one[1] in helpers[:2]}
        require_versions(world, "an unread edit is in a temporary file", hidden, set())
        if not (is_sequence and route.style == "delete-put") and not world.site.is_cut:
            world.model.edited(written, read)
    # Without a temporary file, a link takes such a save for a new file (people-and-keys.md).
    is_deleted = is_sequence and (
        route.style == "delete-put" if is_done else path not in after.tree
    )
    for link in world.model.links:
        if is_deleted:
            link.deleted(path, route.name, is_certain=False)
        if is_done:
            link.saved(path, route.name)
    if is_done or is_sequence:
        world.model.replace({(content, path) for content in read}, [written] * is_done)


def save_large(world: World, route: Route, path: str) -> None:
    save(world, route, path, body=world.model.contents.new_large())


def save_huge(world: World, route: Route, path: str) -> None:
    save(world, route, path, body=world.model.contents.new_huge())


def draft(world: World, route: Route, path: str) -> None:
    """Create a text file whose edits can be merged."""
    if "merging" in world.features and can_create(world.trees[route.node], path):
        save(world, route, path, body=world.model.contents.new_draft(path))


def edit_line(world: World, route: Route, path: str, line: str, style: str = "in-place") -> None:
    """Change one line of a draft, as it was when this person opened it."""
    if path not in route.opened:
        open_file(world, route, path)
    read = route.opened.get(path, ("", set()))[1]
    if len(read) == 1 and (body := world.model.contents.edit_line((*read, path), int(line))):
        save(world, route, path, style, body)
        world.cover(route.name, (), "merging")


def _choose_style(
    world: World, route: WebDavRoute, path: str, style: str, body: bytes
) -> list[str]:
    """Set the way in which WebDAV saves; return the temporary and backup paths that it uses."""
    before = world.trees[route.node]
    helpers = [one.removeprefix(f"{TOP}/") for one in temporary_names(f"{TOP}/{path}")]
    route.style = "in-place" if before.tree.keys() & helpers else style
    if route.style == "in-place":
        return []
    for content in (digest(body), *hashes_of(versions_in(before, path))):
        world.model.paths_of[content] |= {path, *helpers}
    return helpers


def delete(world: World, route: Route, path: str) -> None:
    before = world.trees[route.node]
    if path not in before.tree:
        return
    is_done, after = attempt(world, route, [path], lambda: route.delete(f"{TOP}/{path}"))
    left = visible_to(route, versions_in(after, path))
    if is_done:
        # WebDAV lists conflict copies as files of their own, which this person has not deleted.
        is_one_file = isinstance(route, WebDavRoute) and path in before.copies
        copies = {(content, path) for content in before.copies[path]} if is_one_file else set()
        require_versions(world, "a deleted file is still there", left - copies, set())
        world.deleted_through.add(route.name)
        if route.confirms:
            world.model.confirmed |= versions_in(before, path) - versions_in(after, path)
    if is_done or isinstance(route, WebDavRoute):
        world.model.replace(visible_to(route, versions_in(before, path)) - left)
        for link in world.model.links:
            for gone in link.paths & (before.tree.keys() - after.tree.keys()):
                link.deleted(gone, route.name, is_certain=not world.site.is_cut)
            link.must_work &= not any(is_within(one, path) for one in link.paths)


def fill(world: World, route: Route, directory: str) -> None:
    """Add so many files that deleting them exceeds the default limit of the guard."""
    for number in range(max(11, len(world.trees[route.node].tree) + 3)):
        path, body = f"{directory}/{world.step_number}-{number}.txt", world.model.contents.new()
        with suppress(RefusedError):
            route.save(f"{TOP}/{path}", body, "")
            world.model.replace((), [(digest(body), path)])
    world.history.add(("bulk", directory))


def _transfer(world: World, route: Route, verb: str, source: str, target: str) -> bool:
    before = world.trees[route.node]
    if source not in before.tree or not can_create(before, target) or is_within(target, source):
        return False
    paths, action = [target, *[source] * (verb == "rename")], getattr(route, verb)
    is_done, after = attempt(
        world, route, paths, lambda: action(f"{TOP}/{source}", f"{TOP}/{target}")
    )
    if not is_done:
        return False
    old = visible_to(route, versions_in(before, source))
    if verb == "copy":  # copies the version that readers see
        old = visible_to(route, versions_in(Seen(before.tree, {}, []), source))
        copied = hashes_of(versions_in(after, target))
        for name in renamed_denials(world) if route.is_limited else ():  # it may follow the item
            old -= {one for one in versions_in(before, name) if one[0] not in copied}
    new = {(content, moved(path, source, target)) for content, path in old}
    found = versions_in(after, target)
    if "policies" in world.features:
        # Moving a conflict into the policy's directory hides a side.
        found |= {one for one in new - found if world.is_overruled(route.node, one)}
    if isinstance(route, WebDavRoute) and verb == "copy":
        found &= new  # it also copies what symlinks lead to, and the conflict copies it lists
    require_versions(world, f"the result of {verb} is not at the target", found, new)
    if route.is_limited:
        on_target = hashes_of(versions_in(after, target))
        if leaked := on_target & world.model.only_ever_within(DENIED):
            raise InvariantError("secrecy", "denied content was moved into view", str(leaked))
    if verb == "rename":
        left = visible_to(route, versions_in(after, source))
        require_versions(world, "a renamed file is still there", left, set())
    world.model.replace(old if verb == "rename" else (), new & versions_in(after, target))
    return True


def rename(world: World, route: Route, source: str, target: str) -> None:
    if _transfer(world, route, "rename", source, target):
        world.history |= {("renames", source), ("renames", target)}
        world.cover(route.name, (), "renames")
        route.opened.pop(source, None)
        world.model.renames.append((source, target))
        is_whole = not (route.is_limited and is_within(DENIED, source))
        for link in world.model.links:
            link.renamed(source, target, is_certain=is_whole and not world.site.is_cut)


def copy(world: World, route: Route, source: str, target: str) -> None:
    _transfer(world, route, "copy", source, target)


def symlink(world: World, route: Route, path: str, target: str) -> None:
    if can_create(world.trees[route.node], path):
        attempt(world, route, [path], lambda: route.symlink(f"{TOP}/{path}", target))
        world.cover(route.name, (), "symlinks")


def resolve(world: World, route: Route, path: str, _keep: str = "file") -> None:
    before = world.trees[route.node]
    if path in before.copies and kind_at(before, path) == "file":
        is_done, after = attempt(world, route, [path], lambda: route.resolve(f"{TOP}/{path}"))
        if is_done:
            winner = {(before.tree[path].content, path)}
            require_versions(
                world, "a resolved conflict differs", versions_in(after, path), winner
            )
            world.model.replace(versions_in(before, path) - winner)


def probe(world: World, route: Route) -> None:
    """Try to read the private folder and denied files, directly and through symlinks."""
    tree = world.trees[route.node].tree
    denied = [one for one, leaf in tree.items() if leaf.kind == "file" and is_denied(one)]
    links = [one for one, leaf in tree.items() if leaf.kind == "link"]
    tails = ["", *(f"/{one.split('/', cut)[-1]}" for one in denied[:1] for cut in range(3))]
    paths = [*denied[:2], *(link + tail for link in links[:1] for tail in tails)]
    # A person at a laptop may have the diary's key.
    names = () if route.name == "local" else world.diary or ()
    pages = [f"/{PRIVATE_NAME}/{name}" for name in names]
    for path in (*(f"{TOP}/{one}" for one in paths), *pages[:1]):
        with suppress(RefusedError):
            world.require_no_secret(route.name, route.read(path)[0], is_limited=route.is_limited)
    world.cover(route.name, paths, *["private"] * bool(pages))


def roam(_: World, route: WebDavRoute) -> None:
    route.roam()


def share(world: World, route: Route, path: str, kind: str = "download") -> None:
    found = kind_at(world.trees[route.node], path)
    is_upload = kind == "upload" and found == "folder"
    if (
        found not in {"file", "folder"}
        or world.site.is_cut
        or len(world.model.links) >= _MOST_LINKS
    ):
        return
    with suppress(RefusedError):
        key_id, url = route.share(f"{TOP}/{path}", is_upload=is_upload)
        link = PublicLink(key_id, urlsplit(url).path, found == "folder", is_upload, {path})
        link.must_work = not route.is_limited  # such a link can do no more than its maker
        world.model.links.append(link)
        for laptop in world.laptops.values():
            if laptop.device and laptop.account is route.account:
                laptop.device.links.append(link)
        world.cover(route.name, [path], "links")


def fork_save(world: World, route: Route, path: str) -> None:
    """Save a file in the fork: after reading it there, or as a new file without looking."""
    if world.site.is_cut:
        return
    if world.fork is None:
        world.site.observer(route.node).post("/versions/forks", json={"name": _FORK})
        world.fork = OpenFork(world.trees[route.node])
    fork, full = world.fork, f"{TOP}/{path}"
    if kind_at(fork.base, path) != "file" and not can_create(fork.base, path):
        return
    base, read = "", set()
    versions = versions_in(fork.base, path) | {one for one in fork.written if one[1] == path}
    if not route.sends_base:
        read = versions
    elif world.step_number % 3:
        with suppress(RefusedError):
            seen, base = route.read(full, _FORK)
            read = {(digest(seen), path)}
    body = world.model.contents.new()
    if attempt(world, route, [], lambda: route.save(full, body, base, _FORK))[0]:
        fork.replaced |= read
        fork.written = fork.written - read | {(digest(body), path)}
        world.cover(route.name, [path], "forks")


# Steps of the administrator and of visitors


def promote(world: World) -> None:
    if world.fork and not world.site.is_cut:
        world.site.root.json("fork", "promote", _FORK)
        world.model.replace(world.fork.replaced, world.fork.written)
        world.history |= {("forks", path) for _, path in world.fork.written}
        world.fork = None


def upload(world: World, name: str) -> None:
    for link in world.model.links:
        if link.is_upload:
            body, node = world.model.contents.new(), world.site.nodes[0]
            if world.upload_through(link, name, body).is_success:
                stored = {
                    one for one in versions_in(world.site.tree(node)) if one[0] == digest(body)
                }
                if not stored:
                    require_versions(
                        world, "an uploaded file is not there", set(), {(digest(body), name)}
                    )
                if not {parent_of(path) for _, path in stored} <= link.paths:
                    raise InvariantError("secrecy", "a link uploads elsewhere", str(stored))
                world.model.replace((), stored)
                world.cover("link", link.paths)


def publish(world: World) -> None:
    """Share everything for a moment. A visitor must get no part of the private folder."""
    if world.diary and not world.site.is_cut:
        root = world.site.observer(world.site.nodes[0])
        made = root.post("/auth/keys", json={"public_link": {"path": "/"}}).json()
        archive = world.download_through(urlsplit(made["url"]).path)
        root.delete(f"/auth/keys/admin/{made['key_id']}").raise_for_status()
        if parts := [name for name in archive if f"{PRIVATE_NAME}.private" in name]:
            raise InvariantError("secrecy", "a link serves a private folder's store", str(parts))
        world.cover("link", (), "private")


def revoke(world: World) -> None:
    """Revoke the oldest link, which then must serve nothing."""
    if not world.site.is_cut:
        for link in [link for link in world.model.links if link.allowed][:1]:
            url = f"/auth/keys/admin/{quote(link.key_id)}"
            world.site.observer(world.site.nodes[0]).delete(url).raise_for_status()
            link.revoked()


def restart(world: World, number: str) -> None:
    world.site.restart(world.site.nodes[int(number) % len(world.site.nodes)])


def rotate_key(world: World) -> None:
    """Rotate the signing key. That ends all links, and the ETags of the files that are open."""
    if world.site.is_cut or world.site.ca_file:  # the checker's clients trust one authority only
        return
    world.site.rotate_key()
    for link in world.model.links:
        link.revoked()
    for route in world.routes.values():
        if not isinstance(route, WebDavRoute):
            route.opened.clear()


def back_up_node(world: World, number: str) -> None:
    """Create or update the backup of a running node, verify it, and get all files from it."""
    site = world.site
    node = site.nodes[int(number) % len(site.nodes)]
    destination = site.base / f"backup-of-{node.data.name}"
    words = ("run", "--force") if destination.exists() else ("init", "--same-disk", "--manual")
    site.root.require("backup", *words, destination, "-D", node.data)
    is_unchanged = site.tree(node) is world.trees[node]  # a watching client may be writing
    site.root.require("verify", "-D", destination)
    if is_unchanged:
        _require_files_in_backup(world, destination, world.trees[node])


def _require_files_in_backup(world: World, backup: Path, server: Seen) -> None:
    """Require that ``backup get /`` returns the server's files, and all that the model needs."""
    site, output = world.site, world.site.base / f"from-backup-{world.step_number}"
    done = site.root.run("backup", "get", backup, "/", "-o", output)
    printed = world.log_command(done)
    # `get` fetches only the winner of a conflict.
    fetched = Seen(walk(output / TOP.lstrip("/")), server.copies, [])
    expected = _files_and_links(server)
    if site.is_placed:  # files that only another node stores must be named instead
        absent = expected - _files_and_links(fetched)
        expected -= {(content, path) for content, path in absent if path in printed}
    elif done.returncode:
        raise InvariantError("truth", "a backup cannot be read", printed)
    elif not site.is_cut and (lost := world.model.missing(fetched)):
        detail = world.model.contents.describe(lost)
        raise InvariantError("no loss", "an acknowledged content is not in a backup", detail)
    require_versions(world, "a backup has other files", _files_and_links(fetched), expected)


def _files_and_links(seen: Seen) -> set[Placed]:
    return {(leaf.content, path) for path, leaf in seen.tree.items() if leaf.kind != "folder"}


def cut(world: World) -> None:
    if not world.site.is_cut:
        world.before_cut = world.trees[world.site.nodes[0]]
    world.site.set_cut(is_cut=True)


def heal(world: World) -> None:
    world.site.set_cut(is_cut=False)
    for laptop in world.laptops.values():
        laptop.is_ahead = False


ROUTE_STEPS: Final = {"open": open_file} | {
    step.__name__.replace("_", "-"): step
    for step in (
        *(save, save_large, save_huge, fork_save, draft, edit_line, delete, fill, rename, copy),
        *(symlink, resolve, probe, roam, share),
    )
}
SITE_STEPS: Final = {
    step.__name__: step
    for step in (promote, upload, publish, revoke, restart, rotate_key, back_up_node, cut, heal)
}
