"""Syncs folders: does the work of ``aeorsync sync``.

Each folder has a `FolderKeeper`. They run side by side in one event loop; if one has to stop, it
reports the reason and the others go on. A keeper

    syncs     opens the server, the folder and the ledger, makes passes, returns an exit code
    asks      before a mass deletion, if there is a terminal; without one it stops
    notes     the status of the folder, at most once a second, for ``aeorsync sync status``

*Ctrl-C*, *SIGTERM* and a closed terminal cancel the keepers. They finish what they are writing;
the next run does the rest. A second Ctrl-C ends the process at once.

First a keeper finds its record. The agreed state of a folder belongs to a cluster
(`folder.ledger.registry`). If the address was used for the folder before, the recorded cluster is
taken: every answer about changes names the cluster again, and is checked
(`folder.observe.changes`). For any other address, the server is asked before any record is opened.
A folder that was renamed or moved, or goes by several names, keeps its record (`disk.identity`).
"""

import asyncio
import re
import signal
import sqlite3
import sys
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import AsyncExitStack, closing, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, Final, TypeVar

import msgspec
import uvloop
from msgspec.structs import replace

from aeorsync.cli.output import hints
from aeorsync.cli.output.confirm import agrees
from aeorsync.cli.sync.marking import mark_private
from aeorsync.cli.sync.overlaps import put_sign, refuse_others, refuse_overlaps
from aeorsync.cli.sync.screen import Screen, screen_for
from aeorsync.cli.sync.status_notes import StatusWriter
from aeorsync.client.call import PATIENCE_S
from aeorsync.client.folder_client import FolderClient
from aeorsync.client.private.roots import find_root
from aeorsync.config.folders import SyncFolder
from aeorsync.config.settings import Exit, Target, target
from aeorsync.config.target import is_stored
from aeorsync.config.xdg import home
from aeorsync.errors import (
    AeorError,
    BusyError,
    CorruptError,
    DeniedError,
    ForgedError,
    OtherFolderError,
    PassphraseError,
    StartupError,
    UnauthorizedError,
    UnavailableError,
    UnconfirmedError,
    UntrustedError,
)
from aeorsync.folder.disk import identity
from aeorsync.folder.disk.root import RootGoneError
from aeorsync.folder.ledger.database import LedgerFile, RecordsError, RecordsLostError
from aeorsync.folder.ledger.lock import KeeperLock
from aeorsync.folder.ledger.private_key import read_key
from aeorsync.folder.ledger.registry import FolderRecord, FolderRegistry, Note, State, SyncedWith
from aeorsync.folder.model import events
from aeorsync.folder.model.events import Event, Offline, Online, Outcome, Report
from aeorsync.folder.model.remote import Scope
from aeorsync.folder.observe.changes import OtherClusterError, is_known_by
from aeorsync.folder.observe.private_folders import PrivateFolderError, PrivateFolders
from aeorsync.folder.plan.deletion_limit import MassDeletionError
from aeorsync.folder.session import FolderSync, Status
from aeorsync.runtime import bridge, randomness
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.runtime.concurrency.task_group import end
from aeorsync.runtime.resources import keep_spare, search_seldom, share_arenas

if TYPE_CHECKING:
    from aeorsync.client.private.server import PrivateServer


T = TypeVar("T")

# The first match counts, because some of these classes are subclasses of others.
_CODES: Final[tuple[tuple[type[AeorError], Exit], ...]] = (
    (MassDeletionError, Exit.MASS_DELETION),
    (OtherClusterError, Exit.FOLDER_GONE),
    (RootGoneError, Exit.FOLDER_GONE),
    (OtherFolderError, Exit.FOLDER_GONE),
    (PassphraseError, Exit.LOCKED),
    (ForgedError, Exit.PROBLEMS),
    (BusyError, Exit.DATA_LOCKED),
    (CorruptError, Exit.DAMAGED),
    (RecordsError, Exit.PROBLEMS),
    (UnavailableError, Exit.NODE_UNREACHABLE),
    (UnconfirmedError, Exit.NODE_UNREACHABLE),
    (UnauthorizedError, Exit.NODE_REFUSED),
    (DeniedError, Exit.NODE_REFUSED),
)
_ANEW: Final = (
    "If that is as it should be: aeorsync sync forget FOLDER, then sync it again with --private;"
    " both sides are joined then, and nothing is deleted"
)
_WATCHING_S: Final = 1.0
"""How long a call waits for an unreachable server with ``--watch``, where the folder client itself
reports that and tries again."""
_LOGIN_S: Final = 2.0
"""How often a folder whose key was refused looks whether somebody has logged in again."""
_WORST_FIRST: Final = (
    Exit.FAILED,
    Exit.CONFIG,
    Exit.DAMAGED,
    Exit.DATA_UNUSABLE,
    Exit.DATA_LOCKED,
    Exit.FOLDER_GONE,
    Exit.LOCKED,
    Exit.MASS_DELETION,
    Exit.NODE_REFUSED,
    Exit.NODE_UNREACHABLE,
    Exit.PROBLEMS,
    Exit.CONFLICTS,
    Exit.OK,
)
BASE_S: Final = 0.5
CAP_S: Final = 60.0


class SyncOptions(msgspec.Struct, frozen=True, kw_only=True):
    """Options for all folders of one command, by their flags."""

    key: str | None = None
    watch: bool = False
    dry_run: bool = False
    as_json: bool = False
    quiet: bool = False


def run(folders: Sequence[SyncFolder], how: SyncOptions) -> int:
    """Sync folders until that is done or the process is stopped.

    Returns the exit code of the folder with the worst status.
    """
    screen = screen_for(as_json=how.as_json, quiet=how.quiet, names=len(folders))
    places = FolderRegistry(home("XDG_STATE_HOME"))
    keepers = []
    for folder in folders:
        inner = [one.local for one in folders if one.is_private_in(folder)]
        keepers.append(FolderKeeper(folder, how, places, screen, inner))
    if not how.dry_run:
        PrivateFolders(home("XDG_STATE_HOME")).mark_recorded()
    with screen:
        share_arenas()
        keep_spare()
        search_seldom()
        return uvloop.run(_run(keepers, how))


async def _run(keepers: "Sequence[FolderKeeper]", how: SyncOptions) -> int:
    stopped: list[signal.Signals] = []
    tasks = [asyncio.create_task(keeper.keep()) for keeper in keepers]
    loop = asyncio.get_running_loop()

    def stop(number: signal.Signals) -> None:
        stopped.append(number)
        # A second signal ends the process at once; the next run recovers.
        loop.remove_signal_handler(number)
        signal.signal(number, signal.SIG_DFL)
        for task in tasks:
            task.cancel()

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        loop.add_signal_handler(number, stop, number)
    results = await asyncio.gather(*tasks, return_exceptions=True)
    bugs = [result for result in results if isinstance(result, Exception)]
    if bugs:
        raise bugs[0]
    if stopped:
        # For a service manager, stopping a watching process is a success.
        is_service = how.watch and stopped[0] is signal.SIGTERM
        return Exit.OK if is_service else Exit.INTERRUPTED
    codes = [result for result in results if isinstance(result, int)]
    others = [code for code in codes if code not in _WORST_FIRST]
    return next(code for code in (*others, *_WORST_FIRST) if code in codes)


class FolderKeeper:
    """Syncs one folder, sends its events to a screen, and notes its status."""

    def __init__(
        self,
        folder: SyncFolder,
        how: SyncOptions,
        places: FolderRegistry,
        screen: Screen,
        inner_private: Sequence[Path] = (),
    ) -> None:
        """``inner_private`` are private folders inside this one that start at the same time."""
        self._inner_private = inner_private
        self._folder = folder
        self._how = how
        self._screen = screen
        self._name = str(folder.local)
        self._places = places
        self._private_folders = PrivateFolders(home("XDG_STATE_HOME"), inner_private)
        self._done = 0
        self._has_kept = False
        self._pass_ended = asyncio.Event()
        self._told: dict[str, events.Problem] = {}
        self._take_up(places.place(folder.local, folder.remote.url, folder.remote.path))

    async def keep(self) -> int:
        """Sync the folder until that is done, and return the exit code."""
        try:
            code = await self._keep_on()
        except asyncio.CancelledError:
            if not self._how.watch:
                text = f"after {self._done} changes; the next run goes on from there"
                self._screen.ended(self._name, "stopped", Exit.INTERRUPTED, text)
            raise
        except AeorError as error:
            code, reason = exit_code(error), error.message
            if isinstance(error, UnauthorizedError) and is_stored(self._node()):
                reason = hints.shut_out(self._node())
            elif isinstance(error, UnauthorizedError | DeniedError):
                reason = hints.refusal(self._node(), error, reason)
            elif isinstance(error, UntrustedError) and error.is_unknown:
                reason = hints.unknown_authority(self._node())
            elif isinstance(error, OtherFolderError) and not isinstance(error, PrivateFolderError):
                reason += f". {_ANEW}"
            is_offline = code == Exit.NODE_UNREACHABLE
            # What another process notes of the same folder is the truth.
            is_taken = isinstance(error, BusyError) and self._place.is_running
            # A mistyped path must not leave a second record of a private folder.
            is_mistake = isinstance(error, PrivateFolderError) and not self._place.ledger.exists()
            if not (is_taken or is_mistake):
                await self._stopped(State.OFFLINE if is_offline else State.STOPPED, reason, code)
            self._screen.ended(self._name, "stopped", code, reason)
        except Exception as error:
            # The command reports it only at its end, which watched folders beside it put off.
            reason = f"{type(error).__name__}: {error}"
            await self._stopped(State.STOPPED, reason, Exit.FAILED)
            self._screen.ended(self._name, "stopped", Exit.FAILED, reason)
            raise
        else:
            self._screen.ended(self._name, self._status.note.state.value, code, "")
        return code

    def _take_up(self, place: FolderRecord, cluster: str = "") -> None:
        """Use a record of the folder, and its last status note."""
        self._place = place
        self._status = StatusWriter(place, self._folder, cluster, is_real=not self._how.dry_run)

    def _node(self) -> Target:
        return target(self._folder.remote.url, self._how.key, profile=self._folder.profile)

    async def _keep_on(self) -> int:
        """Keep the folder; begin anew where that is all that a person would do."""
        while True:
            node = self._node()
            try:
                return await self._keep()
            except RecordsLostError as error:
                self._report(events.Noted("", error.message))
            except UnauthorizedError:
                if not self._has_kept or not is_stored(node):
                    raise
                reason = f"{hints.shut_out(node)}; after that it goes on by itself"
                self._report(events.Offline(reason, _LOGIN_S))
                await self._status.write()
                while self._node().key == node.key:  # noqa: ASYNC110 - another process logs in
                    await asyncio.sleep(_LOGIN_S)

    async def _keep(self) -> int:
        node = self._node()
        async with AsyncExitStack() as stack:
            patience_s = _WATCHING_S if self._how.watch else PATIENCE_S
            client = FolderClient(
                node.url,
                node.key,
                authorities=node.cluster_ca,
                patience_s=patience_s,
                consistency=self._folder.consistency,
            )
            await stack.enter_async_context(client)
            is_once = self._how.dry_run or not self._how.watch
            self._take_up(
                *await look_up_cluster(
                    self._places, self._folder, client, self._wait, waits=not is_once
                )
            )
            private = await self._open_private(client, waits=not is_once)
            root, ledger = self._folder.local, self._place.ledger
            if self._how.dry_run:
                await bridge.run(self._refuse_overlaps)
                scratch = stack.enter_context(TemporaryDirectory(prefix="aeorsync-plan-"))
                root, ledger = await bridge.run(stand_in, root, ledger, Path(scratch))
            else:
                self._prepare()
                if private is not None:
                    await bridge.run(self._mark_private)
                # Before the first pass, which drops the records that a warning is based on.
                for inner in self._inner_private:
                    if await bridge.run(inner.is_dir):
                        await bridge.run(self._mark, inner)
                # Before the look at others: of two that begin at once, one sees the other.
                await bridge.run(stack.enter_context, self._place.running())
                await bridge.run(self._refuse_overlaps)
                await bridge.run(put_sign, self._folder, self._place, self._status.note)
                server = self._status.note.cluster or self._folder.remote.url
                lock = await bridge.run(KeeperLock, root, f"{server}\0{self._folder.remote.path}")
                stack.callback(lock.release)
                await bridge.run(self._places.tidy, self._place, self._status.note)

            outputs = [] if is_once else await bridge.run(_own_output, root)
            options = self._folder.options(self._folder.max_delete, dry_run=self._how.dry_run)
            options = replace(options, exclude=(*options.exclude, *outputs))
            self._status.set(options=SyncedWith.of(options))
            path = self._folder.remote.path
            while True:
                sync = FolderSync(
                    root,
                    client,
                    path,
                    options,
                    ledger,
                    private=private,
                    private_folders=self._private_folders,
                )
                try:
                    return await self._passes(sync, is_once=is_once)
                except MassDeletionError as error:
                    if not await self._agrees(error):
                        raise
                    options = replace(options, agreed=options.agreed | error.paths)

    async def _open_private(self, client: FolderClient, *, waits: bool) -> "PrivateServer | None":
        """Return the private folder that is synced; None for a plain one."""
        folder, place = self._folder, self._place
        notes = [note for _, note in self._places.of(folder.local, folder.remote.path)]
        was_private = any(note.is_private for note in (self._status.note, *notes))
        enclosing = await bridge.run(self._private_folders.enclosing, folder.local)
        is_plain = not (folder.private or was_private or enclosing or read_key(place.folder))
        find = partial(find_root, client, folder.remote.path)
        if is_plain and (
            place.ledger.exists() or await patiently(find, self._wait, waits=waits) is None
        ):
            return None
        from aeorsync.cli.sync.private import open_private  # noqa: PLC0415  # loads the ciphers

        opening = partial(
            open_private,
            folder,
            place,
            client,
            self._screen,
            was_private=was_private,
            dry_run=self._how.dry_run,
        )
        private = await patiently(opening, self._wait, waits=waits)
        if private is None and enclosing is not None:
            raise PrivateFolderError(folder.local, enclosing)
        self._status.set(is_private=private is not None)
        return private

    def _mark_private(self) -> None:
        """Mark the folder on disk, before anything is downloaded into it. Blocking."""
        local = self._folder.local
        # After the first sync, another directory may be at its path: that of an unmounted disk.
        if not self._place.ledger.exists() or self._private_folders.is_private(local):
            self._mark(local)

    def _mark(self, local: Path) -> None:
        for warning in mark_private(local, self._places):
            self._report(events.Noted("", warning))

    async def _passes(self, sync: FolderSync, *, is_once: bool) -> int:
        async with sync, self._status.writing(sync.status):
            if not is_once:
                await first_of(sync.watch(self._report), self._beware())
            outcome = await sync.run_once(self._report)
            return code_of(outcome, sync.status())

    async def _beware(self) -> None:
        """Stop once another user keeps a folder around this one; he may have begun later."""
        while True:
            await self._pass_ended.wait()
            self._pass_ended.clear()
            await bridge.run(self._refuse_others)

    def _refuse_overlaps(self) -> None:
        refuse_overlaps(self._places, self._folder, self._place, self._status.note)
        self._refuse_others()

    def _refuse_others(self) -> None:
        own = {record.folder.name for record, _ in self._places.all()}
        refuse_others(self._folder, self._status.note, own)

    def _prepare(self) -> None:
        """Create the folder and its record before the first sync."""
        try:
            self._place.make()
            if not self._place.ledger.exists():
                # Only before the first sync: later, a missing folder means an unmounted disk.
                self._folder.local.mkdir(parents=True, exist_ok=True)
        except FileExistsError as error:
            if self._folder.local.is_symlink() and not self._folder.local.exists():
                place = self._folder.local.readlink()
                text = (
                    f"{self._folder.local} leads to {place}, which is not there: is its disk"
                    " mounted? Nothing was changed"
                )
                raise RootGoneError(text) from error
            text = f"{self._folder.local} is a file, not a folder; to send it: aeorsync put"
            raise StartupError(text, Exit.DATA_UNUSABLE) from error
        except OSError as error:
            text = f"cannot make {error.filename or self._folder.local}: {error.strerror}"
            raise StartupError(text, Exit.DATA_UNUSABLE) from error

    def _wait(self, event: Event) -> None:
        """Report that the server cannot be reached, before its cluster is known."""
        self._report(event)
        with suppress(OSError):
            self._place.make()
            self._place.write(self._status.note)

    def _report(self, event: Event) -> None:
        # The note is updated first, because a program that gets the event may read the status.
        self._status.take(event)
        self._screen.event(self._name, event)
        match event:
            case events.Uploaded() | events.Downloaded() | events.Deleted() | events.Moved():
                self._done += 1
            case events.Mended(path):
                self._told.pop(path, None)
            case events.PassEnded(outcome):
                self._has_kept = True
                self._pass_ended.set()
                problems = {problem.path: problem for problem in outcome.problems}
                has_news = outcome.changes or not problems.items() <= self._told.items()
                self._told |= problems
                if has_news or not self._how.watch:
                    count = self._status.note.conflict_count
                    self._screen.summary(self._name, outcome, count)
            case _:
                pass

    async def _agrees(self, error: MassDeletionError) -> bool:
        """Ask at the terminal whether a mass deletion may happen; False without a terminal."""
        if self._how.as_json or not is_somebody_there():
            return False
        question = f"{self._name}: {error.message}\nDelete them all the same?"
        with self._screen.paused():
            return await bridge.run(agrees, question)

    async def _stopped(self, state: State, reason: str, code: int) -> None:
        since = self._status.note.offline_since or SystemClock().now_ms()
        is_offline = state is State.OFFLINE
        self._status.set(
            state=state,
            reason=reason,
            exit_code=code,
            offline_since=since if is_offline else 0,
        )
        if not self._how.dry_run:
            with suppress(OSError):
                await bridge.run(self._place.make)
        await self._status.write()


def _own_output(root: Path) -> list[str]:
    """Return patterns for the files in a folder that this process prints to, as ``nohup.out``.

    To send one would print another line into it, without end.
    """
    found = set()
    for number in (1, 2):
        with suppress(OSError, ValueError):
            path = Path(f"/proc/self/fd/{number}").readlink().relative_to(root.resolve())
            found.add(path.as_posix())
    return [
        "/" + re.sub(r"[][*?\\ ]", r"\\\g<0>", one) for one in sorted(found) if one.isprintable()
    ]


async def first_of(*work: Coroutine[Any, Any, None]) -> None:
    """Run all until one ends, then cancel the others; raise what it has raised."""
    tasks = [asyncio.create_task(one) for one in work]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
    finally:
        await end(tasks)


def stand_in(root: Path, ledger: Path, scratch: Path) -> tuple[Path, Path]:
    """Return a folder and a ledger for a dry run, which changes neither of the real ones.

    The ledger is copied to ``scratch``, so that a dry run works while another process syncs the
    folder. A folder that does not exist yet is replaced by an empty one.
    """
    if ledger.exists():
        try:
            with (
                closing(sqlite3.connect(ledger)) as old,
                closing(sqlite3.connect(scratch / ledger.name)) as new,
            ):
                old.backup(new)
        except sqlite3.Error as error:
            LedgerFile(ledger, only_reads=True).close()  # raises if the ledger itself is at fault
            text = f"cannot copy {ledger} to {scratch} for the dry run: {error}"
            raise StartupError(text, Exit.DATA_UNUSABLE) from error
    elif not root.exists():
        root = scratch / "empty"
        root.mkdir()
    return root, scratch / ledger.name


def is_somebody_there() -> bool:
    """Whether there is a terminal at which a person can be asked."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def exit_code(error: AeorError) -> int:
    """Return the exit code for an error of a folder."""
    if isinstance(error, StartupError):
        return error.exit_code
    return next((code for kind, code in _CODES if isinstance(error, kind)), Exit.FAILED)


def code_of(outcome: Outcome, status: Status) -> int:
    """Return the exit code for the result of a pass."""
    if any(problem.why is events.Why.HELD for problem in outcome.problems):
        return Exit.MASS_DELETION
    if outcome.failures:
        return Exit.PROBLEMS
    return Exit.CONFLICTS if status.conflicts or outcome.conflicts else Exit.OK


async def look_up_cluster(
    places: FolderRegistry,
    folder: SyncFolder,
    client: FolderClient,
    report: Report,
    *,
    waits: bool,
) -> tuple[FolderRecord, str]:
    """Return the record of a folder and the name of its cluster, which old servers leave empty.

    With ``waits`` it waits for a server that cannot be reached, and reports that.
    """
    url, path = folder.remote.url, folder.remote.path
    known = await bridge.run(places.of, folder.local, path)
    if not any(note.is_at(url) and place.ledger.exists() for place, note in known):
        known = await bridge.run(_under_other_names, places, folder, known)
    latest = next((one for one in known if one[1].is_at(url)), None)
    # A record without a cluster was last written by an older version. It must not be ignored, so
    # the server is asked whether the record is its own.
    if latest is not None and latest[1].cluster:
        return latest[0], latest[1].cluster
    server = await patiently(client.blob_config, report, waits=waits)
    names = server.cluster, *server.formerly
    for place, note in known:
        if note.cluster and server.cluster:
            is_it = note.cluster in names
        else:
            is_it = note.is_at(url)
            if server.cluster and place.ledger.exists() and not note.is_private:
                is_it |= await is_known_by(client, Scope.of(path), place.ledger, server.cluster)
        if is_it:
            return place, server.cluster
    return places.new(folder.local, server.cluster or url, path), server.cluster


def _under_other_names(
    places: FolderRegistry, folder: SyncFolder, known: list[tuple[FolderRecord, Note]]
) -> list[tuple[FolderRecord, Note]]:
    """Return also the records that this folder has under other paths; these first."""
    found = [
        (place, note)
        for place, note in places.all()
        if note.path == folder.remote.path
        and note.local != str(folder.local)
        and place.ledger.exists()
        and identity.is_under_another_name(place.ledger, Path(note.local), folder.local)
    ]
    return [*found, *known]


async def patiently(ask: Callable[[], Awaitable[T]], report: Report, *, waits: bool) -> T:
    """Ask the server; with ``waits`` again and again, as long as it cannot be reached."""
    failures = 0
    while True:
        try:
            reply = await ask()
        except AeorError as error:
            if not waits or not error.retry or isinstance(error, UntrustedError):
                raise
            failures += 1
            pause = backoff(failures, BASE_S, CAP_S, randomness.fraction())
            report(Offline(error.message, pause))
            await asyncio.sleep(pause)
        else:
            if failures:
                report(Online())
            return reply
