"""Runs the user's own node, and waits until it responds."""

import asyncio
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from aeorsync.config.service_definitions import node_service
from aeorsync.config.settings import Exit
from aeorsync.config.target import stored_key
from aeorsync.config.values import CommandError
from aeorsync.core.addresses import DEFAULT_PORT
from aeorsync.errors import AeorError, ResponseTimeoutError, UnavailableError, UntrustedError
from aeorsync.node.operations.joined_node import find_joined_node
from aeorsync.node.operations.server_login import sign_in_on_server
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.remote.authority_file import load_client_trust
from aeorsync.remote.connection import Connection
from aeorsync.remote.trust import trust_any_certificate
from aeorsync.system import processes, services
from aeorsync.system.interface.processes import Signal
from aeorsync.system.interface.services import ServiceDefinition

_READY_TIMEOUT_S: Final = 60
POLL_INTERVAL_S: Final = 0.2
_PROBE_TIMEOUT_S: Final = 5.0
_NO_RESPONSE_ERRORS: Final = (UnavailableError, ResponseTimeoutError, UntrustedError)
"""A new node fails every TLS handshake until it has issued its certificate."""


def node_service_at(url: str, options: tuple[str, ...] = ()) -> ServiceDefinition:
    """Return the service that serves a URL, by default with the options of its last start."""
    parts = urlsplit(url)
    port = None if parts.port == DEFAULT_PORT else parts.port
    service = node_service(has_tls=parts.scheme == "https", port=port)
    return service._replace(arguments=(*service.arguments, *(options or _last_options())))


def _last_options() -> tuple[str, ...]:
    """Return the flags with which the user's own node was last started, if it has joined."""
    joined = find_joined_node()
    if not (joined and joined.is_in_default_folder):
        return ()
    return () if DataFolder(Path(joined.data)).is_new else joined.options


@contextmanager
def run_node_in_foreground(service: ServiceDefinition) -> Iterator[subprocess.Popen[bytes]]:
    """Run a node for as long as this command runs. Stopping either one stops both."""
    # The node's output is discarded, so it writes the root key to a file.
    process = subprocess.Popen(  # noqa: S603  # this very program
        [*services.program_command(), *service.arguments],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
    )
    is_terminated = False

    def terminate() -> None:
        nonlocal is_terminated
        is_terminated = True
        processes.stop_child(process)

    with processes.handle_signal(Signal.TERMINATE, terminate):
        try:
            yield process
        except AeorError, CommandError:
            if is_terminated:  # the error only says that the node is gone
                raise KeyboardInterrupt from None
            raise
        finally:
            processes.stop_child(process)
            process.wait()


def node_exit_code(process: subprocess.Popen[bytes]) -> int:
    """Return the exit code for a node that has ended; one that was killed has none."""
    return max(process.returncode, Exit.FAILED)


def wait_and_sign_in(
    url: str, data: Path, process: subprocess.Popen[bytes] | None, log: str | None
) -> None:
    """Wait until the node responds, and sign in unless there is a login."""
    folder = DataFolder(data)
    asyncio.run(_wait_until_ready(url, folder, process, log))
    if stored_key(url) is None:
        sign_in_on_server(url, folder)


async def _wait_until_ready(
    url: str, folder: DataFolder, process: subprocess.Popen[bytes] | None, log: str | None
) -> None:
    """Wait until a node is ready, and a new one has written its root key."""
    error = None
    for _ in range(int(_READY_TIMEOUT_S / POLL_INTERVAL_S)):
        if process is not None and process.poll() is not None:
            raise CommandError("the node did not start; see above", node_exit_code(process))
        error = await _probe(url, "/system/ready")
        if error is None and not folder.unshown_key():
            return
        await asyncio.sleep(POLL_INTERVAL_S)
    text = f"the node was started but does not respond at {url}"
    if error is not None and error.remote_message:
        text = f"the node was started, but says: {error.remote_message}"
    raise CommandError(f"{text}. To see its log: {log}" if log else text, Exit.NODE_UNREACHABLE)


async def responds(url: str, *, ca_file: Path | None = None) -> bool:
    """Whether a server responds, even with an error status or an untrusted certificate."""
    error = await _probe(url, "/system/health", ca_file=ca_file)
    return error is None or isinstance(error, UntrustedError)


async def _probe(url: str, path: str, *, ca_file: Path | None = None) -> AeorError | None:
    """Return the error that shows that a server is unavailable, or None if it is not."""
    trust = trust_any_certificate() if ca_file is None else load_client_trust(ca_file)
    connection = Connection(url, trust=trust)
    try:
        await connection.look(path, deadline_s=_PROBE_TIMEOUT_S)
    except AeorError as error:
        return error if type(error) in _NO_RESPONSE_ERRORS else None
    finally:
        await connection.close()
    return None
