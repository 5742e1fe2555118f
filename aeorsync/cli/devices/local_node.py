"""Starts the user's own node, for ``aeorsync invite``, ``accept`` and ``service start``.

The node stores its data in the user's data directory and serves HTTPS with its own certificate.
It runs as a service if possible, and otherwise in the foreground of the command. Every step is
idempotent, so a stopped node is restarted with its existing data.
"""

import asyncio
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from aeorsync.cli.commands import UsageError
from aeorsync.cli.devices.data_location import (
    choose_data_folder,
    other_data_folder,
    switch_data_link,
)
from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.printing import print_remark
from aeorsync.config.hints import address_of_other_node
from aeorsync.config.service_definitions import (
    find_managers,
    install,
    node_service,
    print_service_limits,
)
from aeorsync.config.settings import Exit, TargetNode, is_loopback
from aeorsync.config.target import is_own_server, is_unconfigured, stored_key
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.core.addresses import DEFAULT_PORT
from aeorsync.errors import AeorError, ResponseTimeoutError, UnavailableError
from aeorsync.node.operations.joined_node import JoinedNode, find_joined_node, forget_joined_node
from aeorsync.node.operations.server_login import sign_in_on_server
from aeorsync.node.operations.setup_marker import is_setup_unfinished, mark_setup_unfinished
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.remote.authority_file import load_client_trust
from aeorsync.remote.connection import Connection
from aeorsync.remote.trust import trust_any_certificate
from aeorsync.runtime import clock, durable
from aeorsync.runtime.command_lines import command_line
from aeorsync.system import processes, services
from aeorsync.system.interface.processes import Signal
from aeorsync.system.interface.services import ServiceDefinition

_DEFAULT_NODE_URL: Final = f"https://localhost:{DEFAULT_PORT}"
_READY_TIMEOUT_S: Final = 60
_POLL_INTERVAL_S: Final = 0.2
_PROBE_TIMEOUT_S: Final = 5.0
_NO_RESPONSE_ERRORS: Final = (UnavailableError, ResponseTimeoutError)


@contextmanager
def ensure_node_running(
    node: TargetNode,
    *,
    may_start: bool,
    is_named: bool,
    has_service: bool,
    data_folder: str | None,
    may_ask: bool,
) -> Iterator[bool]:
    """Ensure that a node is running during the block, and afterwards if it is a service.

    With ``may_start``, an unresponsive local node is started. A new node never replaces one for
    which the user has a key. ``is_named`` tells whether the command specified the node's URL.
    Without a service, the block ends when the node is stopped. Yields True until the first setup
    is finished, which the caller records by removing the `setup_marker`.
    """
    if joined := None if is_named else _find_joined_node_for(node):
        if asyncio.run(_responds(joined.url)):
            _reject_other_data_folder(data_folder, is_running=True)
            if joined.can_run_as_service and stored_key(joined.url) is None:
                sign_in_on_server(joined.url, DataFolder(Path(joined.data)))
            yield False
            return
        if may_start and _choose_joined_node(
            joined, data_folder, may_ask=may_ask, has_service=has_service
        ):
            print_remark(f"Starting this computer's server, with its data in {joined.data}")
            with running_node(joined.url, has_service=has_service):
                yield False
            return
    is_running = _is_running(node) or _has_substitute(node, data_folder)
    _reject_other_data_folder(data_folder, is_running=is_running)
    url = _DEFAULT_NODE_URL if is_unconfigured() and not is_named else node.url
    is_unfinished = may_start and is_setup_unfinished(url)
    needs_login = is_unfinished and node.key is None
    if is_running and not needs_login:
        yield is_unfinished
        return
    _require_startable(node, may_start=may_start)
    _prepare_data(url, data_folder, may_ask=may_ask, has_service=has_service)
    _announce_start(app_directory("XDG_DATA_HOME"), is_unfinished=is_unfinished)
    is_new = is_setup_unfinished(url)
    with running_node(url, has_service=has_service):
        yield is_new


@contextmanager
def running_node(url: str, *, has_service: bool, options: tuple[str, ...] = ()) -> Iterator[bool]:
    """Start the node in the default data folder, sign in, and yield whether it is a service.

    Without a service, the block ends when the node is stopped. ``options`` are its further flags;
    by default, a node that has joined a cluster keeps those of its last start.
    """
    if has_service and start_service(url, options):
        yield True
        return
    with _run_node_in_foreground(_node_service(url, options)) as process:
        _log_in(url, app_directory("XDG_DATA_HOME"), process, None)
        print_remark("The node runs until this command exits.")
        yield False
        # A signal that arrives just before a blocking wait would not be handled until it ends.
        while process.poll() is None:
            clock.sleep(_POLL_INTERVAL_S)
        if process.returncode:
            raise CommandError("the node exited with an error", _exit_code_of(process))


def install_joined_node(joined: JoinedNode) -> None:
    """Run a node that has joined a cluster as the node service from now on."""
    if asyncio.run(_responds(joined.url)):
        raise CommandError(
            f"a node is running at {joined.url}, but not as the service. Stop it, with Ctrl-C in "
            "its terminal, and run this command again",
            Exit.PORT_IN_USE,
        )
    _link_joined_node(joined)
    if not start_service(joined.url):
        start = command_line(*_node_service(joined.url).arguments)
        raise CommandError(f"no service can be set up on this system. Instead, run: {start}")


def find_own_joined_node() -> JoinedNode | None:
    """Return the joined node if the default data folder has it, or has no node and can get it."""
    joined = find_joined_node()
    is_default_empty = DataFolder(app_directory("XDG_DATA_HOME")).is_new
    if joined is not None and joined.is_in_default_folder:
        return None if is_default_empty else joined
    return joined if is_default_empty else None


def _find_joined_node_for(node: TargetNode) -> JoinedNode | None:
    """Return the node that has joined a cluster here, if it is what a command should use."""
    joined = find_own_joined_node()
    if joined is None or _is_remote(node):
        return None
    has_same_port = urlsplit(node.url).port == urlsplit(joined.url).port
    return joined if is_unconfigured() or has_same_port else None


def _choose_joined_node(
    joined: JoinedNode, data_folder: str | None, *, may_ask: bool, has_service: bool
) -> bool:
    """Make a joined node the user's own one, unless they want another. Return whether it is."""
    if joined.is_in_default_folder:
        _reject_other_data_folder(data_folder, is_running=False)
        if not find_managers(node_service()):
            _require_service_can_run(joined)
        _prepare_data(joined.url, data_folder, may_ask=may_ask, has_service=has_service)
        return True
    named = other_data_folder(data_folder)
    if named is not None and named.resolve() != Path(joined.data):
        return False
    text = f"This computer has joined a cluster, with its data in {joined.data}."
    if may_ask and not ask_yes_no(f"{text} Use that server?", default=True):
        forget_joined_node()
        return False
    _link_joined_node(joined)
    return True


def _link_joined_node(joined: JoinedNode) -> None:
    """Make the default data folder lead to the data of a joined node."""
    folder = DataFolder(Path(joined.data))
    if folder.is_new:
        raise CommandError(
            f"this computer has joined a cluster, but its data is not in {folder.path} now; "
            "nothing was started. Connect and mount its disk. For a new, empty server, name a "
            "folder: aeorsync invite -D FOLDER",
            Exit.DATA_UNUSABLE,
        )
    _require_service_can_run(joined)
    if not joined.is_in_default_folder:
        folder.check_usable()
        durable.make_private_parent(app_directory("XDG_DATA_HOME"))
        switch_data_link(folder.path)


def _require_service_can_run(joined: JoinedNode) -> None:
    if not joined.can_run_as_service:
        raise CommandError(
            f"this computer's server, with its data in {joined.data}, has settings that the "
            "service would lack; nothing was started. Start it as you did before",
            Exit.CONFIG,
        )


def _is_remote(node: TargetNode) -> bool:
    return not is_loopback(urlsplit(node.url).hostname or "")


def _is_running(node: TargetNode) -> bool:
    if _is_remote(node) and node.cluster_ca is not None:
        return True  # a cluster has other addresses too, which the command's own requests try
    return asyncio.run(_responds(node.url, ca_file=node.cluster_ca))


def _has_substitute(node: TargetNode, data_folder: str | None) -> bool:
    """Whether another node may take the place of one whose data is not on this machine."""
    if is_own_server(node) or other_data_folder(data_folder):
        return False
    return address_of_other_node(node) is not None


def _reject_other_data_folder(data_folder: str | None, *, is_running: bool) -> None:
    if not other_data_folder(data_folder):
        return
    if is_running or not DataFolder(app_directory("XDG_DATA_HOME")).is_new:
        text = "a server exists already, and -D does not move its data; nothing was changed"
        raise UsageError(text)


def _require_startable(node: TargetNode, *, may_start: bool) -> None:
    """Raise an error unless this command may start a node that does not respond."""
    address = urlsplit(node.url).netloc
    if _is_remote(node):
        text = f"No response from {address}. Is that machine on, and in this network?"
        raise CommandError(text, Exit.NODE_UNREACHABLE)
    if not may_start:
        text = f"no node responds at {address}; to start one, specify a local folder"
        raise CommandError(text, Exit.NODE_UNREACHABLE)
    data = app_directory("XDG_DATA_HOME")
    if os.path.lexists(data):
        DataFolder(data).check_usable()  # its disk may not be mounted
    if DataFolder(data).is_new and DataFolder(data).reserved_node_id() is not None:
        text = "this computer has begun to join a cluster. To finish, repeat aeorsync accept"
        raise CommandError(text, Exit.DATA_UNUSABLE)
    if node.key is not None and DataFolder(data).is_new:
        # A new node would refuse the key, and take the port of the old one at every restart.
        text = (
            f"the node for your key does not respond at {address}; start it. To create a new node"
        )
        raise CommandError(f"{text}, first: aeorsync logout", Exit.NODE_UNREACHABLE)


def _prepare_data(url: str, data_folder: str | None, *, may_ask: bool, has_service: bool) -> None:
    """Choose the data folder of a new node, or confirm that the existing one is to be started."""
    data = app_directory("XDG_DATA_HOME")
    if DataFolder(data).is_new:
        choose_data_folder(data_folder, may_ask=may_ask)
        if DataFolder(data).is_new:  # the chosen folder may have a node
            mark_setup_unfinished(url)
    elif not (data_folder or find_managers(_node_service(url))):
        _confirm_old_data(data, may_ask=may_ask, has_service=has_service)


def _announce_start(data: Path, *, is_unfinished: bool) -> None:
    if is_unfinished:
        text = f"Finishing the setup of the node, with its data in {data.resolve()}"
    else:
        text = f"No node is running here yet. Starting one, with its data in {data.resolve()}"
    if not find_spec("pillow_heif"):
        text += "\nTo show the photos of iPhones, install aeorsync[heic] here."
    print_remark(text)


def _confirm_old_data(data: Path, *, may_ask: bool, has_service: bool) -> None:
    # Moving a node by hand, perhaps to another machine, leaves no other trace here.
    text = (
        f"{data} has a node but no service. If you moved that node, this is an old copy, "
        "which would bring back revoked access."
    )
    is_wanted = ask_yes_no(f"{text} Start it?") if may_ask else not has_service
    if not is_wanted:
        text += " Nothing was started. To start it anyway, name that folder with -D"
        raise CommandError(text, Exit.DATA_UNUSABLE)


def start_service(url: str, options: tuple[str, ...] = ()) -> bool:
    """Install the node's service, wait for it and log in. False if no service manager works."""
    service = _node_service(url, options)
    if manager := install(service):
        _log_in(url, app_directory("XDG_DATA_HOME"), None, manager.log_location(service))
        print_service_limits(manager)
    return bool(manager)


def _node_service(url: str, options: tuple[str, ...] = ()) -> ServiceDefinition:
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
def _run_node_in_foreground(service: ServiceDefinition) -> Iterator[subprocess.Popen[bytes]]:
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


def _exit_code_of(process: subprocess.Popen[bytes]) -> int:
    """Return the exit code for a node that has ended; one that was killed has none."""
    return max(process.returncode, Exit.FAILED)


def _log_in(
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
    for _ in range(int(_READY_TIMEOUT_S / _POLL_INTERVAL_S)):
        if process is not None and process.poll() is not None:
            raise CommandError("the node did not start; see above", _exit_code_of(process))
        error = await _probe(url, "/system/ready")
        if error is None and not folder.unshown_key():
            return
        await asyncio.sleep(_POLL_INTERVAL_S)
    text = f"the node was started but does not respond at {url}"
    if error is not None and error.remote_message:
        text = f"the node was started, but says: {error.remote_message}"
    raise CommandError(f"{text}. To see its log: {log}" if log else text, Exit.NODE_UNREACHABLE)


async def _responds(url: str, *, ca_file: Path | None = None) -> bool:
    """Whether a server responds, even with an error status or an untrusted certificate."""
    return await _probe(url, "/system/health", ca_file=ca_file) is None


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
