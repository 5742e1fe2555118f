"""Implements ``aeorsync cat`` and ``aeorsync get``."""

import re
import stat
import sys
from collections.abc import Collection, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import BinaryIO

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
from aeorsync.errors import BadRequestError, BusyError, ConflictError, CorruptError
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.download.pull import pull
from aeorsync.folder.model.entry_state import to_remote_state
from aeorsync.folder.model.local import name, parent
from aeorsync.folder.model.remote import RemoteScope, RemoteState
from aeorsync.folder.model.steps import Plan
from aeorsync.folder.top_directory import fetch_closed_bits
from aeorsync.remote.backup_transport import NO_CONTENT
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.runtime.system import files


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
    with progress_bar(is_quiet=is_quiet) as shown:
        is_backup = isinstance(paths[0].node, InProcessNode)
        run = _Downloader(state, report, shown, force=force, is_backup=is_backup)
        run_on_paths(
            paths, lambda client: run.download_all(client, paths, output, at), PrivateCheck.MARKER
        )
    report.print_summary("fetched", as_json=as_json, is_quiet=is_quiet)


class _UnusableNameError(Exception):
    """The name of a path on the server cannot be used locally. The message says why."""


class _Downloader:
    """Carries out one ``aeorsync get``."""

    def __init__(
        self,
        state: ReadSource,
        report: TransferReport,
        shown: ProgressBar,
        *,
        force: bool,
        is_backup: bool = False,
    ) -> None:
        self._source = state
        self._report = report
        self._progress = shown
        self._force = force
        self._is_backup = is_backup

    async def download_all(
        self,
        client: BaseClient,
        paths: Sequence[ServerPath],
        output: str | None,
        at: int | None,
    ) -> None:
        """Download each path to its local destination."""
        is_one = len(paths) == 1
        jobs: list[TransferJob] = []
        for one in paths:
            try:
                if job := await self._start_download(client, one, output, at, several=not is_one):
                    jobs.append(job)
            except _UnusableNameError as error:
                self._report.problems.append((one.path, str(error)))
        await run_transfer_jobs(jobs, self._report, raise_errors=is_one)
        if at is None and self._source == ReadSource():
            await warn_of_omitted_versions(client, paths)

    async def _start_download(
        self,
        client: BaseClient,
        one: ServerPath,
        output: str | None,
        at: int | None,
        *,
        several: bool,
    ) -> TransferJob | None:
        """Download a folder now, or return the job that downloads a file."""
        earlier = None if at is None else await fetch_folder_at_time(client, one.path, at)
        if earlier is not None:
            to = await self._choose_target(client, one, output, is_folder=True, several=several)
            await self._download_folder(client, one.path, to, earlier)
            return None
        path, state = await _resolve_version_at(client, one.path, self._source, at)
        entry = await client.stat(path, follow=True, **asdict(state))
        to = await self._choose_target(
            client, one, output, is_folder=entry.is_folder, several=several
        )
        if entry.is_folder:
            await self._download_folder(client, one.path, to)
            return None
        await blocking.run(create_folders, to.parent)
        self._progress.add_to_total(entry.size)
        return one.path, partial(self._download_named_file, client, state, entry, to)

    async def _choose_target(
        self,
        client: BaseClient,
        one: ServerPath,
        output: str | None,
        *,
        is_folder: bool,
        several: bool,
    ) -> Path:
        """Return the local path for a file, or for the contents of a folder.

        ``output`` is a folder to put it into if there are several paths, or if a file is fetched
        and ``output`` exists as a folder or ends with a slash. Otherwise it is the new name.

        Raises:
            _UnusableNameError: The name from the server is needed, and would lead somewhere else.
        """
        own = one.path.rpartition("/")[2]
        to = Path() if output is None else expand_home(Path(output))
        is_into = (
            output is None
            or several
            or (not is_folder and (ends_with_separator(output) or is_local_folder(to)))
        )
        if not is_into:
            return to
        if not own:
            return to if is_folder or output is not None else Path("root")
        if reason := impossible_name_reason(own):
            raise _UnusableNameError(
                f"{reason}. To choose another name, fetch it alone with -o NAME"
            )
        other, state = None, self._source
        with suppress(OSError):  # the download reports what is wrong with the folder
            other = other_spelling_at(Destination(to / own))
        if other and await is_other_entry(
            client, one.path, other, snapshot=state.snapshot, fork=state.fork
        ):
            raise _UnusableNameError(same_entry_reason(other))
        return to / own

    async def _download_folder(
        self, client: BaseClient, path: str, to: Path, earlier: FolderAtTime | None = None
    ) -> None:
        """Fetch the contents of a folder, or what they were ``earlier``, into a local folder."""
        path = path if earlier else await self._resolve_real_path(client, path)
        found, scope = await self._list_folder(client, path), RemoteScope.from_path(path)
        if self._is_backup and path == "/":
            found = {key: state for key, state in found.items() if not is_system(f"/{key}")}
        sources = {}
        if earlier is not None:
            sources = await rewind_listing(earlier, client, scope, found, self._report)
        if as_private_client(client):
            self._skip_forged(scope, found)
        own = name(path)
        may_exist = own not in found and not impossible_name_reason(own)
        if may_exist and await blocking.run(is_local_folder, to / own):
            self._report.warn_of_same_name_folder(own, str(to))
        closed = await self._fetch_closed_bits(client, path)
        tag = await blocking.run(create_target_folder, to, path, closed)
        async with open_local_root(to, tag, client) as root, AsyncExitStack() as cleanup:
            target_folder = await blocking.run(
                TargetFolder, root, scope, found, self._report, force=self._force
            )
            cleanup.callback(target_folder.close)

            def make_plan(only: Collection[str] | None) -> Plan:
                found = target_folder.plan(only)
                self._progress.add_to_total(
                    0 if only else sum(target_folder.separate_downloads.values())
                )
                return found

            missing_text = NO_CONTENT if self._is_backup else MISSING_ON_SERVER
            batch = BatchTransfer(client, root, scope, self._report, self._progress, missing_text)
            await batch.execute_plan(partial(pull, clock=SystemClock()), make_plan)
            jobs: list[TransferJob] = []
            for inside in target_folder.separate_downloads:
                path = scope.absolute(inside)
                location, version = sources.get(path, (path, self._source.version))
                state = replace(self._source, version=version)
                jobs.append(
                    (
                        path,
                        partial(
                            self._download_file_in_folder,
                            client,
                            root,
                            location,
                            state,
                            inside,
                            to,
                        ),
                    )
                )
            await run_transfer_jobs(jobs, self._report, raise_errors=False)

    async def _fetch_closed_bits(self, client: BaseClient, path: str) -> int:
        """Return the users to whom a new copy of a folder is closed (`core.modes`)."""
        private, state = as_private_client(client), self._source
        if private is not None and private.root == path:
            return READ_BITS
        return await fetch_closed_bits(client, path, snapshot=state.snapshot, fork=state.fork)

    def _skip_forged(self, scope: RemoteScope, found: dict[str, RemoteState]) -> None:
        """Remove files that fail authentication. The listing shows them as empty."""
        from aeorsync.core.private.seals import MarkedId  # noqa: PLC0415  # loads the ciphers

        for inside, state in list(found.items()):
            if problem := MarkedId.parse(state.version).invalid_reason:
                del found[inside]
                self._report.record_forged(scope.absolute(inside), f"forged: {problem}")

    async def _resolve_real_path(self, client: BaseClient, path: str) -> str:
        """Return the path of a folder after following symlinks, as the server lists it."""
        state = {"snapshot": self._source.snapshot, "fork": self._source.fork}
        if private := as_private_client(client):
            return await private.real_path(path, **state)
        url = url_path("/files", path) + "/" * bool(path.strip("/"))
        page = await client.call("GET", url, query={**state, "after": "", "limit": 1})
        return parent(page["items"][0]["path"]) or "/" if page["items"] else path

    async def _list_folder(self, client: BaseClient, path: str) -> dict[str, RemoteState]:
        """Return the contents of a folder on the server."""
        if self._source.snapshot is None and self._source.fork is None:
            try:
                return await list_remote_folder(client, RemoteScope.from_path(path))
            except CorruptError:
                # One file's damaged list of chunks fails this listing, but not the slower walk.
                if not self._is_backup:
                    raise
        return await self._walk_remote_folder(client, path)

    async def _walk_remote_folder(self, client: BaseClient, path: str) -> dict[str, RemoteState]:
        """Return the contents of a folder without chunks, which snapshots and forks omit."""
        scope, state = RemoteScope.from_path(path), self._source
        found = {}
        async for entry in client.walk(path, snapshot=state.snapshot, fork=state.fork):
            inside = scope.relative(entry.path)
            if not inside:
                raise BadRequestError(
                    f"the server listed {entry.path!r}, which is outside the folder"
                )
            found[inside] = to_remote_state(entry)
        return found

    async def _download_file_in_folder(
        self,
        client: BaseClient,
        root: SafeRoot,
        path: str,
        state: ReadSource,
        inside: str,
        to: Path,
    ) -> None:
        """Fetch one file of a folder."""
        await blocking.run(_require_exact_parents, root, inside)
        with root.open_directory(parent(inside)) as folder:
            await self._download_file(client, path, state, Destination(to / inside, folder.handle))

    async def _download_named_file(
        self, client: BaseClient, state: ReadSource, entry: Entry, to: Path
    ) -> None:
        """Fetch one file that the user named."""
        require_possible_name(to)
        if await blocking.run(_has_same_content, to, entry):
            self._report.skipped += 1
            self._progress.file_callback(entry.path)(entry.size, entry.size)
            return
        await self._download_file(client, entry.path, state, Destination(to))

    async def _download_file(
        self, client: BaseClient, path: str, state: ReadSource, to: Destination
    ) -> None:
        on_progress, shown = self._progress.file_callback(path), to.path
        try:
            got = await download_file(
                client, path, to, overwrite=self._force, progress=on_progress, **asdict(state)
            )
        except NameClashError:
            raise
        except ConflictError as error:
            hint = "" if self._force else " (--force replaces files)"
            raise ConflictError(f"{shown} exists; it was not overwritten{hint}") from error
        except BusyError as error:
            raise BusyError(f"another process is already fetching {shown}") from error
        except OSError as error:
            raise OSError(error.errno, error.strerror, str(shown)) from error
        self._report.transferred.append(path)
        self._report.size += got.size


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
    except (FileNotFoundError, NotADirectoryError):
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


def _write_and_flush(out: BinaryIO, piece: bytes) -> None:
    out.write(piece)
    out.flush()
