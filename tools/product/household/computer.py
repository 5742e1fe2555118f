"""A computer of the household: a home, perhaps a second synced folder, and its client."""

import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from aeorsync.device.folder.ledger.registry import FolderRegistry
from tools.folders.trees import walk
from tools.product.household.model import DOCUMENTS, Household, owner_of
from tools.product.scripts import SHARED_TOP, is_within, parent_of
from tools.product.site import Account


class Computer:
    """One person's computer, set up as in the Guide's page about households.

    Attributes:
        is_away: Whether it skips its syncs, until its owner uses it again.
        may_ask: Whether an action since its last sync has deleted or exposed a file.
        has_leftovers: Whether it has lost its records while it had files that are gone elsewhere.
    """

    def __init__(self, person: str, account: Account, *, has_documents: bool) -> None:
        self.person, self.account, self.name = person, account, account.home.name
        self.home = account.home / "aeorsync"
        self.documents = account.home / DOCUMENTS if has_documents else None
        self.is_away = self.may_ask = self.has_leftovers = False
        self.watcher: subprocess.Popen | None = None
        account.rely_on_login()

    # The disk

    def local(self, path: str) -> Path:
        """Return where this computer has a path of the server."""
        owner = owner_of(path)
        inner = path.removeprefix(f"/{owner}/")
        if owner != self.person:
            return self.home / parent_of(SHARED_TOP) / owner / inner
        if self.documents and is_within(inner, DOCUMENTS):
            return self.account.home / inner
        return self.home / inner

    def files(self) -> dict[str, str]:
        """Return the hash of each file in the synced folders, by its local path."""
        return {
            str(folder / path): leaf.content
            for folder in filter(None, (self.home, self.documents))
            for path, leaf in walk(folder).items()
            if leaf.kind == "file"
        }

    def expected_files(self, model: Household) -> dict[str, str]:
        return {
            str(self.local(path)): content
            for path, content in model.files.items()
            if self.person in model.readers_of(path)
        }

    # The client

    def set_up(self) -> Iterator[subprocess.CompletedProcess]:
        """Sign in, add the folders, and yield the result of each first sync."""
        self.account.require("login", self.account.url, "--key", self.account.key)
        yield self.account.run("add", self.home, "--home", "--no-service", "--yes")
        if self.documents:
            self.documents.mkdir(exist_ok=True)
            yield self.account.run("add", self.documents, "--no-service", "--yes")

    def lose(self, *directories: str) -> None:
        for directory in directories:
            shutil.rmtree(self.account.home / directory)

    def statuses(self) -> list[dict[str, Any]]:
        return json.loads(self.account.run("sync", "status", "--json").stdout)["folders"]

    def peek_states(self) -> set[str]:
        """Return the states and kinds of problems of all folders, cheaply enough for polling."""
        notes = [note for _, note in FolderRegistry(self.account.home / "state/aeorsync").all()]
        reasons = {problem.why for note in notes for problem in note.problems}
        return reasons | {note.state.value for note in notes}

    def start_watching(self) -> None:
        with (self.account.home / "sync.log").open("wb") as log:
            self.watcher = subprocess.Popen(
                [*self.account.program, "sync", "--all", "--watch"],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=self.account.environment,
                umask=0o022,
            )

    @contextmanager
    def stopped(self) -> Iterator[None]:
        was_watching = bool(self.watcher)
        self.close()
        yield
        if was_watching:
            self.start_watching()

    def close(self) -> None:
        if self.watcher:
            self.watcher.kill()
            self.watcher.wait()
            self.watcher = None
