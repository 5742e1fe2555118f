"""A file in a synced folder maps to its path on the server and to one of its versions."""

from pathlib import Path

import blake3
import pytest

from aeorsync.cli.conflicts.local_paths import resolve_conflict_path, version_in_local_file
from aeorsync.cli.server_options import ServerOptions
from aeorsync.cli.synced_paths import find_local_path
from aeorsync.client.model import ConflictVersion
from aeorsync.device.folder.ledger.registry import FolderRegistry, StatusRecord
from aeorsync.device.folder.model.events import Conflicted

COPY = "a (conflict ab12 2026-11-21 10-00-00).txt"
NOT_NOTED = COPY.replace("a (", "b (")
DELETED = ConflictVersion(id="d-1", deleted=True)


def version(name: str, body: bytes) -> ConflictVersion:
    return ConflictVersion(id=name, content_hash=blake3.blake3(body).hexdigest())


@pytest.fixture
def docs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    docs = tmp_path / "docs"
    (docs / "sub").mkdir(parents=True)
    (docs / "sub/a.txt").write_bytes(b"shown")
    (docs / f"sub/{COPY}").write_bytes(b"beside")
    place = FolderRegistry(tmp_path / "state/aeorsync").find_or_new(docs, "http://h:1", "/team")
    place.create_directory()
    note = StatusRecord(
        local=str(docs),
        url="http://h:1",
        path="/team",
        profile=None,
        conflicts=[Conflicted("sub/a.txt", (f"sub/{COPY}",))],
        conflict_count=1,
    )
    place.write(note)
    return docs


@pytest.mark.parametrize(
    ("text", "path", "is_copy"),
    [
        ("a.txt", "/team/sub/a.txt", False),
        ("./a.txt", "/team/sub/a.txt", False),
        ("../sub/a.txt", "/team/sub/a.txt", False),
        ("..", "/team", False),
        (COPY, "/team/sub/a.txt", True),
        (NOT_NOTED, "/team/sub/b.txt", True),
    ],
)
def test_local_files_and_conflict_copies_map_to_their_server_path(
    docs: Path, monkeypatch: pytest.MonkeyPatch, text: str, path: str, *, is_copy: bool
) -> None:
    monkeypatch.chdir(docs / "sub")
    for name in ("b.txt", NOT_NOTED):
        Path(name).touch()
    found = find_local_path(text)
    assert (found.path, found.is_copy) == (path, is_copy)
    assert (found.status.url, found.status.profile) == ("http://h:1", None)


def test_a_local_file_is_matched_to_a_version_by_its_content(docs: Path) -> None:
    versions = [DELETED, version("v-1", b"shown"), version("v-2", b"beside")]
    shown, copy = docs / "sub/a.txt", docs / "sub" / COPY
    assert version_in_local_file(shown, versions) == versions[1]
    assert version_in_local_file(copy, versions) == versions[2]
    copy.write_bytes(b"edited since")
    assert version_in_local_file(copy, versions) is None
    copy.unlink()
    assert version_in_local_file(copy, versions) is None


def test_a_path_outside_synced_folders_is_not_found(docs: Path) -> None:
    assert find_local_path(str(docs.parent / "elsewhere/a.txt")) is None
    assert find_local_path("/team/sub/a.txt") is None


def test_a_path_resolves_to_a_synced_folder_or_else_to_the_server(docs: Path) -> None:
    here = resolve_conflict_path(str(docs / "sub/a.txt"), ServerOptions(key="aeor_k_1"))
    assert (here.node.url, here.path) == ("http://h:1", "/team/sub/a.txt")
    assert here.local == docs / "sub/a.txt"
    there = resolve_conflict_path("/team/sub/a.txt", ServerOptions())
    assert (there.path, there.local) == ("/team/sub/a.txt", None)
    asked = resolve_conflict_path(str(docs / "sub/a.txt"), ServerOptions("http://other:2"))
    assert (asked.node.url, asked.local) == ("http://other:2", None)
