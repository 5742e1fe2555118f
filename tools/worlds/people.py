"""Simulated users, who each sync a folder by running `aeorsync sync` in this process."""

import json
import os
import pickle
import shutil
import subprocess
import sys
import unicodedata
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout
from functools import cache, partial
from io import StringIO
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

from typer.main import get_command, get_group

from aeorsync.cli.run import run as run_command
from aeorsync.config.settings import Exit
from tests.support.folders.synced_folders import tree
from tools.folders.trees import TEMP_PREFIX, original_of
from tools.worlds import own_process
from tools.worlds.disks import Disturbance
from tools.worlds.servers import Servers
from tools.worlds.truth import Place, Truth, file_text, link_text

TOP: Final = "/team"
"""The path on the server that all share."""
_MADE_ONCE: Final = {"get_group": cache(get_group), "get_command": cache(get_command)}
"""Typer makes commands anew for each call. Both are kept: the second adds options to the first."""
SIDES: Final = {"local": "here", "remote": "on the server"}
GONE: Final = (Exit.MASS_DELETION, Exit.FOLDER_GONE)
"""Exit codes that ask the user to decide: many deletions, or not the folder it was."""
type Event = dict[str, Any]
"""One line of what ``aeorsync sync --json`` prints."""
type Tell = Callable[[str], None]


class Person:
    """A simulated user with a synced folder, a home directory and a server.

    Attributes:
        name: The user's name.
        folder: The synced folder, which may be moved.
        home: The value of ``$HOME``, which holds the client's records.
        node: Number of the node they sync with.
        key: Their API key.
        flags: Additional arguments for ``aeorsync sync``.
        disturbing: The contexts in which sync passes run, such as a faulty disk or another locale.
        locale: The environment variables of a different locale, or empty for the default.
        form: The Unicode form in which their disk keeps names.
        is_away: Whether the user is offline and does not sync.
        hidden: Path prefixes that are excluded because they belong to someone else or are on
            another disk.
        code: Exit code of their last pass.
        problems: The paths that the last pass reported as not synced.
    """

    def __init__(self, name: str, base: Path, servers: Servers, truth: Truth, tell: Tell) -> None:
        """Make the folder and the home."""
        self.name = name
        self.folder = base / name / "team"
        self.home = base / name / "home"
        self.folder.mkdir(parents=True)
        self.home.mkdir()
        self.servers = servers
        self.truth = truth
        self.tell = tell
        self.node = 0
        self.key = servers.key
        self.top = TOP
        self.flags: tuple[str, ...] = ()
        self.disturbing: list[Disturbance] = []
        self.locale: dict[str, str] = {}
        self.form = "NFC"
        self.is_away = False
        self.hidden: tuple[str, ...] = ()
        self.code = 0
        self.problems: list[str] = []

    # What they do: each is an act that the truth knows

    def at(self, path: str) -> Path:
        """Where a path of the shared folder lies on their disk."""
        return self.folder / unicodedata.normalize(self.form, path)

    def read(self, path: str) -> str:
        """What is in a file."""
        return file_text(self.at(path).read_bytes())

    def write(self, path: str, text: str) -> None:
        """Write a file, as an editor does."""
        self.tell(f"{self.name} writes {text!r} to {path}")
        at = self.at(path)
        if at.exists():
            self._end(path, path, "replaced")
        at.parent.mkdir(parents=True, exist_ok=True)
        new = at.with_name(f"new {at.name}")
        new.write_text(text)
        new.replace(at)
        self.truth.made(self.name, (text, path))

    def write_in_place(self, path: str, text: str) -> None:
        """Write over a file as a database does, which keeps its date."""
        self.tell(f"{self.name} writes {text!r} into {path}, and keeps its date")
        at = self.at(path)
        self._end(path, path, "replaced")
        found = at.stat()
        with at.open("r+") as file:
            file.truncate()
            file.write(text)
        os.utime(at, ns=(found.st_atime_ns, found.st_mtime_ns))
        self.truth.made(self.name, (text, path))

    def delete(self, path: str) -> None:
        """Delete a file or a folder."""
        self.tell(f"{self.name} deletes {path}")
        for one in self._below(path):
            self._end(one, one, "deleted", leaves_none=True)
        self.lose(path)

    def rename(self, path: str, to: str) -> None:
        """Give a file or a folder a new name, which is free."""
        self.tell(f"{self.name} renames {path} to {to}")
        self.truth.renames.append((path, to))
        for one in self._below(path):
            text = self.read(one)
            self._end(one, one, "renamed", leaves_none=True)
            self.truth.made(self.name, (text, to + one.removeprefix(path)))
        self.at(to).parent.mkdir(parents=True, exist_ok=True)
        self.at(path).rename(self.at(to))

    def settle(self, path: str, *, keeps_copy: bool) -> None:
        """End a conflict: keep the file, or the copy beside it, and delete the other one."""
        copies = self.copies(path)
        if not copies:
            return
        [copy, *_] = copies
        gone, kept = (path, copy) if keeps_copy else (copy, path)
        self.tell(f"{self.name} settles the conflict of {path}: deletes {gone!r}")
        self._end(gone, path, "given up")
        self.truth.made(self.name, (self.read(kept), path), is_kept=True)
        self.at(gone).unlink()

    def _end(self, at: str, path: str, how: str, *, leaves_none: bool = False) -> None:
        """End what is in a file; where something disturbs just then, it may come back."""
        self.truth.ended(self.name, (self.read(at), path), how, leaves_none=leaves_none)
        if self.flags or self.disturbing or self.locale or self.key != self.servers.key:
            self.truth.contested.add(path)

    # What happens to their disk: nobody's act

    def lose(self, path: str) -> None:
        """A file or a folder is not there any more."""
        for one in self._below(path):
            self.truth.vanished((self.read(one), one))
        at = self.at(path)
        if at.is_dir() and not at.is_symlink():
            shutil.rmtree(at)
        else:
            at.unlink()

    def respell(self, form: str) -> None:
        """Have a disk that keeps names in another Unicode form."""
        self.form = form
        for at in sorted(self.folder.rglob("*"), reverse=True):
            at.rename(at.with_name(unicodedata.normalize(form, at.name)))

    @contextmanager
    def disturbed(self, disturb: Disturbance) -> Iterator[None]:
        """Have each pass run on a disk that tells less than the truth."""
        self.disturbing.append(disturb)
        try:
            yield
        finally:
            self.disturbing.remove(disturb)

    # What they see

    @property
    def files(self) -> list[str]:
        """Paths of all files that take part, conflict copies aside."""
        return [path for path in self._names() if original_of(path) == path and self.has(path)]

    def has(self, path: str) -> bool:
        """Whether a path takes part in their folder."""
        return not path.startswith(self.hidden)

    def copies(self, path: str) -> list[str]:
        """Paths of the conflict copies of a file."""
        return [one for one in self._names() if original_of(one) == path != one]

    def shown(self) -> set[Place]:
        """All contents in the folder; copies count for the file that they are copies of."""
        return {(text, original_of(path)) for path, text in self._texts() if self.has(path)}

    def _names(self) -> list[str]:
        return [path for path, _ in self._texts()]

    def _below(self, path: str) -> list[str]:
        return [one for one in self._names() if f"{one}/".startswith(f"{path}/") and self.has(one)]

    def _texts(self) -> Iterator[tuple[str, str]]:
        if not self.folder.is_dir():
            return
        for path, (kind, held) in tree(self.folder).items():
            if kind == "folder" or TEMP_PREFIX in path:
                continue
            name = unicodedata.normalize("NFC", path)
            if kind == "link":
                yield name, link_text(str(held))
            elif isinstance(held, tuple):
                yield name, file_text(held[0])

    def is_told(self, path: str) -> bool:
        """Whether their last pass said that a path is not as on the server, and why."""
        return any(f"{path}/".startswith(f"{one}/") for one in self.problems)

    # Their client

    def sync(self, *words: str) -> int:
        """Run ``aeorsync sync``, and again after answering its questions; return its exit code."""
        events = self._sync_once(*words)
        if self._decide_missing(events):
            events = self._sync_once(*words)
        if self._decide_leftovers(events):
            self._sync_once(*words)
        return self.code

    def _decide_missing(self, events: list[dict[str, Any]]) -> bool:
        """Confirm the held deletions of an outdated record if they were meant, or undo them."""
        if not any("--held remote" in str(event) for event in events):
            return False
        missing = self.servers.shown(TOP, self.node) - self.shown()
        if any(one.place in missing and self.name in one.seen for one in self.truth.alive):
            self.run("restore", str(self.folder), "--held", "remote", "--key", self.key, "--yes")
        else:
            self.run("sync", "release", str(self.folder), "--delete-remote")
        return True

    def _decide_leftovers(self, events: list[dict[str, Any]]) -> bool:
        """Delete the withheld files that somebody has ended, and upload the others."""
        asked = (one for one in events if one.get("event") == "problem")
        tops = [one["path"] for one in asked if "--delete-withheld" in one["message"]]
        alive = {one.place for one in self.truth.alive}
        for top in tops:
            wanted = {one for one in self._below(top) if (self.read(one), one) in alive}
            # What the server cannot restore is deleted only by its own name.
            unwanted = sorted({*self._below(top)} - wanted)
            for path in unwanted if wanted else (*unwanted, top):
                self.run("sync", "release", "--delete-withheld", str(self.at(path)))
            self.run("sync", "release", "--withheld", str(self.at(top)))
        return bool(tops)

    def _sync_once(self, *words: str) -> list[dict[str, Any]]:
        url = self.servers.addresses.url(self.node) + self.top
        flags = [*self.flags, *words, "--key", self.key, "--json"]
        with ExitStack() as stack:
            for disturb in self.disturbing:
                stack.enter_context(disturb(self.folder))
            self.code, told = self.run("sync", str(self.folder), url, *flags)
        if self.code == Exit.INTERRUPTED:
            raise KeyboardInterrupt  # a signal for us, which the command has taken for its own
        events = [json.loads(line) for line in told.splitlines() if line.startswith("{")]
        self.problems = [one["path"] for one in events if one.get("event") == "problem"]
        does = " ".join(["syncs", *self.flags, *words])
        self.tell(f"{self.name} {does}: {_summary(self.code, events)}")
        self.truth.saw(self.name, self.shown(), self.servers.shown(TOP, self.node))
        return events

    def forget(self) -> None:
        """Follow the advice of a client that stopped: begin anew."""
        code, output = self.run("sync", "forget", str(self.folder), "--json")
        if "Specify one by its local path or its URL" in output:
            url = self.servers.addresses.url(self.node) + self.top
            code, _ = self.run("sync", "forget", url, "--json")
        self.tell(f"{self.name} forgets the folder: exit code {code}")
        self.excuse_unsent(only="" if self.code in GONE else "replaced")

    def excuse_unsent(self, prefix: str = "", *, only: str = "") -> None:
        """Let the versions return that they have ended, but that the server still has.

        Call it when the evidence for these changes is lost. ``only`` limits it to one action.
        """
        shown = self.servers.shown(TOP, self.node)
        self.truth.unprovable |= {
            version.place
            for version in self.truth.versions
            if version.end.endswith(f"{only} by {self.name}")
            if version.place in shown and version.place[1].startswith(prefix)
        }

    def run(self, *words: str) -> tuple[int, str]:
        """Run a command as they would; returns its exit code and what it printed."""
        if self.locale:
            disks = pickle.dumps([partial(one, self.folder) for one in self.disturbing]).hex()
            command = [sys.executable, "-m", own_process.__name__, disks, *words]
            where = {**os.environ, **environment(self.home), **self.locale}
            done = subprocess.run(command, env=where, capture_output=True, check=False)
            return done.returncode, (done.stdout + done.stderr).decode(errors="replace")
        out, errors = StringIO(), StringIO()
        with (
            patch.multiple("typer.main", **_MADE_ONCE),
            _at_home(self.home),
            redirect_stdout(out),
            redirect_stderr(errors),
        ):
            try:
                code = run_command(words, "aeorsync")
            except SystemExit as end:
                code = end.code if isinstance(end.code, int) else 1
        return code, out.getvalue() + errors.getvalue()


@contextmanager
def _at_home(home: Path) -> Iterator[None]:
    """Have the environment of somebody who is at home there."""
    before = dict(os.environ)
    os.environ.update(environment(home))
    try:
        yield
    finally:
        os.environ.clear()
        os.environ.update(before)


def environment(home: Path) -> dict[str, str]:
    """Variables that say whose records and logins these are."""
    return {
        "HOME": str(home),
        "XDG_CONFIG_HOME": str(home / ".config"),
        "XDG_STATE_HOME": str(home / ".local/state"),
    }


def _summary(code: int, events: Iterable[Event]) -> str:
    """What a pass did, in one line."""
    done = [_fact(one) for one in events]
    return f"exit code {code}; " + (", ".join(one for one in done if one) or "nothing to do")


def _fact(event: Event) -> str:
    """What an event tells a reader; empty for nothing."""
    match event.get("event"):
        case "uploaded" | "downloaded" | "conflicted" | "settled" as what:
            told = f"{what} {event['path']}"
        case "deleted":
            told = f"deleted {event['path']} {SIDES[str(event['side'])]}"
        case "moved":
            told = f"moved {event['source']} to {event['path']}"
        case "problem":
            told = f"{event['why']}: {event['message']}"
        case "pass-started":
            told = ""
        case _:
            told = str(event.get("reason") or event.get("error") or "")
    return told
