"""Does the work of ``aeorsync put``.

put FILE PATH       stores FILE as PATH, or in PATH if that is a folder
put FOLDER PATH     stores the contents of FOLDER in PATH, which is created if missing
put A B C PATH      stores each in PATH, under its own name
"""

import os
import stat
import sys
from collections import defaultdict
from collections.abc import Container, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from aeorsync.cli.commands import UsageError
from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.files.batches import (
    BatchTransfer,
    create_remote_folder,
    is_local_folder,
    list_remote_folder,
    open_local_root,
)
from aeorsync.cli.files.source_folder import SourceFolder
from aeorsync.cli.files.transfer_report import (
    RESUME_HINT,
    ProgressBar,
    TransferJob,
    TransferReport,
    progress_bar,
    run_transfer_jobs,
)
from aeorsync.cli.private.checks import PrivateCheck
from aeorsync.cli.private.local import (
    make_private_folder_predicate,
    private_folder_of,
    require_not_private,
)
from aeorsync.cli.private.opening import as_private_client, run_on_paths
from aeorsync.cli.private.routing import find_unlisted_private_roots
from aeorsync.client.base import BaseClient
from aeorsync.client.calls.writes import WriteOptions
from aeorsync.client.private.roots import PrivateRootFinder, find_roots_below
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.paths import TreePath, join, parse
from aeorsync.core.versions import Kind
from aeorsync.device.folder.upload.push import push
from aeorsync.errors import ConflictError, NotFoundError, PreconditionError
from aeorsync.runtime import blocking
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.system import files

__all__ = ["WriteOptions", "put"]

_STDIN: Final = Path("-")
_REMOTE_PRIVATE_REASON: Final = (
    "it is a private folder on the server; upload to it with a separate put"
)
_HIDDEN_PRIVATE_REASON: Final = (
    "it is or was a private folder on the server; upload to it with a separate put"
)
_LOCAL_PRIVATE_REASON: Final = (
    "it is in a local private folder, so it was not uploaded unencrypted"
)
_NO_CLOBBER_RESUME_HINT: Final = (
    f"{RESUME_HINT}. Because of -n, it will list the completed files as existing, and exit with "
    "code 1"
)
_MAX_SINGLE_LOOKUPS: Final = 50
"""Up to so many paths are looked up one by one on the server; for more, a listing is read."""
_UNUSED_TEMP_FILE_TAG: Final = "0" * 8
"""Tag for temporary files in a source folder, where none are ever written."""


def put(  # one parameter per flag
    sources: Sequence[Path],
    to: ServerPath,
    options: WriteOptions,
    *,
    consistency: str | None,
    is_quiet: bool,
    as_json: bool,
) -> None:
    """Store files and folders."""
    for source in sources:
        if source != _STDIN and not _exists(source):
            raise CommandError(f"{source}: no such local file or folder", Exit.NOT_FOUND)
    named: dict[str, Path] = {}
    for source in filter(os.path.isfile, sources):
        if not named.setdefault(source.name, source).samefile(source):
            text = f"{named[source.name]} and {source} have the same name; nothing was stored"
            raise UsageError(text)
    report = TransferReport()
    hint = RESUME_HINT if options.base is None else _NO_CLOBBER_RESUME_HINT
    with progress_bar(is_quiet=is_quiet, resume_hint=hint) as progress:
        run = _Uploader(options, report, progress)
        is_into = to.is_folder or len(sources) > 1 or is_local_folder(sources[0])
        run_on_paths(
            [replace(to, is_folder=is_into)],
            lambda client: run.upload_all(client, sources, to),
            PrivateCheck.WRITE,
            consistency=consistency,
        )
    report.print_summary("stored", as_json=as_json, is_quiet=is_quiet)


class _Uploader:
    """Carries out one ``aeorsync put``."""

    def __init__(
        self, options: WriteOptions, report: TransferReport, progress: ProgressBar
    ) -> None:
        self._options = options
        self._report = report
        self._progress = progress

    async def upload_all(
        self, client: BaseClient, sources: Sequence[Path], to: ServerPath
    ) -> None:
        """Upload each source to its destination on the server."""
        private = as_private_client(client)
        if private and (self._options.fork or self._options.content_type):
            text = "--fork and --type cannot be used in it; nothing was changed"
            raise UsageError(f"{private.root} is private: {text}")
        if not private and len(sources) == 1 and sources[0] != _STDIN:
            require_not_private(sources[0], f"{to.path} is not in a private folder on the node")
        kind = await self._remote_kind(client, to.path)
        if len(sources) > 1:
            self._require_folder(to.path, kind)
            await self._upload_into_folder(client, sources, to.path)
        elif sources[0] != _STDIN and is_local_folder(sources[0]):
            self._require_folder(to.path, kind)
            await self._upload_folder(client, sources[0], to.path)
        else:
            is_into = to.is_folder or kind == "directory"
            target = _destination_path(to.path, sources[0]) if is_into else to.path
            if is_into and not private and await PrivateRootFinder(client).is_root(target):
                raise ConflictError(f"{target}: {_REMOTE_PRIVATE_REASON}")
            await run_transfer_jobs(
                [self._make_upload_job(client, sources[0], target)],
                self._report,
                raise_errors=True,
            )

    async def _remote_kind(self, client: BaseClient, path: str) -> str | None:
        """Return the kind of a path on the server; None if it does not exist for this key."""
        try:
            return (await client.stat(path, fork=self._options.fork)).kind
        except NotFoundError:
            return None

    def _require_folder(self, path: str, kind: str | None) -> None:
        if kind not in {None, "directory"}:
            raise ConflictError(
                f"{path} is a {kind} on the server, not a folder; nothing was changed"
            )

    async def _upload_into_folder(
        self, client: BaseClient, sources: Sequence[Path], path: str
    ) -> None:
        """Store each source in a folder."""
        beside: dict[Path, list[str]] = defaultdict(list)
        jobs = []
        is_private = make_private_folder_predicate()
        for source in sources:
            target = _destination_path(path, source)
            if not as_private_client(client) and private_folder_of(source, is_private):
                self._report.problems.append((target, _LOCAL_PRIVATE_REASON))
                continue
            # A symlink that the user names is followed; symlinks in a folder are stored as such.
            if source.name not in {"", "..", "-"} and _is_plain_entry(source):
                beside[source.parent].append(source.name)
            elif not as_private_client(client) and await PrivateRootFinder(client).is_root(target):
                self._report.problems.append((target, _REMOTE_PRIVATE_REASON))
            elif source != _STDIN and is_local_folder(source):
                if not as_private_client(client) and target in await find_unlisted_private_roots(
                    client, path
                ):
                    self._report.problems.append((target, _HIDDEN_PRIVATE_REASON))
                else:
                    await self._upload_folder(client, source, target)
            else:
                # A pipe that the user names is read like a file.
                jobs.append(self._make_upload_job(client, source, target))
        for folder, names in beside.items():
            await self._upload_contents(
                client, await blocking.run(SourceFolder, folder, path, self._options, names)
            )
        await run_transfer_jobs(jobs, self._report, raise_errors=False)

    # Many files

    async def _upload_folder(self, client: BaseClient, source: Path, path: str) -> None:
        contents = await blocking.run(SourceFolder, source, path, self._options)
        if not (contents.uploads or contents.problems or self._options.fork):
            await create_remote_folder(client, source, path)
            await client.mkdir(path)
        beside = _destination_path(path, source)
        own = beside.rpartition("/")[2]
        is_its = any(upload.path == own for upload in contents.uploads)
        if not is_its and await self._remote_kind(client, beside) == "directory":
            self._report.warn_of_same_name_folder(own, path)
        await self._upload_contents(client, contents)

    async def _upload_contents(self, client: BaseClient, contents: SourceFolder) -> None:
        """Store the contents of a local folder, as far as possible."""
        if not as_private_client(client):
            await self._skip_private_folders(client, contents)
        if self._options.fork is not None:
            # A batch can only be committed to the present state, not to a fork.
            jobs = []
            for upload in contents.uploads:
                path = contents.scope.absolute(upload.path)
                if upload.fingerprint.is_file:
                    jobs.append(self._make_upload_job(client, contents.folder / upload.path, path))
                elif upload.fingerprint.kind is Kind.SYMLINK:
                    contents.problems[path] = (
                        "is a symlink; symlinks in a folder cannot be uploaded to a fork"
                    )
            await run_transfer_jobs(jobs, self._report, raise_errors=False)
        elif contents.uploads:
            if self._options.base is not None:
                contents.existing_paths = await self._find_existing_paths(client, contents)
            if contents.is_whole_folder:
                await create_remote_folder(client, contents.folder, contents.scope.absolute(""))
            async with open_local_root(contents.folder, _UNUSED_TEMP_FILE_TAG, client) as root:
                batch = BatchTransfer(client, root, contents.scope, self._report, self._progress)
                await batch.execute_plan(push, contents.plan)
        self._report.problems += contents.problems.items()
        self._report.notes += (
            escape_unprintable(
                f"{trash} is a trash directory or a sync tool's state, so it was skipped"
            )
            for trash in sorted(contents.trash_directories)
        )

    async def _skip_private_folders(self, client: BaseClient, contents: SourceFolder) -> None:
        """Skip uploads into a nested private folder or over its marker file."""
        absolute, roots = contents.scope.absolute, PrivateRootFinder(client)
        has_folders = any(one.fingerprint.is_folder for one in contents.uploads)
        if len(contents.uploads) > _MAX_SINGLE_LOOKUPS or has_folders:
            found = await find_roots_below(client, absolute(""))
        else:
            paths = [absolute(one.path) for one in contents.uploads]
            found = [path for path in paths if await roots.is_marker(path)]
        for root in found:
            contents.skip_path(contents.scope.relative(root) or "", _REMOTE_PRIVATE_REASON)
        if has_folders:
            for root in await find_unlisted_private_roots(client, absolute("")):
                contents.skip_path(contents.scope.relative(root) or "", _HIDDEN_PRIVATE_REASON)

    async def _find_existing_paths(
        self, client: BaseClient, contents: SourceFolder
    ) -> Container[str]:
        """Return the paths of a local folder that the server has already."""
        if len(contents.uploads) > _MAX_SINGLE_LOOKUPS:
            return await list_remote_folder(client, contents.scope)
        return {
            upload.path
            for upload in contents.uploads
            if await client.exists(contents.scope.absolute(upload.path))
        }

    # One file

    def _make_upload_job(self, client: BaseClient, source: Path, path: str) -> TransferJob:
        if source != _STDIN and source.is_file():
            self._progress.add_to_total(source.stat().st_size)
        return path, partial(self._upload_file, client, source, path)

    async def _upload_file(self, client: BaseClient, source: Path, path: str) -> None:
        options = self._options
        try:
            written = await client.put(
                parse(path),
                sys.stdin.buffer if source == _STDIN else source,
                content_type=options.content_type,
                base=options.base,
                on_conflict="keep" if options.base is None else "refuse",
                fork=options.fork,
                progress=self._progress.file_callback(path),
            )
        except PreconditionError as error:
            raise PreconditionError(
                f"{path} exists on the server; it was not overwritten"
            ) from error
        except NotFoundError as error:
            text = f"{path}: this key may not write there, or there is no such fork"
            raise NotFoundError(text) from error
        self._report.transferred.append(path)
        self._report.size += written.size


def _exists(source: Path) -> bool:
    try:
        files.stat(source)
    except OSError, ValueError:
        return False
    return True


def _is_plain_entry(source: Path) -> bool:
    """Whether a path is a file or folder that is neither a link nor a cloud placeholder."""
    try:
        found = files.stat(source)
    except OSError:
        return False
    is_plain = stat.S_ISREG(found.st_mode) or stat.S_ISDIR(found.st_mode)
    return is_plain and not files.is_placeholder(found)


def _destination_path(path: str, source: Path) -> str:
    """Return the path of a source that is stored in a folder."""
    if source == _STDIN:
        raise UsageError("standard input has no name: give the full path of the file")
    return join(
        TreePath(path), source.resolve().name if source.name in {"", ".."} else source.name
    )
