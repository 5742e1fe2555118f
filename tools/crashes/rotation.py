"""Crash scenarios in which a node changes to a new signing key, because another node was lost.

The next start must succeed with all files, and a node with a permanent ``--join`` must not join
again. It has either the old key, or the new key with the complete cleanup. Once a command has
shown the new root key or has succeeded, only the new key is allowed.
"""

import asyncio
import io
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from unittest.mock import patch
from uuid import UUID

from msgspec.structs import replace

from aeorsync.cli.admin import lost_nodes, rotate_key
from aeorsync.cli.admin.replace_key import ImportOptions, replace_key
from aeorsync.config.values import CommandError, Exit
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.auth.public_links import PublicLink
from aeorsync.core.auth.rotation import make_notice, open_notice, public_node_key
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import AeorError
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.cluster.peers.records import PeerConnectionRecord, PeerConnectionStore
from aeorsync.node.cluster.rotation.completion import SUCCESSIONS
from aeorsync.node.cluster.rotation.follower import RotationFollower
from aeorsync.node.operations import key_rotation
from aeorsync.node.operations.key_file import KeyFile
from aeorsync.node.server import open_data as opening
from aeorsync.node.server.open_data import OpenedData
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.rotation_files import RotationFiles
from aeorsync.node.storage.signing_key import JOINED, fingerprint, load_or_create_key
from aeorsync.runtime import log
from aeorsync.runtime.clock import SystemClock
from tests.support.cluster.rotations import (
    CLEANUP,
    LOST,
    NEW,
    NEW_ROOT_KEY,
    NEW_ROOT_RECORD,
    NODE_KEYS,
    OLD,
    PINS,
    RECEIVER,
    SENDER,
    known_nodes,
)
from tests.support.storage.repositories import files, put
from tests.support.timing.loops import run
from tools.crashes.refusals import Refusal, Refuser, each
from tools.crashes.start import MEMBER, make_settings
from tools.crashes.stories import Moment
from tools.disk.disk import RecordedDisk

_FILES: Final = {"/plan.txt": b"plan"}
_LINK: Final = PublicLink(secret_hash="0" * 64, path="/", thing_created=0, title="all")
_OLD_KEYS: Final = {
    "root": replace(NEW_ROOT_RECORD, key_id=UUID(int=2 << 100)),
    "spare root": replace(NEW_ROOT_RECORD, key_id=UUID(int=3 << 100)),
    "link": replace(NEW_ROOT_RECORD, key_id=UUID(int=4 << 100), public_link=_LINK),
    "limited": replace(
        NEW_ROOT_RECORD, key_id=UUID(int=5 << 100), rules=(KeyRule("**", "-r--l---"),)
    ),
}
Promise = Callable[[SigningKey], object]
"""Records that the node must have this key from now on."""


@contextmanager
def _as_quiet_command() -> Iterator[None]:
    """Keep a command away from the output, the logging and the logins of this process."""
    with ExitStack() as stack:
        stack.enter_context(patch.object(log, "set_up"))
        stack.enter_context(patch.object(lost_nodes, "renew_logins"))
        stack.enter_context(redirect_stdout(io.StringIO()))
        stack.enter_context(redirect_stderr(io.StringIO()))
        yield


@contextmanager
def _start(base: Path) -> Iterator[OpenedData]:
    """Open the data as a node with a permanent ``--join`` does, without asking any peer."""
    settings = make_settings(base, joins=True)
    folder, gate = DataFolder(settings.data), StartupGate(SystemClock())
    folder.check_usable()
    with patch.object(opening, "_prepare_join", side_effect=AssertionError("it joins again")):
        data = run(opening.open_data(settings, folder, gate, 1, is_restart=True))
    with closing(data.repository):
        yield data


def _rotate(base: Path, promise: Promise) -> None:
    options = rotate_key.RotateOptions(
        [str(RECEIVER)], [str(LOST)], 0, is_agreed=True, as_json=False
    )
    with (
        _as_quiet_command(),
        patch.object(DataFolder, "generate_signing_key", return_value=NEW),
        patch.object(key_rotation, "new_root_key", return_value=(NEW_ROOT_KEY, NEW_ROOT_RECORD)),
        patch.object(rotate_key, "print_lines", lambda *_: promise(NEW)),
    ):
        try:
            rotate_key.rotate_key(base / "data", options)
        except CommandError as error:
            if error.exit_code != Exit.PROBLEMS:  # the other node cannot confirm here
                raise


def _follow(base: Path, promise: Promise) -> None:
    notice = make_notice(
        OLD, NEW, CLEANUP, sender=SENDER, node_key=NODE_KEYS[SENDER], secret=b"s" * 32
    )
    with _start(base) as data:
        follower = RotationFollower(DataFolder(base / "data"), data.repository, data.key)
        asyncio.run(follower.follow(notice))
    with _start(base) as data:
        promise(data.key)


def _import(base: Path, promise: Promise) -> None:
    options = ImportOptions(must_revoke=False, keep=[], lost=[], is_agreed=True, as_json=False)
    with _as_quiet_command():
        replace_key(make_settings(base, joins=True), KeyFile(NEW.to_text(), CLEANUP), options)
    promise(NEW)


@dataclass(frozen=True)
class RotationStory:
    """One way to the new key. `stories.Story` documents the methods.

    Attributes:
        node_id: The node whose disk is recorded.
        change_key: Takes that way. It is repeated if the node still has the old key.
    """

    name: str
    node_id: int
    change_key: Callable[[Path, Promise], None]

    def prepare(self, folder: Path) -> None:
        data = DataFolder(folder / "data")
        data.create()
        data.save_signing_key(OLD)
        rotation_files = RotationFiles(data.path)
        rotation_files.save_node_key(NODE_KEYS[self.node_id])
        rotation_files.save_known_nodes(known_nodes(self.node_id))
        with closing(open_repository(data, self.node_id)) as repository:
            load_or_create_key(data, repository)
            JOINED.at(MEMBER).write(repository, fingerprint(OLD))
            Members(repository).add_missing(list(PINS))
            for peer in PINS.keys() - {self.node_id}:
                record = PeerConnectionRecord(id=peer, address=f"http://{peer}.test", node_id=peer)
                PeerConnectionStore(repository).save(record)
            for key in _OLD_KEYS.values():
                Accounts(repository).save(key).result()
            for path, content in _FILES.items():
                put(repository, path, content)

    def play(self, disk: RecordedDisk) -> None:
        disk.mark(OLD)
        self.change_key(disk.folder, disk.mark)

    def judge(self, moment: Moment) -> None:
        self.check_next_start(moment.folder, list(moment.allowed))

    def check_next_start(self, base: Path, allowed: list[SigningKey]) -> None:
        """Check the next start, and that a node with the old key can still get the new one."""
        with _start(base) as data:
            assert data.key in allowed, "it has the new key" if data.key == NEW else "the old key"
            assert files(data.repository) == _FILES
            if data.key == NEW:
                self._check_rotated(base, data)
                return
            if self.change_key is not _import:  # an import cleans up first
                assert _usable_old_keys(data) == _OLD_KEYS.keys()
        self.change_key(base, lambda _: None)
        self.check_next_start(base, [NEW])

    def _check_rotated(self, base: Path, data: OpenedData) -> None:
        assert _usable_old_keys(data) == {"limited"}
        assert data.accounts.find(NEW_ROOT_KEY) == NEW_ROOT_RECORD
        assert set(Members(data.repository).current_ids()) == {SENDER, RECEIVER}
        peers = PeerConnectionStore(data.repository).load_all()
        assert [peer.node_id for peer in peers] == list({SENDER, RECEIVER} - {self.node_id})
        assert len(SUCCESSIONS.read(data.repository) or []) == 1, "devices cannot follow"
        rotation_files = RotationFiles(base / "data")
        assert not rotation_files.pending_path.exists()
        last_rotation = rotation_files.read_known_nodes().last_rotation
        assert last_rotation is not None
        assert last_rotation.result.link_paths == ("/",), "the owner is not told of the link"
        if self.node_id == SENDER:
            self._check_notice(base, data)

    def _check_notice(self, base: Path, data: OpenedData) -> None:
        """The receiver can get the key, and with it the sender's renewed node key."""
        follower = RotationFollower(DataFolder(base / "data"), data.repository, NEW)
        notice = follower.find_notice(OLD.fingerprint)
        assert notice is not None
        received = open_notice(notice, OLD, RECEIVER, NODE_KEYS[RECEIVER], PINS)
        assert received is not None
        node_key = (base / "data/node.key").read_bytes()
        assert received.cleanup.kept[SENDER] == public_node_key(node_key) != PINS[SENDER]


def _usable_old_keys(data: OpenedData) -> set[str]:
    usable_ids = {key.key_id for key in data.accounts.all() if not key.is_revoked}
    return {name for name, key in _OLD_KEYS.items() if key.key_id in usable_ids}


def of_rotation(
    story: RotationStory, folder: Path, how: Refusal, pick: Callable[[int], bool]
) -> list[str]:
    """Fail each picked operation of a story, and return what went wrong; see `refusals.each`."""

    def act(at: int) -> set[str]:
        base, refuser = folder / str(at), Refuser(at, how)
        base.mkdir()
        story.prepare(base)
        promised: list[SigningKey] = []
        with RecordedDisk(base) as disk:
            disk.refuses = refuser
            try:
                story.change_key(base, promised.append)
            except (AeorError, OSError) as error:
                if not refuser.was:
                    raise
                if story.change_key is _rotate and "nothing was changed" in str(error):
                    promised.append(OLD)
            refuser.is_mended = True
            story.check_next_start(base, promised[-1:] or [OLD, NEW])
        return refuser.was

    return each(story.name, how, pick, act)


STORIES: Final = (
    RotationStory("key rotate", SENDER, _rotate),
    RotationStory("rotation notice", RECEIVER, _follow),
    RotationStory("key import", RECEIVER, _import),
)
