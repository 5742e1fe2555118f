"""Crash scenarios for small files: first start, joining, identity, login and folder status.

After a power failure at any operation, the node must start without manual repair. Everything that
it has revealed must stay valid: its ID, its token signing key, the root key that it printed, and
its cluster membership. Until then, the node may initialize itself again, but that result must be
permanent. A node that has asked for admission must ask with the same ID again.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock, patch

import httpx
import msgspec

from aeorsync.config.profiles import Profile, Profiles
from aeorsync.config.settings import AuthMode, Settings
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.device.folder.ledger.registry import FolderRecord, StatusRecord
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.server import open_data as opening
from aeorsync.node.server.open_data import OpenedData
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.signing_key import fingerprint
from aeorsync.remote.connection import Connection, TokenFactory
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.peers import ClockReply, JoinReply
from tests.support.cluster.peer import make_response
from tests.support.timing.loops import run
from tools.crashes.stories import Moment
from tools.disk.disk import RecordedDisk

_CLUSTER = SigningKey(bytes(range(32)))
MEMBER = "http://127.0.0.1:1"
"""No request reaches it. It is an IP address, because a joining node would look up a host name."""


@dataclass(frozen=True)
class Told:
    """The values that a node has revealed to the outside.

    Attributes:
        node: The node ID.
        key: The token signing key.
        root: The root key that was shown.
        is_joined: Whether the node has finished joining the cluster.
    """

    node: int
    key: str
    root: str | None
    is_joined: bool


@dataclass(frozen=True)
class Admitted:
    """The ID under which the cluster has admitted the node."""

    node: int


def make_settings(base: Path, *, has_file: bool = False, joins: bool = False) -> Settings:
    """Return the settings of a node whose files are below ``base``."""
    return Settings(
        data=base / "data",
        auth=AuthMode.FILE if has_file else AuthMode.SELF,
        identity_file=base / "identity.json" if has_file else None,
        host="127.0.0.1",
        port=1,
        advertise_url=None,
        peers=(),
        join=MEMBER if joins else None,
        join_token="e.y.J" if joins else None,
        tls_cert=None,
        tls_key=None,
        cluster_ca=None,
        jwt_expiry=3600,
        log_format="json",
        sync_interval=30,
        tombstone_retention=3600,
    )


def _dial(
    record_admission: Callable[[Admitted], object], address: str, mint: TokenFactory | None
) -> PeerClient:
    def reply(request: httpx.Request) -> httpx.Response:
        if request.url.path.endswith("clock"):
            return make_response(200, msgspec.json.encode(ClockReply(0, 0, 0, 5, 1, "0.6.0")))
        record_admission(Admitted(json.loads(request.content)["node_id"]))
        return make_response(200, msgspec.json.encode(JoinReply(_CLUSTER.to_text(), 5, 7)))

    return PeerClient(Connection(address, mint, httpx.MockTransport(reply)))


@dataclass(frozen=True)
class StartStory:
    """A crash scenario in which a node starts for the first time and then restarts.

    Attributes:
        has_file: Whether keys are in an identity file.
        joins: Whether the node joins a cluster.
    """

    name: str
    has_file: bool = False
    joins: bool = False

    def prepare(self, folder: Path) -> None:
        """See `crashes.Story`."""

    def play(self, disk: RecordedDisk) -> None:
        """See `crashes.Story`."""
        root = None
        for _ in range(2):
            data = self._open(disk.folder, disk.mark)
            root = root or data.new_root_key
            disk.mark(self._told(data, root, disk.folder))
            self._finish(data, disk.folder)
            disk.mark(self._told(data, root, disk.folder))
            data.repository.close()

    def judge(self, moment: Moment) -> None:
        """See `crashes.Story`."""
        admissions = [mark for mark in moment.past if isinstance(mark, Admitted)]
        data = self._open(moment.folder, admissions.append)
        assert set(admissions) <= {Admitted(data.repository.head.node)}, admissions
        revealed = [mark for mark in moment.past if isinstance(mark, Told)]
        promised = revealed[-1] if revealed else None
        root = promised.root if promised else data.new_root_key
        first = self._told(data, root, moment.folder)
        assert not promised or first in moment.allowed, (first, moment.allowed)
        assert root or self.joins or self.has_file, "nobody is ever shown the root key"
        self._require_root(data, root)
        self._finish(data, moment.folder)
        data.repository.close()
        again = self._open(moment.folder, admissions.append)
        second = self._told(again, root, moment.folder)
        again.repository.close()
        assert (second.node, second.key) == (first.node, first.key)
        assert second.is_joined == self.joins
        names = {path.name for path in (moment.folder / "data").iterdir()}
        kept = {"lock", "opened", "packs", "meta.sqlite3", "meta.sqlite3-shm", "meta.sqlite3-wal"}
        assert {name for name in names if not name.endswith(".tmp")} <= {*kept, "signing.key"}

    def _require_root(self, data: OpenedData, root: str | None) -> None:
        if root is not None:
            record = data.accounts.find(root)
            assert record is not None
            assert record.is_usable(SystemClock().now_ms())

    def _open(self, base: Path, record_admission: Callable[[Admitted], object]) -> OpenedData:
        settings = make_settings(base, has_file=self.has_file, joins=self.joins)
        folder = DataFolder(settings.data)
        folder.check_usable()
        with (
            patch.object(opening, "dial", partial(_dial, record_admission)),
            # The member is down when a node that has already joined asks for the cluster's name.
            patch.object(opening, "fetch_cluster_name", AsyncMock(return_value=None)),
        ):
            return run(opening.open_data(settings, folder, StartupGate(SystemClock()), 1))

    def _finish(self, data: OpenedData, base: Path) -> None:
        """Carry out a join that was granted, and forget the shown key, as the server does."""
        folder = DataFolder(base / "data")
        granted = folder.read_granted_join()
        if granted is not None:
            data.repository.set_record("joined", granted.address, fingerprint(data.key))
            folder.remove_granted_join()
        folder.remove_unshown_key()

    def _told(self, data: OpenedData, root: str | None, base: Path) -> Told:
        is_joined = data.repository.get_record("joined", MEMBER) == fingerprint(data.key)
        is_done = DataFolder(base / "data").read_granted_join() is None
        return Told(data.repository.head.node, data.key.to_text(), root, is_joined and is_done)


@dataclass(frozen=True)
class FilesStory:
    """A crash scenario that writes and rewrites logins and folder status files."""

    name: str = "files of users"

    def prepare(self, folder: Path) -> None:
        """See `crashes.Story`."""

    def play(self, disk: RecordedDisk) -> None:
        """See `crashes.Story`."""
        disk.mark(_seen(disk.folder))
        for number in range(3):
            for act in _acts(disk.folder, number):
                act()
                disk.mark(_seen(disk.folder))

    def judge(self, moment: Moment) -> None:
        """See `crashes.Story`."""
        found = _seen(moment.folder)
        assert found in moment.allowed, (found, moment.allowed)
        for act in _acts(moment.folder, 9):
            act()
        assert _seen(moment.folder)["key"] == "key 9"


def _acts(base: Path, number: int) -> list[Callable[[], object]]:
    place = FolderRecord(base / "state/aeorsync/folders/one")

    def login() -> None:
        name = "one" if number != 1 else "two"
        _profiles(base).save(Profile(name, "http://here", f"key {number}", None))

    return [
        login,
        place.create_directory,
        lambda: place.write(StatusRecord(local="/l", url="u", path="/", waiting=number)),
    ]


def _profiles(base: Path) -> Profiles:
    return Profiles(base / "config/aeorsync/profiles.json")


def _seen(base: Path) -> dict[str, object]:
    place = FolderRecord(base / "state/aeorsync/folders/one")
    kept = {name: _profiles(base).get(name) for name in ("one", "two")}
    latest = kept["one"] or kept["two"]
    return {
        "logins": kept,
        "key": None if latest is None else latest.key,
        "place": place.folder.is_dir(),
        "note": place.read(),
    }


STORIES = (
    StartStory("start"),
    StartStory("identity", has_file=True),
    StartStory("join", joins=True),
    FilesStory(),
)
