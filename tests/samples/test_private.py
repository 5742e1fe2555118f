"""A format 1 private folder stays readable by the client and by the independent reader."""

import io
import zipfile
from pathlib import Path

from blake3 import blake3

from tests.support.nodes.processes import NodeProcess
from tests.support.private import second_reader
from tools.folders.clients import FolderProcess

SAMPLE = Path(__file__).with_name("private-1.aeorsync-export")
PASSPHRASE = "grüne Wiese"
MTIME_NS = 1_700_000_000_123_456_789
FILES = {
    "2026/may.txt": (b"Dear diary\n", 0o600),
    "empty": (b"", 0o644),
    "pieces.bin": (blake3(b"pieces").digest(260_000), 0o644),
    f"{'é' * 127}/run.sh": (b"#!/bin/sh\n", 0o755),
}
"""The sample also has the symlink ``now`` to ``2026``, and the deleted file ``gone.txt``."""


def test_client_and_independent_reader_open_a_format_1_folder(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node, node.client() as client:
        client.post("/versions/import", content=SAMPLE.read_bytes()).raise_for_status()
        home = FolderProcess(tmp_path, "home", f"{node.url}/diary", node.key)
        home.environment["AEORSYNC_PASSPHRASE"] = PASSPHRASE
        assert home.once().returncode == 0
        reply = client.post("/files/download", json={"paths": ["/diary.private"]})

    for name, (content, mode) in FILES.items():
        file = home.root / name
        assert (file.read_bytes(), file.stat().st_mtime_ns) == (content, MTIME_NS)
        assert file.stat().st_mode & 0o700 == mode & 0o700  # the rest depends on the umask
    assert (home.root / "now").readlink() == Path("2026")
    assert not (home.root / "gone.txt").exists()

    with zipfile.ZipFile(io.BytesIO(reply.raise_for_status().content)) as archive:
        archive.extractall(tmp_path)
    folder = second_reader.read(tmp_path / "diary.private", PASSPHRASE)
    assert folder.files.pop("now").target == "2026"
    assert {name: (one.content, one.mode) for name, one in folder.files.items()} == FILES
    assert {one.mtime_ns for one in folder.files.values()} == {MTIME_NS}
    assert folder.deleted_at("gone.txt")
