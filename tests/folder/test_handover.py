"""What is moved to another synced folder, and what that folder takes over."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk import directory_ids
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.local_checks.exclusions import MARKER_HASH
from aeorsync.device.folder.model import remote
from aeorsync.device.folder.model.local import FOLDER_FINGERPRINT, LocalChange, SyncedState
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.folder.siblings import between_folders, handover
from aeorsync.device.folder.siblings.between_folders import SiblingMove
from aeorsync.device.folder.siblings.synced_folder import SyncedFolder
from aeorsync.device.folder.stages import sibling_moves
from aeorsync.device.folder.stages.sibling_moves import SiblingMoves
from aeorsync.errors import CorruptError
from aeorsync.wire.items import ItemLocation


def open_folder(parent: Path, name: str, stack: ExitStack) -> SyncedFolder:
    (parent / name).mkdir()
    (parent / f"{name}-state").mkdir()
    root = stack.enter_context(SafeRoot(parent / name, "0123abcd"))
    ledger = stack.enter_context(Ledger(parent / f"{name}-state/ledger.sqlite3"))
    scope = RemoteScope.from_path(f"/{name}")
    selection = PathFilter(root, Ignore.parse((), ()))
    return SyncedFolder(root, ledger, scope, selection, may_send=True, may_receive=True)


@pytest.fixture
def move(tmp_path: Path) -> Iterator[SiblingMove]:
    """A synced directory that was moved from the folder "old" to the folder "new"."""
    with ExitStack() as stack:
        source, target = (open_folder(tmp_path, name, stack) for name in ("old", "new"))
        (tmp_path / "old/Trip").mkdir()
        directory_id = directory_ids.read_ids(source.root, ["Trip"])["Trip"]
        synced = SyncedState(FOLDER_FINGERPRINT, directory_id)
        source.ledger.record_synced([("Trip", synced)])
        source.ledger.items.report({"Trip": 7})
        (tmp_path / "old/Trip").rename(tmp_path / "new/Trip")
        yield SiblingMove(source, "Trip", synced, 7, target, "Trip")


@pytest.mark.parametrize("count", [1, 5000])
def test_a_synced_file_is_found_among_any_number_of_inodes(move: SiblingMove, count: int) -> None:
    source = move.source
    for name in ("wanted", "other"):
        (source.root.path / name).touch()
        source.ledger.record_synced([(name, SyncedState(source.root.fingerprint(name), 0))])
    unused = range(2**50, 2**50 + count)
    inode = (source.root.path / "wanted").stat().st_ino
    assert source.ledger.find_by_inodes([*unused, inode]) == {"wanted"}


def test_any_number_of_missing_items_is_found(move: SiblingMove) -> None:
    source = move.source
    states = {
        f"Trip/{number}": SyncedState(FOLDER_FINGERPRINT, move.synced.mtime_ns + number)
        for number in range(1, 2100)
    }
    source.ledger.record_synced(states.items())
    assert set(source.find_vanished().values()) == {"Trip", *states}


@pytest.mark.parametrize("failing", ["find_synced", "search_disk", "find_vanished"])
async def test_a_failed_search_of_a_sibling_ends_in_a_report(
    move: SiblingMove, monkeypatch: pytest.MonkeyPatch, failing: str
) -> None:
    source, target = move.source, move.target
    if failing != "find_synced":
        (target.root.path / "Trip").rmdir()
    (target.root.path / "new.txt").touch()
    monkeypatch.setattr(SyncedFolder, failing, Mock(side_effect=PermissionError))
    monkeypatch.setattr(sibling_moves, "open_siblings", Mock(return_value=[source]))
    context = Mock(root=target.root, ledger=target.ledger, scope=target.scope, server=AsyncMock())
    context.server.node_id.return_value = 1
    changes = Mock(rules=Ignore.parse((), ()))
    changes.local.changes = {
        path: LocalChange(path, target.root.fingerprint(path), None)
        for path in (entry.name for entry in target.root.path.iterdir())
    }
    await SiblingMoves(context, context, changes).run(AsyncMock(), ())
    if failing == "find_vanished":
        assert str(source.root.path) in context.report.call_args.args[0].message
        assert context.server.report_vanished.call_args.kwargs["folders"] == ["/old"]
    else:
        assert list(context.server.report_vanished.call_args.args[0]) == ["/old/Trip"]


def test_a_directory_that_is_still_at_its_old_path_has_not_left(move: SiblingMove) -> None:
    assert between_folders._has_left(move)
    Path(move.target.root.path, "Trip").rename(Path(move.source.root.path, "Trip"))
    assert not between_folders._has_left(move)


def test_no_move_names_a_path_inside_a_private_folder(move: SiblingMove) -> None:
    target = move.target
    (target.root.path / "vault").mkdir()
    (target.root.path / "Trip").rename(target.root.path / "vault/Trip")
    into_vault = move._replace(new_path="vault/Trip")
    assert between_folders._target_uploads(into_vault)
    marker = remote.RemoteState(Kind.FILE, MARKER_HASH)
    target.ledger.add_pending({"vault": remote.encode(marker)})
    assert not between_folders._target_uploads(into_vault)


def test_a_moved_directory_that_cannot_be_listed_is_withheld(
    move: SiblingMove, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(SyncedFolder, "list_untracked", Mock(side_effect=PermissionError))
    handover.write_moves(move.source.ledger, move.target.ledger, [move])
    [arrivals] = handover.read_arrivals(move.target.ledger).values()
    handover.receive_arrivals(move.target, arrivals)
    assert set(move.target.ledger.journal.withheld.all()) == {"Trip"}


def test_a_damaged_handover_stops_the_pass_since_it_may_list_files_to_withhold(
    move: SiblingMove,
) -> None:
    handover.write_moves(move.source.ledger, move.target.ledger, [move])
    [file] = handover.read_arrivals(move.target.ledger)
    file.write_bytes(bytes(100))
    with pytest.raises(CorruptError, match=f"{file.name} is damaged"):
        handover.read_arrivals(move.target.ledger)


def test_a_file_that_its_user_may_no_longer_see_is_withheld_in_the_new_folder(
    move: SiblingMove,
) -> None:
    Path(move.target.root.path, "Trip/secret.txt").write_text("no longer shared with me")
    fingerprint = move.target.root.fingerprint("Trip/secret.txt")
    move.source.ledger.journal.hidden.update({"Trip/secret.txt": SyncedState(fingerprint, 0)})
    handover.write_moves(move.source.ledger, move.target.ledger, [move])
    [arrivals] = handover.read_arrivals(move.target.ledger).values()
    handover.receive_arrivals(move.target, arrivals)
    assert set(move.target.ledger.journal.withheld.all()) == {"Trip/secret.txt"}


async def test_states_are_adopted_only_for_an_item_that_the_server_has_reported(
    move: SiblingMove,
) -> None:
    target = move.target
    handover.write_moves(move.source.ledger, target.ledger, [move])
    context = Mock(root=target.root, ledger=target.ledger, scope=target.scope, server=AsyncMock())
    context.recording = target.ledger.transaction
    context.began_ns = 0
    context.server.locate.return_value = {"/old/Trip": ItemLocation("live", "/new/Trip", 9)}
    moves = SiblingMoves(context, context, Mock(rules=Ignore.parse((), ())))
    await moves._adopt_arrivals(AsyncMock())
    assert target.ledger.synced_state("Trip") is None
    assert not target.ledger.has_pending()
    assert not handover.read_arrivals(target.ledger)
