"""What the real client wrote to a real node is met by others: a second reader, and restores."""

import io
import os
import random
import time
import zipfile
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.nodes.test_private_sync import home
from tests.nodes.test_snapshots_command import caller
from tests.support import second_reader
from tests.support.nodes import NodeProcess

PASSPHRASE = "grüne Wiese"


def test_the_second_reader_reads_what_the_client_wrote(node: NodeProcess, tmp_path: Path) -> None:
    one = home(node, tmp_path, "one", PASSPHRASE)
    contents = {
        "empty": b"",
        "sixteen letters.": b"needs no zeros",
        "large.bin": random.Random(1).randbytes(1_500_000),
        f"{'é' * 127}/{'x' * 255}": b"long names",
        **{f"{'n' * size}": b"near the cut" for size in (160, 161, 176)},
        "run.sh": b"#!/bin/sh\n",
    }
    for name, content in {**contents, "gone.txt": b"for a while"}.items():
        (one.root / name).parent.mkdir(exist_ok=True)
        (one.root / name).write_bytes(content)
        (one.root / name).chmod(0o755 if name == "run.sh" else 0o600)
        os.utime(one.root / name, ns=(0, 1_700_000_000_123_456_789))
    (one.root / "nothing in it").mkdir()
    (one.root / "now").symlink_to("large.bin")
    assert one.once("--private").returncode == 0
    (one.root / "gone.txt").unlink()
    assert one.once().returncode == 0

    with node.client() as client:
        reply = client.post("/files/download", json={"paths": [f"/{tmp_path.name}.private"]})
    with zipfile.ZipFile(io.BytesIO(reply.raise_for_status().content)) as archive:
        archive.extractall(tmp_path / "zip")
    folder = second_reader.read(tmp_path / "zip" / f"{tmp_path.name}.private", PASSPHRASE)

    link = folder.files.pop("now")
    assert (link.kind, link.target, link.mode) == ("symlink", "large.bin", 0)
    assert {name: file.content for name, file in folder.files.items()} == contents
    assert {file.mtime_ns for file in folder.files.values()} == {1_700_000_000_123_456_789}
    assert (folder.files["run.sh"].mode, folder.files["empty"].mode) == (0o755, 0o600)
    assert folder.folders == {"é" * 127, "nothing in it"}
    assert (bool(folder.deleted_at("gone.txt")), folder.deleted_at("empty")) == (True, None)


def test_restores_on_the_node_say_that_it_stays_and_its_home_sees_no_forgery(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    with NodeProcess(tmp_path / "node") as node:
        one, command = home(node, tmp_path, "one", PASSPHRASE), caller(node, monkeypatch, capsys)
        (one.root / "a.txt").write_text("monday")
        assert one.once("--private").returncode == 0
        command("snapshots", "create", "monday")
        monday = time.time_ns() // 1_000_000 + 1
        command("fork", "create", "trial")
        with node.client() as client:
            client.delete(f"/files/{tmp_path.name}?fork=trial").raise_for_status()
        (one.root / "a.txt").write_text("tuesday")
        assert one.once().returncode == 0
        moment = datetime.fromtimestamp(monday / 1000, UTC).isoformat()
        for words in (
            ("snapshots", "restore", "monday"),
            ("restore", "/", "--at", moment),
            ("fork", "promote", "trial"),
        ):
            code, out, err = command(*words)
            assert (code, err) == (0, "")
            assert f"/{tmp_path.name} is private, and stays as it is" in " ".join(out.split())
        code, _, err = command("get", "/", "-o", str(tmp_path / "then"), "--at", moment)
        assert (code, "it is private" in err) == (1, True)
        assert not (tmp_path / "then" / f"{tmp_path.name}.private").exists()
        assert one.once().returncode == 0
        assert (one.root / "a.txt").read_text() == "tuesday"
