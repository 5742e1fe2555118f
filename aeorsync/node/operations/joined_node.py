"""Remembers the node on this computer that has joined a cluster, wherever its data is.

``aeorsync start`` writes the record. With it, ``invite`` and ``service start node`` run that node
instead of a new, empty one, and a command that concerns this computer's server can reach it.
"""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from aeorsync.config.settings import SETTINGS, AuthMode, Settings, as_flags, is_loopback, load
from aeorsync.config.xdg import app_directory
from aeorsync.core.dicts import without_keys
from aeorsync.errors import StartupError
from aeorsync.runtime import durable, state_files
from aeorsync.runtime.state_files import StateFileError

_JOIN_SETTINGS: Final = ("join", "join_token", "fingerprint")
_SET_BY_SERVICE: Final = ("data", "tls", "port")
_ALL_ADDRESSES: Final = ("0.0.0.0", "::")  # noqa: S104


class JoinedNode(msgspec.Struct, frozen=True, kw_only=True):
    """How the node was last started."""

    format: Literal[1] = 1
    data: str  # its data folder, without links
    url: str  # its URL on this computer
    options: tuple[str, ...]  # its other settings, as flags; empty unless `can_run_as_service`
    # Whether these describe it fully. If not, it has secrets, or settings in files.
    can_run_as_service: bool

    @property
    def is_in_default_folder(self) -> bool:
        """Whether its data is where the node service looks for it."""
        return Path(self.data) == app_directory("XDG_DATA_HOME").resolve()


def record_joined_node(settings: Settings, flags: Mapping[str, str | None]) -> None:
    """Record a node that is ready, unless the user's own node is another one that has joined."""
    with suppress(OSError, StartupError, UnicodeError):  # a system service has no home directory
        kept = without_keys(as_flags(flags), {*_JOIN_SETTINGS, "config"})
        can_run_as_service = _can_run_as_service(settings, kept)
        options = tuple(
            f"{setting.flag}={kept[setting.name]}"
            for setting in SETTINGS
            if can_run_as_service and setting.name in kept and setting.name not in _SET_BY_SERVICE
        )
        node = JoinedNode(
            data=str(settings.data.resolve()),
            url=f"{settings.scheme}://localhost:{settings.port}",
            options=options,
            can_run_as_service=can_run_as_service,
        )
        try:
            earlier = state_files.read_json(_file(), JoinedNode)
        except StateFileError:  # this start replaces the file
            earlier = None
        if earlier and earlier.is_in_default_folder and not node.is_in_default_folder:
            return
        if node != earlier:
            durable.make_private_parent(_file())
            durable.write_atomically(_file(), msgspec.json.encode(node), mode=0o600)


def _can_run_as_service(settings: Settings, flags: Mapping[str, str]) -> bool:
    """Whether these flags alone, in any directory, run the same node on localhost."""
    needs_files = settings.tls_cert or settings.cluster_ca or settings.shared
    is_local = settings.host in _ALL_ADDRESSES or is_loopback(settings.host)
    if needs_files or settings.auth != AuthMode.SELF or not (is_local and settings.port):
        return False
    given = {**flags, "port": str(settings.port), "tls": "auto" if settings.tls else None}
    try:
        repeated = load(given, {})
    except StartupError:
        return False
    ignored = {name: getattr(settings, name) for name in (*_JOIN_SETTINGS, "data", "merge")}
    return replace(repeated, **ignored) == settings


def find_joined_node() -> JoinedNode | None:
    """Return the recorded node; None if there is none, or after a warning if it is unknown."""
    try:
        return state_files.read_json(_file(), JoinedNode)
    except StartupError:  # there is no home directory
        return None
    except StateFileError as error:
        error.warn(
            "This command does not know of a server on this computer that has joined a cluster. "
            "That server's data is unchanged. To replace the file, run the server once with "
            "`aeorsync start` and its usual options"
        )
        return None


def forget_joined_node() -> None:
    """Delete the record, if there is one."""
    with suppress(OSError, StartupError):
        _file().unlink()


def _file() -> Path:
    return app_directory("XDG_STATE_HOME") / "joined-node.json"
