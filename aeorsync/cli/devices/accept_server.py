"""Makes this computer a server of a cluster, for ``aeorsync accept`` with the code of a node.

    step                         what a repeated command finds
    ----                         -----------------------------
    redeem the code              the stored response (`setup.redeemed_code`)
    choose the data folder       the default folder, or a link there
    join                         the reserved id, and then the granted join, in that folder
    install the service          a node of the same cluster
    sign in                      ``root.key``
    wait for the first sync      the sync, which the service has continued

The node starts only after the join was granted, so it never runs as an empty cluster of its own.
"""

import asyncio
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from aeorsync.cli.admin.trust import UNENCRYPTED_WARNING
from aeorsync.cli.cluster.overview import format_speed
from aeorsync.cli.commands import UsageError
from aeorsync.cli.devices.data_location import choose_data_folder
from aeorsync.cli.devices.local_node import running_node
from aeorsync.cli.devices.redeeming import redeeming
from aeorsync.cli.output.text import make_console, print_json, printable_text
from aeorsync.cli.printing import print_notice, print_text, print_warning
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.requests import send_request
from aeorsync.config.service_definitions import find_managers, node_service
from aeorsync.config.settings import Exit, Settings, TargetNode, load, resolve_target
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.core.auth.codes import InvitationCode
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.plurals import format_size
from aeorsync.device.setup.redeemed_code import RedeemedCode, load_redeemed_code
from aeorsync.errors import StartupError, UnauthorizedError
from aeorsync.node.operations.data_link import other_data_folder
from aeorsync.node.operations.joined_node import find_joined_node
from aeorsync.node.operations.server_login import sign_in_on_server
from aeorsync.node.server.open_data import join_before_first_start
from aeorsync.node.server.web_server import listen
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime import presence
from aeorsync.runtime.command_lines import join
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.placement import PlacementReply
    from aeorsync.wire.stats import StatsReply
    from aeorsync.wire.status import StatusReply

_POLL_INTERVAL_S: Final = 1.0
_MAX_STALLED_POLLS: Final = 60
_NEW_CODE_ADVICE: Final = "For a new code, run this on a server: aeorsync invite --node"


@dataclass(frozen=True, kw_only=True)
class ServerRequest:
    """What the user has asked of the new server."""

    data: str | None
    port: str | None
    advertise_url: str | None
    has_service: bool
    may_ask: bool
    as_json: bool


def accept_server(address: str, code: InvitationCode, request: ServerRequest) -> None:
    """Join the cluster that issued a code, and run this computer's node from now on."""
    folder = DataFolder(app_directory("XDG_DATA_HOME"))
    is_repeated = load_redeemed_code(address, code) is not None
    _check_computer(folder, request, is_repeated=is_repeated)
    with redeeming(address, code, is_node=True) as redeemed:
        if not redeemed.node.url.startswith("https:"):
            print_warning(UNENCRYPTED_WARNING.format(redeemed.node.url))
        settings = _node_settings(request, redeemed)
        total_bytes = _join(folder, settings, redeemed, request)
        url = f"{settings.scheme}://localhost:{settings.port}"
        advertised = settings.advertise_url
        options = () if advertised is None else (f"--advertise-url={advertised}",)
        with running_node(url, has_service=request.has_service, options=options) as is_service:
            sign_in_on_server(url, folder)
            node = resolve_target(url, None)
            status = _wait_for_first_sync(node, total_bytes, is_service=is_service)
            _print_result(node, status, folder, is_service=is_service, as_json=request.as_json)


def _node_settings(request: ServerRequest, redeemed: RedeemedCode | None = None) -> Settings:
    """Return the settings of the service, and those for joining if the code is redeemed."""
    flags = {
        "data": str(app_directory("XDG_DATA_HOME")),
        "port": request.port,
        "advertise_url": request.advertise_url,
    }
    if redeemed is not None:
        flags |= {
            "tls": "auto" if redeemed.node.url.startswith("https:") else None,
            "join": redeemed.node.url,
            "join_token": redeemed.node.key,
            "fingerprint": redeemed.fingerprint,
        }
    return load(flags, {})


def _check_computer(folder: DataFolder, request: ServerRequest, *, is_repeated: bool) -> None:
    """Check what can be checked before the code is used up."""
    settings = _node_settings(request)
    is_finished = presence.exists(folder.root_key_path) and not is_repeated
    if is_finished and not folder.is_new:
        raise _existing_server_error(folder, "The code was not sent")
    has_begun = not folder.is_new or folder.reserved_node_id() is not None
    if has_begun and other_data_folder(request.data):
        text = f"the setup of a server has begun in {folder.path.resolve()}"
        raise UsageError(f"{text}, and -D does not move it. Repeat the command without -D")
    if not folder.is_new:
        return
    joined = find_joined_node()
    if joined and not request.data and (other := DataFolder(Path(joined.data))).has_key:
        raise CommandError(
            f"this computer has joined a cluster already, with its data in {other.path}. The code "
            "was not sent. To run that server: aeorsync service start node. To set up a new one, "
            "name its folder with -D",
            Exit.DATA_UNUSABLE,
        )
    for listener in listen(settings):
        listener.close()


def _existing_server_error(folder: DataFolder, code_state: str) -> CommandError:
    steps = join(["mv", str(folder.path), f"{folder.path}.old"])
    if find_managers(node_service()):
        steps = f"aeorsync service remove node, and then: {steps}"
    return CommandError(
        f"this computer has a server already, with its data in {folder.path.resolve()}; nothing "
        f"was changed. {code_state}. To see its cluster: aeorsync cluster status. To set that "
        f"server aside and make room for a new one: {steps}",
        Exit.DATA_UNUSABLE,
    )


def _join(
    folder: DataFolder, settings: Settings, redeemed: RedeemedCode, request: ServerRequest
) -> int | None:
    """Join unless that is done. Return the size of the cluster's data; None if it was done."""
    if (key := _cluster_key(folder)) is not None or not folder.is_new:
        if key is None or key.fingerprint != redeemed.grant.cluster:
            raise _existing_server_error(folder, "The command can be repeated for 15 minutes")
        return None
    try:
        stats: JsonOf[StatsReply] = send_request(
            redeemed.node.at_exact_url(), "GET", "/system/stats"
        )
        total_bytes = stats["sizes"]["chunk_bytes"] + stats["sizes"]["metadata_bytes"]
        if folder.reserved_node_id() is None:
            print_notice(
                "This computer becomes a server, with a copy of all files and keys: "
                f"{format_size(total_bytes)} so far."
            )
            choose_data_folder(request.data, may_ask=request.may_ask, joining_bytes=total_bytes)
        folder.check_usable()
        asyncio.run(join_before_first_start(settings))
    except (CommandError, StartupError) as error:
        if isinstance(error.__cause__, UnauthorizedError):
            text = f"This code has expired. {_NEW_CODE_ADVICE}"
            raise CommandError(text, Exit.NODE_REFUSED) from error
        raise
    return total_bytes


def _cluster_key(folder: DataFolder) -> SigningKey | None:
    """Return the signing key with which the folder's node starts, if it has one."""
    if granted := folder.read_granted_join():
        return SigningKey.from_text(granted.signing_key)
    return folder.read_signing_key() if folder.has_key else None


def _wait_for_first_sync(
    node: TargetNode, total_bytes: int | None, *, is_service: bool
) -> JsonOf[StatusReply]:
    """Show the progress until the node has all files, and return its status then."""
    check = node_command(node, "cluster", "status")
    afterwards = f"The server keeps syncing in the background. To check on it: {check}"
    if not is_service:
        afterwards = "The server has stopped. To continue, repeat the command"
    stalled_polls = 0
    try:
        with make_console(err=True).status("First sync") as shown:
            while True:
                status: JsonOf[StatusReply] = send_request(node, "GET", "/sync/status")
                obstacle = _describe_obstacle(status)
                has_synced = any(peer["last_sync_at"] for peer in status["peers"])
                if has_synced and not status["is_joining"]:
                    # The content of folders with limited copies arrives after their entries.
                    placement: JsonOf[PlacementReply] = send_request(
                        node, "GET", "/sync/placement"
                    )
                    if placement["moves"]["is_complete"]:
                        return status
                    obstacle = placement["moves"]["problem"]
                stalled_polls = stalled_polls + 1 if obstacle else 0
                if stalled_polls > _MAX_STALLED_POLLS or status["shut_out"]:
                    text = f"the first sync is not finished: {obstacle}. {afterwards}"
                    raise CommandError(escape_unprintable(text))
                progress = obstacle or _describe_progress(node, status, total_bytes)
                shown.update(printable_text(f"First sync: {progress}"))
                asyncio.run(asyncio.sleep(_POLL_INTERVAL_S))
    except KeyboardInterrupt:
        text = f"the first sync is not finished. {afterwards}"
        raise CommandError(text, Exit.INTERRUPTED) from None


def _describe_obstacle(status: JsonOf[StatusReply]) -> str | None:
    """Return why no files are arriving, or None if nothing is known to prevent it."""
    peers = status["peers"]
    if status["shut_out"]:
        return status["shut_out"]
    if any(peer["progress"] for peer in peers):
        return None
    if any(peer["awaited_bytes"] for peer in peers):
        return "the disk is too full for some files"
    if not any(peer["state"] == "active" for peer in peers):
        reasons = filter(None, (peer["reason"] for peer in peers))
        return next(reasons, "connecting to the other servers")
    return next(filter(None, (peer["sync_status"]["last_error"] for peer in peers)), None)


def _describe_progress(
    node: TargetNode, status: JsonOf[StatusReply], total_bytes: int | None
) -> str:
    stats: JsonOf[StatsReply] = send_request(node, "GET", "/system/stats")
    stored_bytes = stats["sizes"]["chunk_bytes"] + stats["sizes"]["metadata_bytes"]
    amount = format_size(stored_bytes)
    if total_bytes and total_bytes > stored_bytes:
        amount += f" of about {format_size(total_bytes)}"
    speeds = (format_speed(peer["progress"]) for peer in status["peers"] if peer["progress"])
    return ", ".join(filter(None, (amount, next(speeds, ""))))


def _print_result(
    node: TargetNode,
    status: JsonOf[StatusReply],
    folder: DataFolder,
    *,
    is_service: bool,
    as_json: bool,
) -> None:
    data = str(folder.path.resolve())
    if as_json:
        server = {"node_id": status["node_id"], "name": status["name"], "data": data}
        print_json({"url": node.url, **server, "is_service": is_service})
    else:
        name = status["name"] or "This server"
        print_text(escape_unprintable(f"{name} is ready and in sync, with its data in {data}"))
        print_text(f"To see all servers: {node_command(node, 'cluster', 'status')}")
    sys.stdout.flush()  # a foreground node keeps the command running
