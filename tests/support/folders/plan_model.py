"""An in-memory model of a server and its clients, on which sync plans are executed.

The server keeps versions and conflicts like a real one: a change that is based on an outdated
version causes a conflict. Both trees reject impossible operations, such as creating an entry below
a file or deleting a folder that is not empty. The steps of a plan are shuffled wherever the real
code guarantees no order.
"""

import random
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import count

from aeorsync.core.reconcile import FOLDER, State, SyncPolicy
from aeorsync.core.versions import Kind
from aeorsync.device.folder.model.local import FOLDER_FINGERPRINT as FOLDER_LOOK
from aeorsync.device.folder.model.local import Content, Fingerprint, LocalChange, SyncedState
from aeorsync.device.folder.model.remote import RemoteState
from aeorsync.device.folder.model.steps import DeleteLocal, DeleteRemote, Download, Plan, Upload
from aeorsync.device.folder.plan.planner import UNCHANGED, Planner

Tree = dict[str, State]


def ancestors(path: str) -> list[str]:
    """Return the ancestors of a path, outermost first."""
    names = path.split("/")[:-1]
    return ["/".join(names[: at + 1]) for at in range(len(names))]


def descendants(tree: Iterable[str], folder: str) -> list[str]:
    return [path for path in tree if path.startswith(f"{folder}/")]


def has_valid_ancestors(tree: Tree, path: str) -> bool:
    """Return whether every ancestor of a path is a folder or does not exist."""
    return all(tree.get(one, FOLDER) == FOLDER for one in ancestors(path))


def fingerprint_of(state: State) -> Fingerprint:
    if state == FOLDER:
        return FOLDER_LOOK
    return Fingerprint(state.kind, len(state.content), state.mtime_ns, 0, 0, state.executable)


@dataclass
class Server:
    """The server's tree, with the version and the conflicting contents of each path."""

    tree: Tree = field(default_factory=dict)
    versions: dict[str, str] = field(default_factory=dict)
    conflicts: dict[str, set[bytes]] = field(default_factory=dict)
    _numbers: count[int] = field(default_factory=lambda: count(1))

    def put(self, path: str, state: State, base: str) -> bool:
        """Store a file, symlink or folder. Return False if another entry is in the way."""
        old = self.tree.get(path)
        if not has_valid_ancestors(self.tree, path):
            return False
        if state == FOLDER:
            if old not in {None, FOLDER}:
                return False
        else:
            if old == FOLDER:
                return False
            if old is not None and base != self.versions[path]:
                self.conflicts.setdefault(path, set()).add(old.content)
            self.versions[path] = f"v{next(self._numbers)}"
        for folder in ancestors(path):
            self.tree[folder] = FOLDER
        self.tree[path] = state
        return True

    def delete(self, path: str, base: str | None) -> bool:
        """Delete a path, unless its version was not seen or it is a non-empty folder."""
        old = self.tree.get(path)
        if old is None:
            return True
        if old == FOLDER:
            if base or descendants(self.tree, path):
                return False
        elif base is not None and base != self.versions[path]:
            return False
        del self.tree[path]
        self.versions.pop(path, None)
        return True

    def remote_state(self, path: str) -> RemoteState | None:
        state = self.tree.get(path)
        if state is None:
            return None
        if state == FOLDER:
            return RemoteState(Kind.DIRECTORY)
        version = self.versions[path]
        bits = (state.executable, state.mtime_ns, version, version)
        return RemoteState(state.kind, state.content, len(state.content), b"", *bits)


@dataclass
class Client:
    """A client's local tree and its synced state."""

    server: Server
    chance: random.Random
    policy: SyncPolicy = field(default_factory=SyncPolicy)
    tree: Tree = field(default_factory=dict)
    synced: dict[str, SyncedState] = field(default_factory=dict)
    clashes: set[str] = field(default_factory=set)

    def plan(self) -> Plan:
        """Return the plan of a sync pass, with the paths added in random order."""
        planner = Planner(self.policy)
        paths = [*(self.tree.keys() | self.synced.keys() | self.server.tree.keys())]
        self.chance.shuffle(paths)
        for path in paths:
            synced, local, remote = (
                self.synced.get(path),
                self.tree.get(path),
                self.server.remote_state(path),
            )
            found = self._local_change(path, synced, local)
            is_known = self._is_remote_unchanged(synced, remote)
            if found is not None or not is_known:
                planner.add_path(path, synced, found, UNCHANGED if is_known else remote)
        plan = planner.finish()
        self.clashes = {problem.path for problem in plan.problems}
        return plan

    def run(self) -> bool:
        """Run one sync pass. Return True if it changed nothing."""
        before = self._snapshot()
        plan = self.plan()
        for path, synced in plan.state_updates.items():
            self._record_synced(path, synced)
        if self.chance.random() < 0.5:
            self._push(plan)
            self._pull(plan)
        else:
            self._pull(plan)
            self._push(plan)
        return self._snapshot() == before

    def _snapshot(self) -> object:
        return (
            dict(self.tree),
            dict(self.synced),
            dict(self.server.tree),
            dict(self.server.versions),
        )

    def _record_clash(self, path: str) -> None:
        """Record that an entry and a non-empty folder compete for the same name."""
        self.clashes.update((path, *ancestors(path)))

    @staticmethod
    def _local_change(
        path: str, synced: SyncedState | None, local: State | None
    ) -> LocalChange | None:
        if local is None:
            return None if synced is None else LocalChange(path, None, synced, was_looked_up=True)
        fingerprint = fingerprint_of(local)
        is_like = synced is not None and synced.fingerprint == fingerprint
        if is_like and synced is not None and synced.content == local.content:
            return None
        content, target = None, ""
        if local.kind is Kind.FILE:
            content = Content(local.content, len(local.content), b"")
        elif local.kind is Kind.SYMLINK:
            target = local.content.decode()
        return LocalChange(path, fingerprint, synced, content, target)

    @staticmethod
    def _is_remote_unchanged(synced: SyncedState | None, remote: RemoteState | None) -> bool:
        if synced is None or remote is None:
            return synced is None and remote is None
        return (synced.kind, synced.version) == (remote.kind, remote.version)

    # Local changes

    def _pull(self, plan: Plan) -> None:
        early: list[Download] = []
        late: list[Download] = []
        for download in plan.downloads:
            was_folder = (
                download.fingerprint is not None and download.fingerprint.kind is Kind.DIRECTORY
            )
            is_late = was_folder and download.remote.kind != Kind.DIRECTORY
            (late if is_late else early).append(download)
        for download in early:
            if download.remote.kind == Kind.DIRECTORY:
                self._download(download)
        leaves = [download for download in early if download.remote.kind != Kind.DIRECTORY]
        self.chance.shuffle(leaves)
        for download in leaves:
            self._download(download)
        self._delete_local(plan.local_deletes)
        self.chance.shuffle(late)
        for download in late:
            self._download(download)

    def _download(self, download: Download) -> None:
        path, state = download.path, download.remote.state
        old = self.tree.get(path)
        if not has_valid_ancestors(self.tree, path):
            self._record_clash(path)
            return
        if (None if old is None else fingerprint_of(old)) != download.fingerprint:
            return
        if old == FOLDER != state and descendants(self.tree, path):
            self._record_clash(path)
            return
        for folder in ancestors(path):
            self.tree.setdefault(folder, FOLDER)
        self.tree[path] = state
        version = download.remote.version
        self._record_synced(
            path,
            SyncedState(
                fingerprint_of(state), state.mtime_ns, state.content, b"", version, version
            ),
        )

    def _delete_local(self, removes: list[DeleteLocal]) -> None:
        leaves = [step for step in removes if step.fingerprint.kind is not Kind.DIRECTORY]
        self.chance.shuffle(leaves)
        inner = [step for step in removes if step.fingerprint.kind is Kind.DIRECTORY]
        inner.sort(key=lambda step: step.path.split("/"), reverse=True)
        for step in (*leaves, *inner):
            old = self.tree.get(step.path)
            if old == FOLDER and descendants(self.tree, step.path):
                continue
            if old is None or fingerprint_of(old) == step.fingerprint:
                self.tree.pop(step.path, None)
                self._record_synced(step.path, None)

    # Remote changes

    def _push(self, plan: Plan) -> None:
        self._delete_remote(plan.remote_deletes)
        folders = [upload for upload in plan.uploads if upload.fingerprint.kind is Kind.DIRECTORY]
        leaves = [
            upload for upload in plan.uploads if upload.fingerprint.kind is not Kind.DIRECTORY
        ]
        self.chance.shuffle(leaves)
        for upload in (*folders, *leaves):
            self._upload(upload)

    def _delete_remote(self, drops: list[DeleteRemote]) -> None:
        for drop in sorted(drops, key=lambda one: one.path.split("/"), reverse=True):
            is_folder = drop.kind is Kind.DIRECTORY
            remote = self.server.tree.get(drop.path)
            if remote is not None and is_folder != (remote == FOLDER):
                continue
            if self.server.delete(drop.path, None if is_folder else drop.base):
                self._record_synced(drop.path, None)

    def _upload(self, upload: Upload) -> None:
        state = self.tree.get(upload.path)
        if state is None or fingerprint_of(state) != upload.fingerprint:
            return
        if self.server.tree.get(upload.path) == FOLDER != state:
            # An empty remote folder is replaced only if this client deleted the folder.
            is_ours = upload.synced is not None and upload.synced.kind is Kind.DIRECTORY
            if not (is_ours and self.server.delete(upload.path, None)):
                self._record_clash(upload.path)
                return
        is_leaf = self.server.tree.get(upload.path) not in {None, FOLDER}
        if is_leaf and state == FOLDER and not self.server.delete(upload.path, upload.base):
            self._record_clash(upload.path)
            return
        if self.server.put(upload.path, state, upload.base):
            version = self.server.versions.get(upload.path, "")
            fields = (state.mtime_ns, state.content, b"", version, version)
            self._record_synced(upload.path, SyncedState(fingerprint_of(state), *fields))
        else:
            self._record_clash(upload.path)

    def _record_synced(self, path: str, synced: SyncedState | None) -> None:
        if synced is None:
            self.synced.pop(path, None)
        else:
            self.synced[path] = synced
