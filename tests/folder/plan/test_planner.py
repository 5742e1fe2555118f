"""The plan that the planner derives from local and remote changes."""

import pytest

from aeorsync.core.reconcile import SyncPolicy
from aeorsync.core.versions import Kind
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.local import ConflictCopy, Fingerprint, LocalChange, SyncedState
from aeorsync.device.folder.model.remote import RemoteState
from aeorsync.device.folder.plan.planner import UNCHANGED, Planner

FINGERPRINT = Fingerprint(Kind.FILE, 3, 1, 1, 1)
SYNCED = SyncedState(FINGERPRINT, 1, b"old", b"", "etag", "v1")


def test_a_version_deleted_as_a_conflict_copy_is_not_downloaded_as_the_file() -> None:
    planner = Planner(SyncPolicy())
    copy = ConflictCopy("plan", "v2", "etag", b"two", FINGERPRINT)
    planner.add_changed_copy(LocalChange("plan (conflict)", None, copy=copy), copy)
    # Released servers show this version when another user has deleted the main one.
    planner.add_path("plan", None, None, RemoteState(Kind.FILE, b"two", 3, version="v2"))
    assert planner.finish().downloads == []


@pytest.mark.parametrize("was_asked_for", [True, False])
def test_only_paths_confirmed_missing_by_name_are_deleted(*, was_asked_for: bool) -> None:
    planner = Planner(SyncPolicy())
    gone = LocalChange("plan", None, SYNCED, was_looked_up=was_asked_for)
    planner.add_path("plan", SYNCED, gone, UNCHANGED)
    plan = planner.finish()
    assert [drop.path for drop in plan.remote_deletes] == ["plan"] * was_asked_for
    assert [one.why for one in plan.problems] == [ProblemReason.DISK] * (not was_asked_for)


def test_another_version_of_the_same_bytes_is_not_deleted() -> None:
    planner = Planner(SyncPolicy())
    gone = LocalChange("plan", None, SYNCED, was_looked_up=True)
    planner.add_path(
        "plan", SYNCED, gone, RemoteState(Kind.FILE, b"old", 3, mtime_ns=1, version="v9")
    )
    plan = planner.finish()
    assert plan.remote_deletes == []
    assert [take.path for take in plan.downloads] == ["plan"]


def test_a_deletion_does_not_cover_an_identical_concurrent_version() -> None:
    planner = Planner(SyncPolicy())
    gone = LocalChange("plan", None, SYNCED, was_looked_up=True)
    wider = RemoteState(
        Kind.FILE, b"old", 3, mtime_ns=1, version=SYNCED.version, base="and another one"
    )
    planner.add_path("plan", SYNCED, gone, wider)
    [drop] = planner.finish().remote_deletes
    assert drop.base == SYNCED.base != wider.base
