"""A laptop of the whole-product test: a synced folder, its owner, and its client process."""

import json
import shutil
import signal
import subprocess
import tomllib
import unicodedata
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from aeorsync.device.folder.ledger.registry import FolderRecord, FolderRegistry
from tests.support.nodes.processes import NodeProcess
from tests.support.restricted import child
from tests.support.restricted.systems import Capability, System, is_marker
from tools.folders.trees import FOLDER, TEMP_PREFIX, Leaf, Seen, Tree, separate_copies, walk
from tools.product.device import Device
from tools.product.entrances import Entrances
from tools.product.model import Placed, versions_in
from tools.product.scripts import (
    LINK_NAME,
    SECRET_NAME,
    SHARED_TOP,
    TOP,
    is_denied,
    is_within,
    is_within_any,
    parent_of,
)
from tools.product.site import Account, Deployment

PRIVATE_NAME: Final = "diary"
IN_SYNC: Final = {0, 30}
"""Exit codes of ``aeorsync sync`` that say "in sync", without or with conflicts."""
PROBLEMS: Final = 31
HELD: Final = 32
PAUSED: Final = 35
DEFAULT_LIMIT: Final = "50%"
_SHARED: Final = parent_of(SHARED_TOP)


@dataclass
class Laptop:
    """One synced folder.

    Attributes:
        max_delete: The value of ``--max-delete``.
        system: The system whose restrictions its folder has; None for Linux.
        place_in_home: The path of `TOP` in its home; None if it syncs `TOP` itself.
        root: The synced directory. `folder` is the directory in it that stands for `TOP`.
        removed: Versions of the server that the owner has replaced or deleted since the last sync.
        deleted: All versions that the owner has ever deleted on this disk.
        unsent: Versions on this disk that the server has not had yet.
        renamed_denials: The paths to which the denied folder may have been moved.
        chosen: The contents of conflict copies that the owner has renamed over their files, and
            of withheld files that the owner has released, since the last complete sync. Like
            edits, they outlast a concurrent deletion.
        pending: Renames and deletions since the last sync, which public links will follow.
        synced_at: The number of the step in which the folder was last in sync.
        chmods: The modes that the owner has set since the last sync, by path.
        private: The paths that belong to private folders, which this sync must not upload.
        released: A withheld file that the next sync must upload.
        confirms: Whether the owner confirms a mass deletion when the guard holds it.
        was_held: Whether the guard has held deletions since the last complete sync.
        is_afresh: Whether the client has lost its records since it was last in sync.
        unrecorded: The files that were on the disk at that time. The client cannot tell whether
            they are unchanged, so it keeps them when their folder becomes private.
        held: The paths that differ from the server while the guard holds deletions.
        is_report_outdated: Whether its disk or its node has changed since the last complete sync.
        former: The versions that a sync has found on this disk since the client has had records.
        is_ahead: Whether it has changed nodes during the current cut, so that its node may lag.
        is_paused: Whether its owner has paused the folder.
        has_settings: Whether its client reads the folder from the file `settings`.
        deselected: The subfolders that its owner has deselected on the desktop page.
        frozen: What the disk must have at `frozen_paths`, as its owner has left it.
        only_here: Those of these versions whose content no server has had.
    """

    name: str
    account: Account
    is_limited: bool
    max_delete: str
    system: System | None = None
    place_in_home: str | None = None
    removed: set[Placed] = field(default_factory=set)
    deleted: set[Placed] = field(default_factory=set)
    unsent: set[Placed] = field(default_factory=set)
    chosen: set[str] = field(default_factory=set)
    renamed_denials: set[str] = field(default_factory=set)
    pending: list[tuple[str, str | None]] = field(default_factory=list)
    synced_at: int = 0
    chmods: dict[str, str] = field(default_factory=dict)
    private: set[str] = field(default_factory=lambda: {PRIVATE_NAME})
    released: Placed | None = None
    confirms: bool = True
    was_held: bool = False
    is_afresh: bool = False
    unrecorded: frozenset[Placed] = frozenset()
    held: set[str] = field(default_factory=set)
    is_report_outdated: bool = False
    former: set[Placed] = field(default_factory=set)
    is_ahead: bool = False
    is_paused: bool = False
    has_settings: bool = False
    deselected: set[str] = field(default_factory=set)
    frozen: set[Placed] = field(default_factory=set)
    only_here: set[Placed] = field(default_factory=set)
    device: Device | None = None
    entrances: Entrances | None = None
    watcher: subprocess.Popen | None = None
    is_asleep: bool = False

    def __post_init__(self) -> None:
        self.is_home = self.place_in_home is not None
        self.prefix = f"{self.place_in_home}/" if self.place_in_home else ""
        self.root = self.account.home / "docs"
        self.folder = self.root / self.prefix
        self.folder.mkdir(parents=True)
        self.settings = self.account.home / "docs.toml"
        self._log = self.account.home / "sync.log"
        if self.system:
            self.account.program = child.command(self.system, self.folder)

    def has(self, capability: Capability) -> bool:
        return self.system is None or self.system.has(capability)

    @property
    def node(self) -> NodeProcess:
        return self.account.node

    @property
    def current_url(self) -> str:
        """The address at which the laptop reaches its node now."""
        return self.entrances.current_url if self.entrances else self.node.url

    @property
    def is_locked_out(self) -> bool:
        """Whether it is a device that has lost the grant for its synced folder."""
        return self.device is not None and TOP not in self.device.grants

    @property
    def ordinary_key(self) -> dict[str, str]:
        """The environment for commands that need more than a device's grants."""
        return {"AEORSYNC_KEY": self.account.key} if self.device else {}

    @property
    def route(self) -> str:
        if self.is_home:
            return "home"
        return "watching" if self.watcher else "once"

    @property
    def frozen_paths(self) -> set[str]:
        """The directories that its client must change neither here nor on the server."""
        return {""} if self.is_paused else self.deselected

    # The disk

    def entries(self) -> Tree:
        entries = walk(self.folder)
        if self.is_home:
            entries.pop(_SHARED, None)
        return entries

    def shared_names(self) -> set[str]:
        return {f"{_SHARED}/{path.name}" for path in self.root.glob(f"{_SHARED}/*")}

    def tree(self, server: Seen | None = None) -> Seen:
        """Return the local tree. A conflict copy name counts as a file if the server has it."""
        seen = separate_copies(self.entries(), server.tree if server else ())
        visible = {path: leaf for path, leaf in seen.tree.items() if not is_marker(path)}
        return Seen(visible, seen.copies, seen.temps)

    def can_hold(self, path: str) -> bool:
        """Whether the system can hold the names in a path, and the kind of entry it stands for."""
        names = path.split("/")
        if self.system and any(map(self.system.name_error, names)):
            return False
        return self.has(Capability.SYMLINKS) or names[-1] != LINK_NAME

    def has_twin_of(self, path: str) -> bool:
        """Whether a path, or a directory above it, would open an entry of another spelling."""
        if self.system is None:
            return False
        existing = self.tree().tree
        folded = {*map(self.system.fold, existing)}
        paths = (str(one) for one in (Path(path), *Path(path).parents))
        return any(one not in existing and self.system.fold(one) in folded for one in paths)

    def mode_of(self, path: str) -> str | None:
        try:
            return f"{(self.folder / path).stat().st_mode & 0o777:o}"
        except FileNotFoundError, NotADirectoryError:
            return None

    def write(self, path: str, body: bytes, *, is_renamed: bool = False) -> None:
        file = self.folder / path
        file.parent.mkdir(parents=True, exist_ok=True)
        if is_renamed:
            temporary = self.temporary_file(path)
            temporary.write_bytes(body)
            temporary.replace(file)
        else:
            file.write_bytes(body)

    def temporary_file(self, _path: str) -> Path:
        """Return the file that a save by rename writes first."""
        return self.account.home / "saving"

    def append(self, path: str, tail: bytes) -> None:
        with (self.folder / path).open("ab") as file:
            file.write(tail)

    def delete(self, path: str) -> None:
        self.deleted |= versions_in(self.tree(), path)
        file = self.folder / path
        if file.is_dir() and not file.is_symlink():
            shutil.rmtree(file)
        else:
            file.unlink()
        self.pending.append((path, None))

    def rename(self, source: str, target: str) -> None:
        (self.folder / target).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / source).rename(self.folder / target)
        self.pending.append((source, target))

    def is_private(self, path: str) -> bool:
        return any(is_within(path, one) for one in self.private)

    def is_deselected(self, path: str) -> bool:
        return any(is_within(path, one) for one in self.deselected)

    def is_meant_to_sync(self, path: str) -> bool:
        return not (
            Path(path).name == SECRET_NAME
            or self.is_private(path)
            or self.is_deselected(path)
            or TEMP_PREFIX in path
            or not self.can_hold(path)
            or self._may_be_denied(path)
        )

    def syncable(self, versions: set[Placed]) -> set[Placed]:
        return {one for one in versions if self.is_meant_to_sync(one[1])}

    def readable(self, versions: set[Placed]) -> set[Placed]:
        """Return the versions that this laptop's key may read on the server."""
        return {one for one in versions if not self._may_be_denied(one[1])}

    def _may_be_denied(self, path: str) -> bool:
        return self.is_limited and (is_denied(path) or is_within_any(path, self.renamed_denials))

    def differences(self, server: Seen) -> dict[str, str]:
        """Describe each path that this folder is meant to sync, and that differs on the server."""
        disk = self.tree(server)
        here, there = self._comparable(disk), self._comparable(server)
        paths = {one for one in (*server.tree, *server.copies) if self.is_meant_to_sync(one)}
        twins = {*map(self.comparable_path, self._twins(paths))}
        # A directory may stay on one side for the sake of what the folder does not sync.
        hidden = [one for one in (*disk.tree, *server.tree) if not self.is_meant_to_sync(one)]
        for path in hidden:
            path = self.comparable_path(path)  # noqa: PLW2901
            while path := parent_of(path):
                for side in (here, there):
                    if side.get(path) == (FOLDER.kind, "", frozenset()):
                        del side[path]
        return {
            path: f"{path}: disk {_brief(here.get(path))}, server {_brief(there.get(path))}"
            for path in sorted(here.keys() | there.keys())
            if here.get(path) != there.get(path) and not any(is_within(path, one) for one in twins)
        }

    def _twins(self, paths: set[str]) -> set[str]:
        """Return the paths that the disk cannot tell apart, so that it can hold only one."""
        fold = self.system.fold if self.system else str
        counts = Counter(map(fold, paths))
        return {path for path in paths if counts[fold(path)] > 1}

    def _comparable(self, seen: Seen) -> dict[str, tuple[str, str, frozenset[str]]]:
        leaves = dict.fromkeys(seen.copies, Leaf("nothing")) | seen.tree
        return {
            self.comparable_path(path): (
                "program" if leaf.executable and self.has(Capability.MODES) else leaf.kind,
                leaf.content,
                frozenset(seen.copies.get(path, ())),
            )
            for path, leaf in leaves.items()
            if self.is_meant_to_sync(path)
        }

    def comparable_path(self, path: str) -> str:
        """A Mac uploads a new name in composed form, whichever form its disk has."""
        has_forms = self.has(Capability.DISTINCT_FORMS)
        return path if has_forms else unicodedata.normalize("NFC", path)

    # The client

    def log_in(self, site: Deployment, features: frozenset[str]) -> None:
        """Replace the key in the environment with a stored login, if the features need one."""
        account = self.account
        if site.ca_file is None:
            return
        account.rely_on_login()
        if "addresses" in features:
            self.entrances = Entrances(site, account)
        if "devices" in features:
            self.device = Device(site, account)
            self.device.accept(account.url, TOP)
        else:
            pin = "--fingerprint", self.node.fingerprint
            account.require("login", account.url, "--key", account.key, *pin)
        if self.entrances:
            self.entrances.learn_other_nodes()

    def limit(self, known: int) -> int:
        """Return the maximum number of unconfirmed deletions for a folder of the given size."""
        return max(10, known // 2) if self.max_delete == DEFAULT_LIMIT else int(self.max_delete)

    def write_settings(self) -> None:
        """List the folder in a file of its own, which ``accept`` does not add other folders to."""
        self.settings.write_text(self._settings_text(self.max_delete))
        self.has_settings = True

    def _settings_text(self, max_delete: str, **more: object) -> str:
        settings = {
            "local": str(self.root),
            "remote": self.account.url + (f"/{self.name}" if self.prefix else TOP),
            "max_delete": int(max_delete) if max_delete.isdigit() else max_delete,
            **({"home": True} if self.is_home else {}),
            **more,
        }
        return "[[sync]]\n" + "".join(
            f"{name} = {json.dumps(value)}\n" for name, value in settings.items()
        )

    def _home_command(self, max_delete: str, option: str = "", value: str = "") -> list[str]:
        """Return a command with other settings. Only a file can say that a folder is a home."""
        more: dict[str, Any] = {"exclude": self.excluded_patterns(), "include": []}
        if option == "--direction":
            more["direction"] = value
        elif option:
            more[option.removeprefix("--")].append(self.prefix + value)
        file = self.settings.with_name("once.toml")
        file.write_text(self._settings_text(max_delete, **more))
        return ["sync", "--all", "--config", str(file)]

    def excluded_patterns(self) -> list[str]:
        if not self.has_settings:
            return []
        return tomllib.loads(self.settings.read_text())["sync"][0].get("exclude", [])

    def has_applied_settings(self) -> bool:
        """Whether the client has opened the folder with the patterns that are in the file now."""
        note = self.record().read() if self.has_settings and self.record() else None
        return not (note and note.options) or [*note.options.exclude] == self.excluded_patterns()

    def _command(self, max_delete: str, *options: str) -> list[str]:
        if self.has_settings and max_delete == self.max_delete and not options:
            return ["sync", "--all", "--config", str(self.settings)]
        if self.is_home:
            return self._home_command(max_delete, *options)
        options += tuple(f"--exclude={one}" for one in self.excluded_patterns())
        url = self.account.url + TOP
        return ["sync", str(self.folder), url, "--max-delete", max_delete, *options]

    def sync_once(self, *options: str, is_confirmed: bool = False) -> subprocess.CompletedProcess:
        command = self._command("100%" if is_confirmed else self.max_delete, *options)
        done = self.account.run(*command)
        self._log.write_bytes(done.stdout + done.stderr)
        return done

    def output(self) -> str:
        """Return what the last single run, or the watching client, has printed."""
        return self._log.read_text()

    def release_command(self) -> tuple[object, ...]:
        return "sync", "release", self.root

    def release_all(self) -> None:
        """Release the held deletions of each side, or the hold of the whole folder."""
        sides = [[f"--delete-{one['side']}"] for one in self.status()["held"]]
        for options in sides or [[]]:
            self.account.run(*self.release_command(), *options)

    def start_watching(self) -> None:
        with self._log.open("wb") as log:
            self.watcher = subprocess.Popen(
                [*self.account.program, *self._command(self.max_delete), "--watch"],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=self.account.environment,
                umask=0o022,
            )

    def set_asleep(self, *, is_asleep: bool) -> None:
        """Suspend or resume the watching client, so that changes pile up on both sides."""
        if self.watcher:
            self.watcher.send_signal(signal.SIGSTOP if is_asleep else signal.SIGCONT)
            self.is_asleep = is_asleep

    @contextmanager
    def suspended(self) -> Iterator[None]:
        was_asleep = self.is_asleep
        self.set_asleep(is_asleep=True)
        try:
            yield
        finally:
            if self.watcher and not was_asleep:
                self.set_asleep(is_asleep=False)

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Stop the watching client for the duration of the block, then start a new one."""
        was_watching, self.is_asleep = bool(self.watcher), False
        self.close()
        yield
        if was_watching:
            self.start_watching()

    def status(self) -> dict[str, Any]:
        """Return what ``aeorsync sync status --json`` prints for this folder."""
        done = self.account.run("sync", "status", self.root, "--json")
        status = json.loads(done.stdout)["folders"][0]
        for problem in status["problems"] if self.prefix else ():
            problem["path"] = problem["path"].removeprefix(self.prefix)
        return status

    def peek_state(self) -> tuple[str, set[str]]:
        """Return the state and the kinds of problems, more cheaply than `status`, for polling."""
        record = self.record()
        note = record and record.read()
        if note is None:
            return "new", set()
        return note.state.value, {problem.why for problem in note.problems}

    def record(self) -> FolderRecord | None:
        """Return what the client has stored about this folder; None before the first sync."""
        records = FolderRegistry(self.account.home / "state/aeorsync").all()
        return next((one for one, note in records if note.local == str(self.root)), None)

    def delete_ledger(self) -> None:
        ledger = self.record().ledger
        for file in ledger.parent.glob(f"{ledger.name}*"):
            file.unlink()

    def close(self) -> None:
        if self.watcher:
            self.watcher.kill()
            self.watcher.wait()
            self.watcher = None


def _brief(entry: tuple[str, str, frozenset[str]] | None) -> str:
    if entry is None:
        return "nothing"
    kind, content, copies = entry
    return " ".join([kind, content[:12], *(f"+{one[:12]}" for one in sorted(copies))]).strip()
