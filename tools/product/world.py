"""One run of the whole-product test: its actors, and the checks that follow every step."""

import io
import subprocess
import zipfile
from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final
from urllib.parse import quote

import httpx

from tests.support.api.apps import FILES
from tests.support.commands.command_runner import CommandRunner
from tests.support.nodes.processes import NodeProcess
from tests.support.restricted.systems import MACOS, WINDOWS, Capability, System
from tools.folders.trees import Seen, digest
from tools.product import stored_once
from tools.product.apps import AppsRoute
from tools.product.device import NEVER_GRANTED, SIDE_FILE, SIDE_FOLDERS
from tools.product.laptop import DEFAULT_LIMIT, Laptop
from tools.product.model import (
    ContentRegistry,
    InvariantError,
    Model,
    Placed,
    PublicLink,
    hashes_of,
    versions_in,
)
from tools.product.mounted_laptop import MountedLaptop
from tools.product.private_mount import PrivateMount
from tools.product.routes import (
    CommandRoute,
    ConsoleRoute,
    HttpRoute,
    LibraryRoute,
    LocalPathRoute,
    Route,
    typed_time,
)
from tools.product.scripts import (
    DENIED,
    HOMES,
    IGNORE_FILE,
    LATER_FEATURES,
    MOUNTED,
    NEWEST,
    SHARED_TOP,
    STORED_ONCE,
    TOP,
    VAULT,
    is_within,
    parent_of,
    touches,
)
from tools.product.site import Account, Deployment
from tools.product.webdav import WebDavRoute

HOLD: Final = "held deletions"
WITHHELD: Final = "withheld work"
SUSPENDED: Final = "suspended readers"
"""The kinds of questions that the product leaves to its users."""


@dataclass
class OpenFork:
    """An open fork: the tree that it began with, and the versions replaced and written in it."""

    base: Seen
    replaced: set[Placed] = field(default_factory=set)
    written: set[Placed] = field(default_factory=set)


@dataclass(frozen=True)
class RestorePoint:
    """A time in milliseconds, with the tree and the pages of the private folder at that time."""

    at_ms: int
    tree: Seen
    diary: dict[str, bytes]

    @property
    def text(self) -> str:
        """The time as someone types it after ``--at``."""
        return typed_time(self.at_ms)


class World:
    """The real nodes, laptops and routes of a run, and the model of their expected content.

    Attributes:
        trees: The tree of each node when it was last observed.
        past_trees: All observed trees of the first node, in order.
        before_cut: The tree that both nodes had when they were last cut off from each other.
        marks: The moments that were recorded for restores, the latest last.
        diary: The files that the private folder must have, by name.
        converted: The versions that ``private convert`` has encrypted, which laptops must delete.
        covered: The pairs of route and feature that the steps have exercised.
        history: Features that were applied to paths earlier, such as a restore.
        deleted_through: The routes that have deleted files, which a laptop's guard may hold.
        questions: How often a user had to decide, by the kind of question.
    """

    def __init__(
        self, base: Path, features: frozenset[str], stack: ExitStack, runner: CommandRunner | None
    ) -> None:
        self.features = features
        self.site = site = Deployment(base, features, stack, runner)
        self.model = Model(contents=ContentRegistry(is_cloned=STORED_ONCE in features))
        self.step_number = 0
        self.log: list[str] = []
        self.marks: list[RestorePoint] = []
        self.fork: OpenFork | None = None
        self.diary: dict[str, bytes] | None = None
        self.private_mount: PrivateMount | None = None
        self.converted: set[Placed] = set()
        self.covered: set[tuple[str, str]] = set()
        self.history: set[tuple[str, str]] = set()
        self.deleted_through: set[str] = set()
        self.questions = Counter[str]()

        has_rules = "key-rules" in features
        self.laptops: dict[str, Laptop] = {}
        for number, (name, system) in enumerate(_laptop_systems(features).items()):
            is_limited = has_rules and name == "bob"
            account, place = self._account(name, number, is_limited=is_limited)
            is_strict = "guard" in features and (name == "ada" or "bulk" not in features)
            laptop = Laptop(
                name, account, is_limited, "1" if is_strict else DEFAULT_LIMIT, system, place
            )
            self.laptops[name] = stack.enter_context(closing(laptop))
        for folder in (*SIDE_FOLDERS, NEVER_GRANTED) if "devices" in features else ():
            site.nodes[0].put(f"{folder}/{SIDE_FILE}", self.model.contents.new())
        self.routes: dict[str, Route] = {}
        routes = (HttpRoute, WebDavRoute, ConsoleRoute, LibraryRoute, CommandRoute)
        for number, route in enumerate((*routes, *[AppsRoute] * ("apps" in features))):
            # Which routes get the limited keys varies with the other features.
            is_limited = has_rules and (number + len(features)) % 2 == 0
            account, place = self._account(route.name, number, is_limited=is_limited)
            self.routes[route.name] = route(site, account, is_limited=is_limited)
            if place is not None:
                self.routes[route.name].top_url = f"{FILES}/{place}".rstrip("/")
        self.routes[LocalPathRoute.name] = LocalPathRoute(site, self.laptops["ada"])
        self._visitors = [site.http(node, None) for node in site.nodes]
        site.await_replication()
        for laptop in self.laptops.values():
            laptop.log_in(site, features)
            if laptop.is_home or ("subfolders" in features and laptop.system is None):
                laptop.write_settings()
        if self.lender:
            stored_once.add_folder(self.lender)
        site.await_replication()
        self.trees = {node: site.tree(node) for node in site.nodes}
        self.past_trees = [self.trees[site.nodes[0]]]
        self.before_cut = self.past_trees[0]
        if "watching" in features:
            self.laptops["cy"].start_watching()
        if "mount" in features:
            self._add_mount()

    @property
    def lender(self) -> Laptop | None:
        """The laptop that shares blocks with its node. A node shares each chunk with one file."""
        if STORED_ONCE not in self.features:
            return None
        return self.laptops["cy" if "watching" in self.features else "ada"]

    def _account(self, name: str, node: int, *, is_limited: bool) -> tuple[Account, str | None]:
        """Return a new account, and the path of `TOP` in its home if it has one."""
        has_homes = self.features & {*HOMES} and not self.features & {*LATER_FEATURES}
        is_restricted = is_limited or _laptop_systems(self.features).get(name)
        if not has_homes or is_restricted or name not in {"ada", "bob", "cy", "apps"}:
            return self.site.account(name, node, is_limited=is_limited), None
        is_owner = (name == "ada") == ("own-home" in self.features)
        return self.site.person(name, node, is_owner=is_owner), "" if is_owner else SHARED_TOP

    def _add_mount(self) -> None:
        """Add the last laptop. Its key, node and deletion limit vary with the other features."""
        features, variant = self.features, len(self.features)
        is_limited = "key-rules" in features and variant % 3 > 0
        account = self.site.account(MOUNTED, variant, is_limited=is_limited)
        self.site.await_replication()
        is_strict = "guard" in features and "bulk" not in features
        laptop = MountedLaptop(MOUNTED, account, is_limited, "1" if is_strict else DEFAULT_LIMIT)
        laptop.mount(self.site)
        self.laptops[MOUNTED] = laptop

    def observe(self, node: NodeProcess) -> Seen:
        """Read a node's tree again, and record in the model what has changed."""
        before, after = self.trees[node], self.site.tree(node)
        self.trees[node] = after
        if node is self.site.nodes[0] and after is not before:
            self.past_trees.append(after)
        self.model.changed_at |= dict.fromkeys(changed_paths(before, after), self.step_number)
        self.model.observe(after)
        return after

    def visitor(self, node: NodeProcess) -> httpx.Client:
        """Return a client without a key."""
        return self._visitors[self.site.nodes.index(node)]

    def log_command(self, done: subprocess.CompletedProcess) -> str:
        """Log the result of a command, and return its output as one line."""
        output = (done.stdout + done.stderr).decode()
        self.log.append(f"  exit code {done.returncode}: {' | '.join(output.splitlines())}")
        if "Traceback" in output:
            raise InvariantError("truth", "a command crashed", output)
        return " ".join(output.split())

    # Convergence

    def differences(self, laptop: Laptop) -> dict[str, str]:
        """Describe each path at which a laptop or its node is not yet as a sync must leave it."""
        server = self.site.tree(laptop.node)
        found = laptop.differences(server)
        for path, (_, mode) in self.model.modes.items():
            on_disk = laptop.mode_of(path) if laptop.has(Capability.MODES) else mode
            modes = on_disk, self.site.mode_of(laptop.node, path)
            if laptop.is_meant_to_sync(path) and modes != (mode, mode):
                found.setdefault(path, f"{path}: chmod {mode}, but disk and server have {modes}")
        if laptop.released and laptop.released not in versions_in(server):
            found[laptop.released[1]] = f"{laptop.released[1]}: released, but not uploaded"
        unchanged = self.converted - laptop.unrecorded
        if VAULT in laptop.private and versions_in(laptop.tree(), VAULT) & unchanged:
            found[f"{VAULT}.plaintext"] = f"{VAULT}: unchanged copies are still on the disk"
        # The disk may be newer than a lagging node, but new changes must still be uploaded.
        changed_locally = {path for _, path in laptop.unsent | laptop.removed}
        lagging = self.missed_paths(laptop) - changed_locally
        # A node may merge a conflict just after a sync. `syncing` then lets the client run again.
        for draft in self.model.contents.due_merges():
            if (draft.merge, draft.path) in versions_in(server):
                found.pop(draft.path, None)
        return {
            path: text
            for path, text in found.items()
            if path in changed_locally or not any(touches(path, one) for one in lagging)
        }

    def missed_paths(self, laptop: Laptop) -> set[str]:
        """Return the paths whose changes a laptop may know, although its node has missed them."""
        if not laptop.is_ahead:
            return set()
        return changed_paths(self.before_cut, self.trees[self.site.other_node(laptop.node)])

    # Coverage

    def cover(self, route: str, paths: Iterable[str], *features: str) -> None:
        """Record that a route exercised these features and those that apply to the paths."""
        met = {*features}.union(*map(self._features_at, paths))
        self.covered |= {(route, feature) for feature in met}

    def _features_at(self, path: str) -> set[str]:
        trees = self.trees.values()
        leaves = [(one, leaf.kind) for seen in trees for one, leaf in seen.tree.items()]
        applies = {
            "ignore-rules": any(
                one.endswith(IGNORE_FILE) and touches(path, parent_of(one)) for one, _ in leaves
            ),
            "key-rules": "key-rules" in self.features and touches(path, DENIED),
            "policies": "policies" in self.features and touches(path, NEWEST),
            "symlinks": any(kind == "link" and touches(path, one) for one, kind in leaves),
            "conflicts": any(touches(path, one) for seen in trees for one in seen.copies),
            "links": any(touches(path, one) for link in self.model.links for one in link.paths),
            "devices": "devices" in self.features,
            "placement": self.site.is_placed,
            "forks": bool(self.fork) and any(touches(path, one) for _, one in self.fork.written),
        }
        earlier = {feature for feature, one in self.history if touches(path, one)}
        return earlier | {feature for feature, is_so in applies.items() if is_so}

    # No loss

    def check_nothing_is_lost(self) -> None:
        """Every acknowledged version is current or in a conflict, on every node that can be."""
        if self.site.is_cut:
            return  # checked when the nodes meet again
        for node, tree in self.trees.items():
            missing = self.model.missing(tree)
            overruled = {one for one in missing if self.is_overruled(node, one)}
            self.model.replace(overruled)
            if lost := missing - overruled:
                detail = self.model.contents.describe(lost)
                raise InvariantError("no loss", "an acknowledged content is gone", detail)
        self.model.follow_renames(tree)

    def check_history(self, node: NodeProcess, versions: Iterable[Placed]) -> None:
        """Require that these acknowledged versions can still be read through the node."""
        if lost := {one for one in versions if not self.site.can_read(node, *one)}:
            detail = self.model.contents.describe(lost)
            raise InvariantError("no loss", "a version is not in the history", detail)

    def is_in_newest_folder(self, path: str) -> bool:
        """Whether a path is in `NEWEST` under any of its names, since a policy follows renames."""
        return any(is_within(path, folder) for folder in self.model.later_paths(NEWEST))

    def is_overruled(self, node: NodeProcess, version: Placed) -> bool:
        """Whether a policy has replaced a version, and it is in the history.

        It has either lost under ``--conflicts newest``, or is part of the expected merge.
        """
        content, path = version
        has_policy = "policies" in self.features
        drafts = self.model.contents.drafts.values()
        merges = [one.merge for one in drafts if one.merge and version in one.sides]
        if has_policy and self.is_in_newest_folder(path):
            merges = []  # the policy of the nearest folder applies
        history = "".join(
            self.site.observer(node).get(quote(f"/versions/history{TOP}/{later}")).text
            for later in self.model.later_paths(path)
            if merges or (has_policy and self.is_in_newest_folder(later))
        )
        return all(one in history for one in (content, *merges))

    # Secrecy

    def check_secrets(self) -> None:
        """No secret is on a node's disk, on another laptop, or within reach of a link visitor."""
        model = self.model
        if model.secrets:
            self.require_no_secret("a node's disk", self.site.stored_bytes())
        for laptop in self.laptops.values():
            if laptop.is_home and (others := laptop.shared_names() - {laptop.place_in_home}):
                raise InvariantError("secrecy", "a home has what was not shared", str(others))
            on_disk = hashes_of(versions_in(laptop.tree()))
            self._require_allowed(laptop.name, on_disk, is_limited=laptop.is_limited)
        for link in model.links:
            self._visit(link)

    def require_no_secret(self, reader: str, data: bytes, *, is_limited: bool = False) -> None:
        self._require_allowed(reader, self.model.contents.found_in(data), is_limited=is_limited)

    def _require_allowed(self, reader: str, found: set[str], *, is_limited: bool) -> None:
        model = self.model
        reasons = {
            one: why for one, (why, owners) in model.secrets.items() if reader not in owners
        }
        if is_limited:
            reasons |= dict.fromkeys(model.only_ever_within(DENIED), "denied")
        for content in found & reasons.keys():
            detail = f"{model.contents.name(content)} reached {reader}"
            raise InvariantError("secrecy", f"{reasons[content]} content leaked", detail)

    def _visit(self, link: PublicLink) -> None:
        """Download all that a link offers, through each node."""
        for node, visitor in zip(self.site.nodes, self._visitors, strict=True):
            try:
                response = visitor.get(link.address, params={"download": "1"})
            except httpx.RemoteProtocolError:
                if self.site.is_placed and self.site.is_cut:
                    continue  # the only copy of a file is on the other node
                raise
            bodies = unpacked(response).values()
            served = self.model.contents.found_in(b"".join(bodies))
            self.require_no_secret("a link visitor", b"".join(bodies))
            if unshared := served - (set() if link.is_upload else link.allowed):
                names = ", ".join(sorted(map(self.model.contents.name, unshared)))
                raise InvariantError("secrecy", "a link serves unshared content", names)
            if link.must_work and not link.is_upload and not self.site.is_cut:
                [path] = link.paths
                tree = self.trees[node].tree
                due = {
                    leaf.content
                    for one, leaf in tree.items()
                    if leaf.kind == "file" and is_within(one, path)
                }
                if not due <= set(map(digest, bodies)):
                    detail = f"{path}: {response.status_code}"
                    raise InvariantError("truth", "a link does not serve what it shares", detail)
        self.cover("link", link.paths, "links")
        held = [one for laptop in self.laptops.values() for one in laptop.held]
        if link.must_work and any(touches(one, path) for one in held for path in link.paths):
            self.cover("link", (), "guard")

    def download_through(self, address: str) -> dict[str, bytes]:
        return unpacked(self._visitors[0].get(address, params={"download": "1"}))

    def upload_through(self, link: PublicLink, name: str, body: bytes) -> httpx.Response:
        return self._visitors[0].put(f"{link.address}/{quote(name)}", content=body)


def _laptop_systems(features: frozenset[str]) -> dict[str, System | None]:
    """Return the system of each laptop. Ada's and Bob's are always unrestricted."""
    restricted = {
        name: system
        for name, system in (("win", WINDOWS), ("mac", MACOS))
        if system.name in features
    }
    watching = {"cy": next(iter(restricted.values()), None)} if "watching" in features else {}
    return {"ada": None, "bob": None, **watching, **restricted}


def unpacked(response: httpx.Response) -> dict[str, bytes]:
    if not response.content.startswith(b"PK"):
        return {"": response.content}
    with zipfile.ZipFile(io.BytesIO(response.content)) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def changed_paths(before: Seen, after: Seen) -> set[str]:
    """Return the paths whose kind, content or conflict differs between two trees."""

    def entries(seen: Seen) -> set[tuple[str, str]]:
        leaves = {(leaf.kind + leaf.content, path) for path, leaf in seen.tree.items()}
        return leaves | {(one, path) for path, some in seen.copies.items() for one in some}

    return {path for _, path in entries(before) ^ entries(after)}
