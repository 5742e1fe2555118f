"""A node that was not kept can neither get a new signing key nor announce one."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest
from msgspec.structs import replace

from aeorsync.core.auth.rotation import make_notice
from aeorsync.node.cluster.peers.records import PeerConnectionStore
from aeorsync.node.cluster.rotation.cleanup import apply_cleanup
from aeorsync.node.cluster.rotation.follower import RotationFollower
from aeorsync.node.operations.key_rotation import make_rotation
from aeorsync.node.operations.lost_nodes import NodeChoice
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.rotation_files import KnownMember, Pin, RotationFiles
from tests.support.cluster.rotations import (
    CLEANUP,
    LOST,
    NEW,
    NEW_ROOT_RECORD,
    NODE_KEYS,
    OLD,
    PINS,
    RECEIVER,
    SENDER,
    known_nodes,
)
from tools.crashes.rotation import STORIES

(FOLLOWING,) = (story for story in STORIES if story.name == "rotation notice")


def test_a_kept_node_whose_copy_was_lost_is_not_sent_the_new_key(tmp_path: Path) -> None:
    same_pins = dict.fromkeys((RECEIVER, LOST), Pin(PINS[LOST], OLD.fingerprint))
    known = replace(known_nodes(SENDER), pins=same_pins)
    choice = NodeChoice(kept=(RECEIVER,), lost=(LOST,))
    rotation = make_rotation(RotationFiles(tmp_path), known, (OLD, NEW), choice, NEW_ROOT_RECORD)
    assert rotation.notice.boxes == {}


@pytest.mark.parametrize("is_removed", [True, False])
def test_only_a_current_member_can_announce_a_key(tmp_path: Path, *, is_removed: bool) -> None:
    FOLLOWING.prepare(tmp_path)
    folder, files = DataFolder(tmp_path / "data"), RotationFiles(tmp_path / "data")
    known = known_nodes(RECEIVER)
    members = known.members | {SENDER: KnownMember("sender", 1, is_removed)}
    files.save_known_nodes(replace(known, members=members))
    notice = make_notice(
        OLD, NEW, CLEANUP, sender=SENDER, node_key=NODE_KEYS[SENDER], secret=b"s" * 32
    )
    with closing(open_repository(folder, RECEIVER)) as repository:
        asyncio.run(RotationFollower(folder, repository, OLD).follow(notice))
    assert (files.read_pending() is None) == is_removed


def test_a_peer_that_is_neither_kept_nor_lost_is_no_longer_called(tmp_path: Path) -> None:
    FOLLOWING.prepare(tmp_path)
    with closing(open_repository(DataFolder(tmp_path / "data"), RECEIVER)) as repository:
        apply_cleanup(repository, replace(CLEANUP, lost=()))
        peers = PeerConnectionStore(repository).load_all()
    assert {peer.node_id: peer.enabled for peer in peers} == {SENDER: True, LOST: False}
