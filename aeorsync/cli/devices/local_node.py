"""Starts a node on a machine that has none, for ``aeorsync invite``.

The node stores its data in the user's data directory and serves HTTPS with its own certificate.
It runs as a service if possible, and otherwise in the foreground of the command. Every step is
idempotent, so a stopped node is restarted with its existing data.
"""

import asyncio
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from aeorsync.cli.commands import UsageError
from aeorsync.cli.devices.data_location import choose_data_folder, other_data_folder
from aeorsync.cli.devices.service import find_managers, install, node_service, print_service_limits
from aeorsync.cli.devices.setup_marker import is_setup_unfinished, mark_setup_unfinished
from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.printing import print_remark
from aeorsync.config.profiles import DEFAULT_PROFILE, Profile, Profiles
from aeorsync.config.settings import Exit, TargetNode, is_loopback
from aeorsync.config.target import is_unconfigured, stored_key
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.core.addresses import DEFAULT_PORT
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.errors import AeorError, ResponseTimeoutError, UnavailableError
from aeorsync.remote.authority_file import load_client_trust
from aeorsync.remote.connection import Connection
from aeorsync.remote.trust import trust_any_certificate
from aeorsync.runtime.system import processes, services
from aeorsync.runtime.system.interface.processes import Signal
from aeorsync.runtime.system.interface.services import ServiceDefinition
from aeorsync.storage.data_folder import DataFolder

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
    Without a service, the block ends when the node is stopped. Yields whether the node is new,
    which it is until the caller removes the `setup_marker`.
    """
    is_running = _is_running(node)
    _reject_other_data_folder(data_folder, is_running=is_running)
    url = _DEFAULT_NODE_URL if is_unconfigured() and not is_named else node.url
    is_unfinished = may_start and is_setup_unfinished(url)
    needs_login = is_unfinished and node.key is None
    if is_running and not needs_login:
        yield is_unfinished
        return
    _require_startable(node, may_start=may_start)
    data = app_directory("XDG_DATA_HOME")
    _prepare_data(url, data_folder, may_ask=may_ask, has_service=has_service)
    _announce_start(data, is_unfinished=is_unfinished)
    is_new = is_setup_unfinished(url)
    if has_service and start_service(url):
        yield is_new
        return
    with _run_node_in_foreground(_node_service(url)) as process:
        _log_in(url, data, process, None)
        print_remark("The node runs until this command exits.")
        yield is_new
        if process.wait():
            raise CommandError("the node exited with an error", _exit_code_of(process))


def _is_remote(node: TargetNode) -> bool:
    return not is_loopback(urlsplit(node.url).hostname or "")


def _is_running(node: TargetNode) -> bool:
    if _is_remote(node) and node.cluster_ca is not None:
        return True  # a cluster has other addresses too, which the command's own requests try
    return asyncio.run(_responds(node.url, ca_file=node.cluster_ca))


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


def start_service(url: str) -> bool:
    """Install the node's service, wait for it and log in. False if no service manager works."""
    service = _node_service(url)
    if manager := install(service):
        _log_in(url, app_directory("XDG_DATA_HOME"), None, manager.log_location(service))
        print_service_limits(manager)
    return bool(manager)


def _node_service(url: str) -> ServiceDefinition:
    parts = urlsplit(url)
    port = None if parts.port == DEFAULT_PORT else parts.port
    return node_service(has_tls=parts.scheme == "https", port=port)


@contextmanager
def _run_node_in_foreground(service: ServiceDefinition) -> Iterator["subprocess.Popen[bytes]"]:
    """Run a node for as long as this command runs. Stopping either one stops both."""
    # The node's output is discarded, so it writes the root key to a file.
    process = subprocess.Popen(  # noqa: S603  # this very program
        [*services.program_command(), *service.arguments],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
    )
    with processes.handle_signal(Signal.TERMINATE, lambda: processes.stop_child(process)):
        try:
            yield process
        finally:
            processes.stop_child(process)
            process.wait()


def _exit_code_of(process: "subprocess.Popen[bytes]") -> int:
    """Return the exit code for a node that has ended; one that was killed has none."""
    return max(process.returncode, Exit.FAILED)


def _log_in(
    url: str, data: Path, process: "subprocess.Popen[bytes] | None", log: str | None
) -> None:
    """Wait until the node responds, and store a login with its root key if none exists."""
    folder = DataFolder(data)
    asyncio.run(_wait_until_ready(url, folder, process, log))
    if stored_key(url) is None:
        store_login(url, folder)


def store_login(url: str, folder: DataFolder) -> None:
    """Store a login with the root key in a data folder. It replaces a login for the same URL."""
    profiles = Profiles.for_current_user()
    authority = None
    if url.startswith("https:"):
        # The last certificate in the file is that of the authority, which made the others.
        found = re.findall(
            r"-+BEGIN CERT.*?END CERT\w+-+\n?",
            folder.certificate_path.read_text("ascii"),
            re.DOTALL,
        )
        authority = profiles.store_ca_certificate(fingerprint(found[-1]), found[-1])
    try:
        key = folder.root_key_path.read_text("ascii").strip()
    except OSError as error:
        text = f"the root key is not in {folder.root_key_path}; log in: aeorsync login {url}"
        raise CommandError(text, Exit.CONFIG) from error
    name = profiles.unused_name("node") if profiles.get(DEFAULT_PROFILE) else DEFAULT_PROFILE
    name = next((login.name for login in profiles.all() if login.url == url), name)
    profiles.save(Profile(name, url, key, authority))


async def _wait_until_ready(
    url: str, folder: DataFolder, process: "subprocess.Popen[bytes] | None", log: str | None
) -> None:
    """Wait until a node is ready, and a new one has written its root key."""
    for _ in range(int(_READY_TIMEOUT_S / _POLL_INTERVAL_S)):
        if process is not None and process.poll() is not None:
            raise CommandError("the node did not start; see above", _exit_code_of(process))
        if await _responds(url, "/system/ready") and (
            folder.root_key_path.exists() or stored_key(url) is not None
        ):
            return
        await asyncio.sleep(_POLL_INTERVAL_S)
    text = f"the node was started but does not respond at {url}"
    raise CommandError(f"{text}. To see its log: {log}" if log else text, Exit.NODE_UNREACHABLE)


async def _responds(
    url: str, path: str = "/system/health", *, ca_file: Path | None = None
) -> bool:
    """Whether a server responds, even with an error status or an untrusted certificate."""
    trust = trust_any_certificate() if ca_file is None else load_client_trust(ca_file)
    connection = Connection(url, trust=trust)
    try:
        await connection.look(path, deadline_s=_PROBE_TIMEOUT_S)
    except AeorError as error:
        return type(error) not in _NO_RESPONSE_ERRORS
    finally:
        await connection.close()
    return True
