"""When a moved file is identified by its fingerprint, and when it has to be read."""

import pytest
from msgspec.structs import replace

from aeorsync.device.folder.disk import file_content
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model.local import Fingerprint, SyncedState
from aeorsync.device.folder.model.steps import DeleteRemote, Plan, Upload
from aeorsync.device.folder.stages.planning import hash_possibly_moved_files
from aeorsync.system import files

OLD, NEW = b"old text", b"new text"


@pytest.mark.parametrize(
    ("change", "found"),
    [({}, OLD), ({"is_racy": True}, NEW), ({"chunks": b""}, NEW)],
    ids=["sure", "too young to be sure of", "chunks not known"],
)
def test_only_a_fingerprint_that_is_not_racy_identifies_moved_content(
    root: SafeRoot, change: dict[str, object], found: bytes
) -> None:
    (root.path / "file").write_bytes(NEW)
    fingerprint = Fingerprint.from_stat(files.stat(root.path / "file"))
    known = file_content.content_from_bytes(OLD)
    was = replace(SyncedState(fingerprint, 0, known.hash, known.chunks), **change)
    upload = Upload("file", fingerprint, None, "", "", None, is_unread=True)
    plan = Plan(uploads=[upload], remote_deletes=[DeleteRemote("before", was, "")])
    assert hash_possibly_moved_files(root, plan).uploads == [
        replace(upload, content=file_content.content_from_bytes(found), is_unread=False)
    ]
