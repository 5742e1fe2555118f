"""A mount of a private folder, which a second computer syncs.

The model is a plain directory that gets the same changes. The two computers take turns, so there
are no conflicts, and each must end up with exactly the files of that directory.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from tests.support.nodes.processes import wait_until
from tools.folders.trees import Tree, differences, digest, walk, without_times
from tools.product.laptop import Laptop
from tools.product.model import InvariantError, Model, can_create, kind_at
from tools.product.mounted_laptop import MountedLaptop
from tools.product.scripts import is_within
from tools.product.site import PASSPHRASE, Account, Deployment

_PATH: Final = "/safe"
_NO_LIMIT: Final = "100%"
_TIMEOUT_S: Final = 60


class PrivateMount:
    """The mount, the other computer, and the directory ``expected``."""

    def __init__(self, site: Deployment, model: Model) -> None:
        def account(name: str) -> Account:
            """It has no `CommandRunner`, because the mount derives the real keys."""
            key = site.account(name, 0, is_limited=False).key
            return Account(site.base / name, site.nodes[0], key, site.ca_file)

        self._model = model
        self.expected = Laptop("expected", account("expected"), False, _NO_LIMIT)  # noqa: FBT003
        self._other = Laptop("other", account("other"), False, _NO_LIMIT)  # noqa: FBT003
        self._mount = MountedLaptop("pia", account("pia"), False, _NO_LIMIT)  # noqa: FBT003
        self._sync_other("--private")
        self._mount.mount(site, _PATH, "--private", AEORSYNC_PASSPHRASE=PASSPHRASE)

    def perform(self, verb: str, *arguments: str) -> None:
        """Perform a step, which is named like a method."""
        getattr(self, verb)(*arguments)

    def save(self, path: str, style: str = "in-place") -> None:
        if self._can_save(path):
            body = self._new_secret(self._model.contents.new())
            self._change(lambda one: one.write(path, body, is_renamed=style != "in-place"))

    def receive(self, *paths: str) -> None:
        """Let the other computer save files, of which the first one has several blocks."""
        self.sync()
        for path in filter(self._can_save, paths):
            contents = self._model.contents
            body = self._new_secret(contents.new_large() if path == paths[0] else contents.new())
            self._other.write(path, body)
            self.expected.write(path, body)
        self._sync_other()
        self._await_mount()

    def append(self, path: str) -> None:
        if self._is_file(path):
            tail = self._new_secret(self._model.contents.new())
            self._change(lambda one: one.append(path, tail), path)

    def chmod(self, path: str, mode: str) -> None:
        if self._is_file(path):
            self._change(lambda one: (one.folder / path).chmod(int(mode, 8)), path)

    def delete(self, path: str) -> None:
        if path in self.expected.entries():
            self._change(lambda one: one.delete(path))

    def rename(self, source: str, target: str) -> None:
        disk = self.expected.tree()
        if source in disk.tree and can_create(disk, target) and not is_within(target, source):
            self._change(lambda one: one.rename(source, target), source)

    def read(self, path: str) -> None:
        if self._is_file(path) and self._is_available(path):
            found, expected = ((one.folder / path).read_bytes() for one in self._both())
            if found != expected:
                raise InvariantError("truth", "a private mount returns wrong bytes", path)

    def pin(self, path: str) -> None:
        if path in self.expected.entries() and not self._mount.is_asleep:
            self._mount.account.require("mount", "pin", self._mount.folder / path)
            if not self._is_local(path):
                raise InvariantError("truth", "a pin does not download its files", path)

    def unpin(self) -> None:
        if self._mount.status()["pinned"]:
            self._mount.account.require("mount", "unpin", self._mount.folder)

    def sleep(self) -> None:
        self._mount.set_asleep(is_asleep=True)

    def crash(self) -> None:
        self._mount.process.kill()
        self._mount.remount()

    def sync(self) -> None:
        """Go online. The other computer must get the expected files."""
        self._mount.set_asleep(is_asleep=False)
        self._mount.process.await_in_sync()
        self._sync_other()
        self._require_expected("the other computer", self._other.entries())

    def finish(self) -> None:
        """Sync, and read everything."""
        self.sync()
        self._require_expected("the mount", walk(self._mount.folder))
        self._mount.close()

    def _both(self) -> tuple[Laptop, Laptop]:
        return self._mount, self.expected

    def _is_file(self, path: str) -> bool:
        return kind_at(self.expected.tree(), path) == "file"

    def _can_save(self, path: str) -> bool:
        return self._is_file(path) or can_create(self.expected.tree(), path)

    def _is_local(self, path: str) -> bool:
        below = (one for one in self.expected.entries() if is_within(one, path))
        return all(map(self._mount.is_local, below))

    def _is_available(self, path: str) -> bool:
        return not self._mount.is_asleep or self._is_local(path)

    def _new_secret(self, body: bytes) -> bytes:
        self._model.secrets[digest(body)] = "private", set()
        return body

    def _change(self, change: Callable[[Laptop], object], needed: str | None = None) -> None:
        """Change the mount and the model, unless the ``needed`` path is unavailable offline."""
        if needed is None or self._is_available(needed):
            for one in self._both():
                change(one)
            self._require_expected("the mount's listing", self._mount.entries())

    def _sync_other(self, *options: str) -> None:
        other = self._other
        words = "sync", other.folder, other.account.url + _PATH, "--max-delete", _NO_LIMIT
        other.account.require(*words, *options, AEORSYNC_PASSPHRASE=PASSPHRASE)

    def _await_mount(self) -> None:
        """Wait until the mount lists the expected files."""

        def is_equal() -> bool:
            return without_times(self._mount.entries()) == without_times(self.expected.entries())

        with suppress(TimeoutError):
            wait_until(is_equal, _TIMEOUT_S)
        self._require_expected("the mount's listing", self._mount.entries())

    def _require_expected(self, name: str, found: Tree) -> None:
        if some := differences(without_times(found), without_times(self.expected.entries())):
            raise InvariantError("convergence", "a private mount differs", f"{name}: {some}")
