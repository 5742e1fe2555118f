"""Parses server paths, and runs a command with a client, handling errors and Ctrl-C.

    /a/b, a/b                     a path on the server of the options or the login
    http://host:6830/a/b          a path on the server in the URL
    ., ./b, ~/a/b                 a path in a synced folder of this machine (`cli.local_paths`)

Errors become a message and an exit code; Ctrl-C exits with 130. If the work hangs in a read that
cannot be cancelled (standard input, a dead disk), the process still exits after a grace period.
"""

import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

from aeorsync.cli.amounts import parse_moment
from aeorsync.cli.commands import UsageError, option
from aeorsync.cli.incompatible_flags import reject_incompatible_flags
from aeorsync.cli.path_syntax import is_local_spelling, is_url
from aeorsync.cli.private.name_guard import require_no_private_names
from aeorsync.cli.server_options import ServerOptions
from aeorsync.config import values
from aeorsync.config.requests import error_text, to_command_error
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.paths import TreePath, parse
from aeorsync.errors import AeorError, BadRequestError, NotFoundError, StartupError
from aeorsync.runtime.loading import loading_modules
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.client import AsyncClient
    from aeorsync.client.base import BaseClient
    from aeorsync.remote.connection import Connection


_INTERRUPT_GRACE_S: Final = 2.0
"""The time allowed for cleanup after Ctrl-C."""

ForkOption = Annotated[
    str | None, option("--fork NAME", "Use this fork instead of the main tree.")
]
SnapshotOption = Annotated[
    str | None, option("--snapshot NAME", "Use the state in this snapshot.")
]
VersionOption = Annotated[
    str | None, option("--version ID", "Use this version (see aeorsync history).")
]

AtOption = Annotated[
    str | None,
    option(
        "--at WHEN",
        "Use the state at this time: 15:00, 'yesterday 15:00', 2h, 3d, friday, 2026-12-20, ...",
    ),
]


@dataclass(frozen=True, repr=False, kw_only=True)
class InProcessNode(TargetNode):
    """A node whose requests are answered in this process, without a network."""

    open_connection: Callable[[str], AbstractAsyncContextManager[Connection]] = field(
        compare=False
    )


@dataclass(slots=True, repr=False)
class CachedSecrets:
    """The cached passphrase and key of a private folder, so that a command prompts once."""

    passphrase: str | None = None
    key: bytes | None = None


@dataclass(frozen=True, slots=True)
class ServerPath:
    """A path on a server.

    Attributes:
        is_folder: Whether it was written with a slash at its end.
        local: The file of this machine that the user named instead of a path on the server
            (`cli.local_paths`), if any.
        is_conflict_copy: Whether that file is a conflict copy.
    """

    node: TargetNode
    path: TreePath
    is_folder: bool
    local: Path | None = None
    is_conflict_copy: bool = False
    secrets: CachedSecrets = field(default_factory=CachedSecrets, compare=False)


def validate_path_argument(text: str, server: ServerOptions | None = None) -> str:
    """Return an argument that names a server path, unless it must not be sent.

    An empty path, as from an unset variable of a script, would mean everything. A local path in a
    private folder would reveal its names. Give the ``server`` if the argument can name a deleted
    file: inside a private folder, a relative path must then begin with a name that the server has.
    """
    if not text:
        raise UsageError("a path is empty; use / for the root folder")
    if is_local_spelling(text):
        raise UsageError(
            f"'{escape_unprintable(text)}' is a local path, and this command takes a path on"
            " the server, like /docs/plan.txt. Nothing was sent"
        )
    if not is_url(text):
        require_no_private_names(
            text, lambda name: server is None or name in _list_root_names(server)
        )
    return text


def _list_root_names(server: ServerOptions) -> set[str]:
    async def names(client: AsyncClient) -> set[str]:
        return {one.path.removeprefix("/") async for one in client.list("/")}

    return run_with_client(server.node, names)


class NotPermittedError(CommandError):
    """The key may not make a change, which a node reports as "not found"."""

    def __init__(self, action: str) -> None:
        super().__init__(f"this key may not {escape_unprintable(action)}", Exit.NOT_FOUND)


@asynccontextmanager
async def explain_refusal(
    action: str, is_visible: Callable[[], Awaitable[bool]] | None = None
) -> AsyncIterator[None]:
    """Turn "not found" into `NotPermittedError`, if the key can see what the action needs.

    Omit ``is_visible`` if the action needs nothing to exist.
    """
    try:
        yield
    except NotFoundError as error:
        if is_visible is None or await is_visible():
            raise NotPermittedError(action) from error
        raise


@contextmanager
def hint_if_not_synced_yet(where: ServerPath) -> Iterator[None]:
    """Add to a "not found" error that the local path exists, or that another login syncs it."""
    try:
        yield
    except CommandError as error:
        text = _not_found_hint(where, error) if error.exit_code == Exit.NOT_FOUND else None
        if text is None or error.message.endswith(text):  # an inner block may have added it
            raise
        raise CommandError(f"{error.message.rstrip('.')}. {text}", Exit.NOT_FOUND) from error


def _not_found_hint(where: ServerPath, error: CommandError) -> str | None:
    is_missing = not isinstance(error, NotPermittedError)
    if is_missing and where.local is not None and os.path.lexists(where.local):
        return f"If {where.local} is new, it has to be synced first; see aeorsync sync status"
    from aeorsync.cli.other_logins import other_login_hint  # noqa: PLC0415  # loads the registry

    return other_login_hint(where.node, where.path)


def parse_server_path(text: str, server: ServerOptions) -> ServerPath:
    """Return the server and path of an argument that is a path on a server, or a URL.

    Raises:
        CommandError: The argument is not a valid path.
        StartupError: The URL, the key or the profile cannot be used, or the argument is a local
            path in a private folder.
    """
    is_folder = validate_path_argument(text, server).endswith("/")
    if is_url(text):
        from aeorsync.config.folders import parse_remote  # noqa: PLC0415  # loads much

        remote = parse_remote(values.RawValue(text, "the path"))
        node = ServerOptions(remote.url, server.key, server.profile).node
        if server.url is not None and server.node.url != remote.url:
            raise UsageError(f"{text} is not on the server that --url names")
        return ServerPath(node, remote.path, is_folder)
    try:
        return ServerPath(server.node, parse(text), is_folder)
    except (BadRequestError, NotFoundError) as error:
        raise UsageError(f"{text!r}: {error.message}") from error


def parse_at_option(at: str | None, **others: object) -> int | None:
    """Return the time of ``--at`` in ms since the Unix epoch, or None if it is omitted.

    ``others`` holds the values of flags that select a different state.

    Raises:
        CommandError: The time is invalid or in the future.
        StartupError: A different state was also selected.
    """
    if at is None:
        return None
    reject_incompatible_flags("--at", {f"--{name}": value for name, value in others.items()})
    return parse_moment(at, "--at", use_end=True)


async def is_folder(client: BaseClient, path: str) -> bool:
    """Whether a folder is at a path of a server."""
    try:
        return (await client.stat(path)).is_folder
    except NotFoundError:
        return False


def run_with_client[T](
    node: TargetNode,
    work: Callable[[AsyncClient], Awaitable[T]],
    consistency: str | None = None,
) -> T:
    """Run ``work`` with a client for a server and return its result.

    ``consistency`` selects which nodes must acknowledge writes. None uses the server's default.

    Raises:
        CommandError: The work failed. See the module docstring.
    """
    # Imported here: HTTP takes a while to load, and help and usage errors do not need it.
    with loading_modules():
        import asyncio  # noqa: PLC0415

        from aeorsync.client import AsyncClient  # noqa: PLC0415
        from aeorsync.client.call import connect  # noqa: PLC0415
        from aeorsync.config.roaming import roaming_for  # noqa: PLC0415
        from aeorsync.system import processes  # noqa: PLC0415
        from aeorsync.system.interface.processes import Signal  # noqa: PLC0415
        from aeorsync.wire.headers import HOME  # noqa: PLC0415

    async def working() -> T:
        task = asyncio.current_task()
        loop = asyncio.get_running_loop()

        def interrupt() -> None:
            if task is not None:
                task.cancel()
            loop.call_later(_INTERRUPT_GRACE_S, os._exit, Exit.INTERRUPTED)

        processes.add_signal_handler(Signal.INTERRUPT, interrupt)
        if isinstance(node, InProcessNode):
            for signal in (Signal.TERMINATE, Signal.RELOAD):  # the caller removes temporary files
                if not processes.is_signal_ignored(signal):
                    processes.add_signal_handler(signal, interrupt)
            async with (
                node.open_connection(node.url) as connection,
                AsyncClient(node.url, connection=connection, patience_s=0) as client,
            ):
                return await work(client)
        connection = connect(node.request_url, node.key, node.cluster_ca, roaming_for(node, "one"))
        if node.is_home:
            connection.ask_for({HOME: "1"})
        async with AsyncClient(node.url, consistency=consistency, connection=connection) as client:
            return await work(client)

    with _translate_errors(node):
        try:
            return asyncio.run(working())
        except asyncio.CancelledError as error:
            raise CommandError("interrupted", Exit.INTERRUPTED) from error


@contextmanager
def _translate_errors(node: TargetNode) -> Iterator[None]:
    try:
        yield
    except StartupError, CommandError, BrokenPipeError:
        raise
    except AeorError as error:
        raise to_command_error(node, error) from error
    except OSError as error:
        raise CommandError(error_text(error)) from error
