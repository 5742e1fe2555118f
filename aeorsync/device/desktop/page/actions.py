"""The JSON routes of the start page, below ``/desktop/``. All of them require a token."""

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Annotated, Final

import msgspec
from starlette.requests import Request

from aeorsync.config import settings_file, values
from aeorsync.core.text import on_one_line
from aeorsync.device.desktop.page import folders, overview, subfolders
from aeorsync.device.desktop.page.bodies import read_json
from aeorsync.device.desktop.page.commands import CommandFailedError, run_command
from aeorsync.device.desktop.page.connections import Connections
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.ledger.journal import Hold
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Side
from aeorsync.device.service.folder_list import ListedFolder, user_pauses
from aeorsync.device.service.free_space import free_space
from aeorsync.device.service.selection import select_subfolder
from aeorsync.errors import BadRequestError, StaleError, StartupError
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import format_exact_time
from aeorsync.runtime.redact import escape_unprintable, redact

FOLDER_HEADER: Final = "x-desktop-folder"
"""The header with the ID of the folder that a request is about."""
Handler = Callable[[Request, Connections], Awaitable[object]]


class _ConfirmationRequiredError(BadRequestError):
    """The folder for an invitation already has files. The code has not been used."""

    code = "CONFIRMATION_REQUIRED"


class _Body(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Base class of request bodies."""


class _PauseRequest(_Body, frozen=True):
    seconds: Annotated[int, msgspec.Meta(gt=0, le=366 * 86_400)] | None = None


class _BandwidthLimit(_Body, frozen=True):
    kilobytes_per_second: Annotated[int, msgspec.Meta(ge=0, le=10**8)]


class _Selection(_Body, frozen=True):
    path: str
    is_synced: bool


class _HeldChoice(_Body, frozen=True):
    """The held deletions that the user saw when choosing."""

    side: Side
    count: int


class _Invitation(_Body, frozen=True):
    address: str
    code: str
    folder: str = ""
    shares_existing_files: bool = False


async def requested_folder(request: Request) -> ListedFolder:
    """Return the folder that a request names in `FOLDER_HEADER`."""
    return await blocking.run(folders.find_folder, request.headers.get(FOLDER_HEADER, ""))


async def _show_overview(_request: Request, _connections: Connections) -> object:
    return await blocking.run(overview.read_overview)


async def _pause(request: Request, _connections: Connections) -> None:
    """Pause the requested folder, or all folders if none is named."""
    body = await read_json(request, _PauseRequest)
    local = (await requested_folder(request)).local if FOLDER_HEADER in request.headers else None
    await blocking.run(user_pauses().pause, local, body.seconds)


async def _resume(request: Request, _connections: Connections) -> None:
    local = (await requested_folder(request)).local if FOLDER_HEADER in request.headers else None
    await blocking.run(user_pauses().resume, local)


async def _set_bandwidth_limit(request: Request, _connections: Connections) -> None:
    body = await read_json(request, _BandwidthLimit)
    await blocking.run(settings_file.set_bandwidth_limit, body.kilobytes_per_second)


async def _list_subfolders(request: Request, connections: Connections) -> object:
    folder, path = await requested_folder(request), request.query_params.get("path", "")
    return await subfolders.list_subfolders(connections, folder, path)


async def _select_subfolder(request: Request, _connections: Connections) -> None:
    body, folder = await read_json(request, _Selection), await requested_folder(request)
    settings = folders.require_settings(folder)
    moved = folder.status.status_record.deselected
    await blocking.run(select_subfolder, settings, moved, body.path, is_synced=body.is_synced)


async def _free_space(request: Request, _connections: Connections) -> object:
    """Remove excluded files that the server has. A GET request only counts them."""
    settings = folders.require_settings(await requested_folder(request))
    result = await free_space(settings, dry_run=request.method == "GET")
    kept = [
        {"name": escape_unprintable(one.path), "why": redact(one.why)}
        for one in result.kept[: overview.MAX_SHOWN]
    ]
    return {
        "files": result.files,
        "size": result.size,
        "kept": kept,
        "kept_count": len(result.kept),
    }


async def _release_held(request: Request, _connections: Connections) -> object:
    choice, folder = await read_json(request, _HeldChoice), await requested_folder(request)

    def release() -> int:
        with Ledger(folder.record.ledger) as ledger, ledger.transaction():
            ledger.detect_external_writes()
            if _require_unchanged_hold(ledger, choice).is_restored:
                raise BadRequestError(
                    "the server seems to have been restored, so this would delete restored "
                    "files; nothing was changed"
                )
            return holds.release_deletions(ledger, choice.side)

    _require_held(folder)
    return {"count": await blocking.run(release)}


async def _restore_held(request: Request, _connections: Connections) -> object:
    choice, folder = await read_json(request, _HeldChoice), await requested_folder(request)

    def read_hold() -> Hold:
        with Ledger(folder.record.ledger, read_only=True) as ledger:
            return _require_unchanged_hold(ledger, choice)

    _require_held(folder)
    hold = await blocking.run(read_hold)
    path = str(folder.local / hold.directory)
    if folder.record.is_mount:
        if hold.side is Side.REMOTE:
            return await run_command(["mount", "restore", "--json", str(folder.local)])
        at = "now" if hold.is_restored else format_exact_time(hold.before_ms)
        return await run_command(["restore", "--json", "--at", at, path])
    return await run_command(["restore", "--json", "--held", hold.side.value, "--", path])


def _require_held(folder: ListedFolder) -> None:
    if not folder.held:
        raise StaleError("these deletions are no longer held; nothing was changed")


def _require_unchanged_hold(ledger: Ledger, choice: _HeldChoice) -> Hold:
    for hold in holds.unreleased_holds(ledger):
        if (hold.side, hold.count) == (choice.side, choice.count):
            return hold
    raise StaleError("the held deletions have changed, so nothing was done; review them again")


async def _accept_invitation(request: Request, _connections: Connections) -> object:
    body = await read_json(request, _Invitation)
    address, code, folder = body.address.strip(), on_one_line(body.code), body.folder.strip()
    if not (address and code):
        raise BadRequestError("enter the server's address and the code")
    flags = ["--json", "--yes"] if body.shares_existing_files else ["--json"]
    arguments = [address, "-", str(await blocking.run(_in_home, folder))] if folder else [address]
    try:
        return await run_command(["accept", *flags, "--", *arguments], secret=code)
    except CommandFailedError as error:
        question, _, advice = error.message.rpartition(" Nothing was sent. ")
        if question and "--yes" in advice:
            raise _ConfirmationRequiredError(question) from error
        raise


async def _start_service(_request: Request, _connections: Connections) -> object:
    return await run_command(["service", "start", "--json"])


def _in_home(text: str) -> Path:
    """Return a path that may be relative to the home directory. The page has no other."""
    try:
        return Path.home() / values.parse_path(values.RawValue(text, "the folder"))
    except StartupError as error:
        raise BadRequestError(error.message) from error


ROUTES: Final[dict[tuple[str, str], Handler]] = {
    ("GET", "/desktop/overview"): _show_overview,
    ("POST", "/desktop/pause"): _pause,
    ("POST", "/desktop/resume"): _resume,
    ("PUT", "/desktop/bandwidth-limit"): _set_bandwidth_limit,
    ("GET", "/desktop/subfolders"): _list_subfolders,
    ("PUT", "/desktop/subfolders"): _select_subfolder,
    ("GET", "/desktop/free-space"): _free_space,
    ("POST", "/desktop/free-space"): _free_space,
    ("POST", "/desktop/held/release"): _release_held,
    ("POST", "/desktop/held/restore"): _restore_held,
    ("POST", "/desktop/service"): _start_service,
    ("POST", "/desktop/invitations"): _accept_invitation,
}
