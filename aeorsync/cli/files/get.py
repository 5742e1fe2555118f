"""Implements ``aeorsync cat`` and ``aeorsync get``.

For each path, `_Planner` decides what goes where, and only reads. `_Downloader` carries that out.
"""

import re
import stat
import sys
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final, NamedTuple

from aeorsync.cli.amounts import format_moment
from aeorsync.cli.commands import UsageError
from aeorsync.cli.file_client import InProcessNode, ServerPath
from aeorsync.cli.files.backup_conflicts import warn_of_omitted_versions
from aeorsync.cli.files.batches import (
    MISSING_ON_SERVER,
    BatchTransfer,
    is_local_folder,
    list_remote_folder,
    open_local_root,
)
from aeorsync.cli.files.folder_at_time import rewind_listing
from aeorsync.cli.files.hashes import hash_open_file
from aeorsync.cli.files.joining_node import JOINING_TEXT, is_node_joining
from aeorsync.cli.files.target_folder import TargetFolder, create_folders, create_target_folder
from aeorsync.cli.files.transfer_report import (
    ProgressBar,
    TransferJob,
    TransferReport,
    progress_bar,
    run_transfer_jobs,
)
from aeorsync.cli.path_syntax import ends_with_separator, expand_home
from aeorsync.cli.printing import print_remark
from aeorsync.cli.private.checks import PrivateCheck
from aeorsync.cli.private.opening import as_private_client, run_on_paths
from aeorsync.client.base import BaseClient
from aeorsync.client.call import url_path
from aeorsync.client.calls.destinations import (
    Destination,
    NameClashError,
    find_other_spelling,
    impossible_name_reason,
    other_spelling_at,
    require_possible_name,
    same_entry_reason,
)
from aeorsync.client.calls.downloads import download_file, is_other_entry
from aeorsync.client.folder_at_time import FolderAtTime, fetch_folder_at_time
from aeorsync.client.model import Entry
from aeorsync.config.values import CommandError
from aeorsync.core.modes import READ_BITS
from aeorsync.core.paths import is_system
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.download.pull import pull
from aeorsync.device.folder.model.entry_state import to_remote_state
from aeorsync.device.folder.model.local import name, parent
from aeorsync.device.folder.model.remote import RemoteScope, RemoteState
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.top_directory import fetch_closed_bits
from aeorsync.errors import BadRequestError, BusyError, ConflictError, CorruptError
from aeorsync.remote.backup_transport import NO_CONTENT
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.system import files

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.listings import Listing

_JOINING_REASON: Final = (
    f"{JOINING_TEXT}, so files may be missing. Run the same command later, or with another node"
)


@dataclass(frozen=True, slots=True)
class ReadSource:
    """The version, snapshot or fork to read from; all None for the present state."""

    version: str | None = None
    snapshot: str | None = None
    fork: str | None = None


def cat(where: ServerPath, part: str | None, state: ReadSource, at: int | None) -> None:
    """Print a file, or a part of it; ``at`` is the moment to read from."""

    async def work(client: BaseClient) -> None:
        start, stop = 0, None
        path, chosen_state = await _resolve_version_at(client, where.path, state, at)
        chosen = asdict(chosen_state)
        if part is not None:
            entry = await client.stat(path, follow=True, **chosen)
            start, stop = _resolve_byte_range(part, entry.size)
        async with client.open(path, start=start, stop=stop, **chosen) as download:
            async for piece in download:
                await blocking.run(_write_and_flush, sys.stdout.buffer, piece)
        if chosen_state == ReadSource():
            await warn_of_omitted_versions(client, [where])

    run_on_paths([where], work, PrivateCheck.PARENTS)
    sys.stdout.buffer.flush()


def get(  # one parameter per flag
    paths: Sequence[ServerPath],
    output: str | None,
    state: ReadSource,
    at: int | None,
    *,
    force: bool,
    is_quiet: bool,
    as_json: bool,
) -> None:
    """Fetch files and folders; ``at`` is the moment to fetch them from."""
    if state.version is not None and len(paths) > 1:
        raise UsageError("--version applies to a single file")
    report = TransferReport()
    is_backup = isinstance(paths[0].node, InProcessNode)
    with progress_bar(is_quiet=is_quiet) as shown:

        async def work(client: BaseClient) -> None:
            planner = _Planner(client, state, at, output, is_backup=is_backup)
            downloader = _Downloader(client, report, shown, force=force, is_backup=is_backup)
            await _fetch_paths(paths, planner, downloader)
            if at is None and state == ReadSource():
                await warn_of_omitted_versions(client, paths)

        run_on_paths(paths, work, PrivateCheck.MARKER)
    report.print_summary("fetched", as_json=as_json, is_quiet=is_quiet)


async def _fetch_paths(
    paths: Sequence[ServerPath], planner: _Planner, downloader: _Downloader
) -> None:
    """Fetch the folders one by one, and then the files together."""
    is_alone = len(paths) == 1
    jobs: list[TransferJob] = []
    # A path is planned in its turn, because its name can clash with what an earlier one wrote.
    for one in paths:
        match await planner.plan(one.path, is_alone=is_alone):
            case _Refusal(reason):
                downloader.report.problems.append((one.path, reason))
            case _FolderPlan() as folder:
                await downloader.fetch_folder(folder)
            case _FilePlan() as file:
                jobs.append((one.path, await downloader.prepare_file(file)))
    await run_transfer_jobs(jobs, downloader.report, raise_errors=is_alone)


# Deciding


class _Refusal(NamedTuple):
    """The name of a path on the server cannot be used locally."""

    reason: str


class _FilePlan(NamedTuple):
    """A file that the user has named, the version to read, and its local path."""

    entry: Entry
    source: ReadSource
    to: Path


class _FolderPlan(NamedTuple):
    """The contents of the server's folder ``path``, which go into the local folder ``to``.

    Attributes:
        entries: What to fetch, by path in the folder.
        earlier_versions: For ``--at``, the path and version to read, by path on the server.
        closed: The permission bits to clear on a new local folder (`core.modes`).
        problems: The paths on the server that are left out, each with the reason.
        forged: Likewise, for files that fail authentication.
        has_namesake: Whether ``to`` has a subfolder of this folder's name, which causes a warning.
        may_lack_files: Whether the node was in its first sync when it listed the folder.
    """

    path: str
    to: Path
    source: ReadSource
    entries: dict[str, RemoteState]
    earlier_versions: dict[str, tuple[str, str]]
    closed: int
    problems: list[tuple[str, str]]
    forged: list[tuple[str, str]]
    has_namesake: bool
    may_lack_files: bool = False

    def locate(self, path: str) -> tuple[str, ReadSource]:
        """Return the path and the version from which to read one of the files."""
        location, version = self.earlier_versions.get(path, (path, self.source.version))
        return location, replace(self.source, version=version)


@dataclass(frozen=True, slots=True)
class _Planner:
    """Decides what one ``aeorsync get`` fetches, and where to. It changes nothing."""

    client: BaseClient
    source: ReadSource
    at: int | None = None
    output: str | None = None
    is_backup: bool = False

    async def plan(self, path: str, *, is_alone: bool) -> _FilePlan | _FolderPlan | _Refusal:
        """Decide on a path that the user has named."""
        client, at = self.client, self.at
        earlier = None if at is None else await fetch_folder_at_time(client, path, at)
        if earlier is None:
            location, source = await _resolve_version_at(client, path, self.source, at)
            entry = await client.stat(location, follow=True, **asdict(source))
            if not entry.is_folder:
                to = await self._choose_target(path, is_folder=False, is_alone=is_alone)
                return to if isinstance(to, _Refusal) else _FilePlan(entry, source, to)
        to = await self._choose_target(path, is_folder=True, is_alone=is_alone)
        if isinstance(to, _Refusal):
            return to
        is_joining = not self.is_backup and await is_node_joining(client)
        folder = await self.plan_folder(path, to, earlier)
        return folder._replace(may_lack_files=is_joining)

    async def _choose_target(
        self, path: str, *, is_folder: bool, is_alone: bool
    ) -> Path | _Refusal:
        """Return the local path for a file, or for the contents of a folder.

        ``output`` is a folder to put it into if there are several paths, or if a file is fetched
        and ``output`` exists as a folder or ends with a slash. Otherwise it is the new name.
        """
        output, own = self.output, name(path)
        to = Path() if output is None else expand_home(Path(output))
        is_into = (
            output is None
            or not is_alone
            or (not is_folder and (ends_with_separator(output) or is_local_folder(to)))
        )
        if not is_into:
            return to
        if not own:
            return to if is_folder or output is not None else Path("root")
        if reason := impossible_name_reason(own):
            return _Refusal(f"{reason}. To choose another name, fetch it alone with -o NAME")
        other, source = None, self.source
        with suppress(OSError):  # the download reports what is wrong with the folder
            other = other_spelling_at(Destination(to / own))
        if other and await is_other_entry(
            self.client, path, other, snapshot=source.snapshot, fork=source.fork
        ):
            return _Refusal(same_entry_reason(other))
        return to / own

    async def plan_folder(
        self, path: str, to: Path, earlier: FolderAtTime | None = None
    ) -> _FolderPlan:
        """Decide on the contents of a folder, or on what they were ``earlier``."""
        path = path if earlier else await self._resolve_real_path(path)
        found, scope = await self._list_folder(path), RemoteScope.from_path(path)
        if self.is_backup and path == "/":
            found = {key: state for key, state in found.items() if not is_system(f"/{key}")}
        problems: list[tuple[str, str]] = []
        earlier_versions = {}
        if earlier is not None:
            earlier_versions = await rewind_listing(earlier, self.client, scope, found, problems)
        forged = _find_forged(found) if as_private_client(self.client) else {}
        for inside in forged:
            del found[inside]
        own = name(path)
        may_have_namesake = own not in found and not impossible_name_reason(own)
        return _FolderPlan(
            path,
            to,
            self.source,
            entries=found,
            earlier_versions=earlier_versions,
            problems=problems,
            forged=[(scope.absolute(inside), reason) for inside, reason in forged.items()],
            has_namesake=may_have_namesake and await blocking.run(is_local_folder, to / own),
            closed=await self._fetch_closed_bits(path),
        )

    async def _resolve_real_path(self, path: str) -> str:
        """Return the path of a folder after following symlinks, as the server lists it."""
        state = {"snapshot": self.source.snapshot, "fork": self.source.fork}
        if private := as_private_client(self.client):
            return await private.real_path(path, **state)
        url = url_path("/files", path) + "/" * bool(path.strip("/"))
        page: JsonOf[Listing] = await self.client.call(
            "GET", url, query={**state, "after": "", "limit": 1}
        )
        return parent(page["items"][0]["path"]) or "/" if page["items"] else path

    async def _list_folder(self, path: str) -> dict[str, RemoteState]:
        """Return the contents of a folder on the server."""
        if self.source.snapshot is None and self.source.fork is None:
            try:
                return await list_remote_folder(self.client, RemoteScope.from_path(path))
            except CorruptError:
                # One file's damaged list of chunks fails this listing, but not the slower walk.
                if not self.is_backup:
                    raise
        return await self._walk_remote_folder(path)

    async def _walk_remote_folder(self, path: str) -> dict[str, RemoteState]:
        """Return the contents of a folder without chunks, which snapshots and forks omit."""
        scope, state = RemoteScope.from_path(path), self.source
        found = {}
        async for entry in self.client.walk(path, snapshot=state.snapshot, fork=state.fork):
            inside = scope.relative(entry.path)
            if not inside:
                raise BadRequestError(
                    f"the server listed {entry.path!r}, which is outside the folder"
                )
            found[inside] = to_remote_state(entry)
        return found

    async def _fetch_closed_bits(self, path: str) -> int:
        client, state = self.client, self.source
        private = as_private_client(client)
        if private is not None and private.root == path:
            return READ_BITS
        return await fetch_closed_bits(client, path, snapshot=state.snapshot, fork=state.fork)


def _find_forged(found: Mapping[str, RemoteState]) -> dict[str, str]:
    """Return the files that fail authentication, with reasons. The listing shows them as empty."""
    from aeorsync.core.private.seals import MarkedId  # noqa: PLC0415  # loads the ciphers

    return {
        inside: f"forged: {problem}"
        for inside, state in found.items()
        if (problem := MarkedId.parse(state.version).invalid_reason)
    }


async def _resolve_version_at(
    client: BaseClient, path: str, state: ReadSource, at: int | None
) -> tuple[str, ReadSource]:
    """Return the path and version to read at a given time, and report which version that is."""
    if at is None:
        return path, state
    found = await client.version_at(path, at)
    is_same = found.end is None
    what = (
        "is unchanged since then"
        if is_same
        else f"is read from the version written {format_moment(found.written_at)}"
    )
    print_remark(f"{escape_unprintable(path)} {what}")
    return found.path or path, ReadSource(version=found.id)


def _require_exact_parents(root: SafeRoot, inside: str) -> None:
    """Raise `NameClashError` if the path to a file leads through a folder with another name."""
    while inside := parent(inside):
        with root.open_parent(inside) as (folder, own):
            if other := find_other_spelling(own, folder.handle):
                raise NameClashError(f"{inside}: {same_entry_reason(other)}")


def _has_same_content(to: Path, entry: Entry) -> bool:
    """Whether the local file exists and has the same content. A placeholder is not read."""
    try:
        found = files.stat(to)
    except FileNotFoundError, NotADirectoryError:
        return False
    if (
        not stat.S_ISREG(found.st_mode)
        or found.st_size != entry.size
        or files.is_placeholder(found)
    ):
        return False
    with files.open_reader(to) as file:
        try:
            return hash_open_file(file).hex() == entry.content_hash
        except OSError:  # the disk has damaged it, so it may be replaced
            return False


def _resolve_byte_range(text: str, size: int) -> tuple[int, int]:
    """Return the range of bytes that ``--range`` means: the first, and the one after the last.

    Raises:
        CommandError: The text is not a range.
    """
    found = re.fullmatch(r"(\d{1,18})-(\d{1,18})?|-(\d{1,18})", text)
    if found is None:
        raise UsageError(f"--range: {text!r} is not like 0-99, 100- or -100")
    if found[3] is not None:
        return max(0, size - int(found[3])), size
    start = int(found[1])
    stop = size if found[2] is None else min(size, int(found[2]) + 1)
    if start > stop or (start == size and size):
        raise CommandError(f"--range: the file has {size:,} bytes")
    return start, stop


# Writing


@dataclass(frozen=True, slots=True)
class _Downloader:
    """Carries out the plans of one ``aeorsync get``, and records the results."""

    client: BaseClient
    report: TransferReport
    progress: ProgressBar
    force: bool
    is_backup: bool = False

    async def prepare_file(self, plan: _FilePlan) -> Callable[[], Awaitable[None]]:
        """Create the folders above a file, and return the job that fetches it."""
        await blocking.run(create_folders, plan.to.parent)
        self.progress.add_to_total(plan.entry.size)
        return partial(self._fetch_named_file, plan)

    async def fetch_folder(self, plan: _FolderPlan) -> None:
        """Fetch the contents of a folder: first in batches, and then the remaining files."""
        self._report_remarks(plan)
        scope = RemoteScope.from_path(plan.path)
        tag = await blocking.run(create_target_folder, plan.to, plan.path, plan.closed)
        async with open_local_root(plan.to, tag, self.client) as root, AsyncExitStack() as cleanup:
            target = await blocking.run(
                TargetFolder, root, scope, plan.entries, self.report, force=self.force
            )
            cleanup.callback(target.close)
            await self._fetch_batches(root, scope, target)
            jobs: list[TransferJob] = []
            for inside in target.separate_downloads:
                path = scope.absolute(inside)
                jobs.append((path, partial(self._fetch_file_in_folder, plan, root, path, inside)))
            await run_transfer_jobs(jobs, self.report, raise_errors=False)

    def _report_remarks(self, plan: _FolderPlan) -> None:
        self.report.problems += plan.problems
        for path, reason in plan.forged:
            self.report.record_forged(path, reason)
        if plan.may_lack_files:
            self.report.incomplete_folders.append((plan.path, _JOINING_REASON))
        if plan.has_namesake:
            self.report.warn_of_same_name_folder(name(plan.path), str(plan.to))

    async def _fetch_batches(
        self, root: SafeRoot, scope: RemoteScope, target: TargetFolder
    ) -> None:
        def make_plan(only: Collection[str] | None) -> Plan:
            batched = target.plan(only)
            self.progress.add_to_total(0 if only else sum(target.separate_downloads.values()))
            return batched

        missing_text = NO_CONTENT if self.is_backup else MISSING_ON_SERVER
        batch = BatchTransfer(self.client, root, scope, self.report, self.progress, missing_text)
        await batch.execute_plan(partial(pull, clock=SystemClock()), make_plan)

    async def _fetch_file_in_folder(
        self, plan: _FolderPlan, root: SafeRoot, path: str, inside: str
    ) -> None:
        location, source = plan.locate(path)
        await blocking.run(_require_exact_parents, root, inside)
        with root.open_directory(parent(inside)) as folder:
            await self._fetch_file(location, source, Destination(plan.to / inside, folder.handle))

    async def _fetch_named_file(self, plan: _FilePlan) -> None:
        entry, source, to = plan
        require_possible_name(to)
        if await blocking.run(_has_same_content, to, entry):
            self.report.skipped += 1
            self.progress.file_callback(entry.path)(entry.size, entry.size)
            return
        await self._fetch_file(entry.path, source, Destination(to))

    async def _fetch_file(self, path: str, state: ReadSource, to: Destination) -> None:
        on_progress, shown = self.progress.file_callback(path), to.path
        try:
            got = await download_file(
                self.client, path, to, overwrite=self.force, progress=on_progress, **asdict(state)
            )
        except NameClashError:
            raise
        except ConflictError as error:
            hint = "" if self.force else " (--force replaces files)"
            raise ConflictError(f"{shown} exists; it was not overwritten{hint}") from error
        except BusyError as error:
            raise BusyError(f"another process is already fetching {shown}") from error
        except OSError as error:
            raise OSError(error.errno, error.strerror, str(shown)) from error
        self.report.transferred.append(path)
        self.report.size += got.size


def _write_and_flush(out: BinaryIO, piece: bytes) -> None:
    out.write(piece)
    out.flush()
