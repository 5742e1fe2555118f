"""Private folders synced with a real node, and how other clients and commands see them."""

import io
import os
import random
import re
import shlex
import shutil
import time
import zipfile
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from aeorsync import Client
from aeorsync.core.private.slots import Kdf
from aeorsync.device.folder.ledger.private_key import FILE
from tests.support.commands.private_folders import NAME, TEXT, home, is_on_the_node
from tests.support.commands.processes import COMMAND, aeorsync
from tests.support.commands.terminal import Terminal
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess
from tests.support.private import second_reader
from tests.support.private.fast_kdf import derive_keys
from tests.support.processes.patches import FAST_KDF, patched
from tools.folders.trees import look


def test_two_devices_sync_a_private_folder_that_the_node_cannot_read(node, tmp_path):
    one = home(node, tmp_path, "one")
    (one.root / NAME).write_text(TEXT)
    assert one.once("--private").returncode == 2  # no terminal to prompt for a passphrase
    with Terminal(one.command("--private"), one.environment) as terminal:
        terminal.await_text("(not shown): ")
        terminal.type("green meadow\n")
        terminal.await_text("Repeat the passphrase: ")
        terminal.type("green meadow\n")
        terminal.await_text("1 uploaded")
        (recovery,) = re.findall(r"(?:[a-z2-7]{4}-){7}[a-z2-7]{4}", terminal._seen)
        assert terminal.await_end() == 0
    (key,) = one.state.rglob(FILE)
    assert key.stat().st_mode & 0o777 == 0o600

    wrong = home(node, tmp_path, "other", "grey meadow").once()
    assert (wrong.returncode, "does not open" in wrong.stdout + wrong.stderr) == (34, True)
    other = home(node, tmp_path, "other", recovery.upper().replace("-", " "))
    assert other.once().returncode == 0
    assert look(other.root).tree == look(one.root).tree
    assert one.status()["state_code"] == other.status()["state_code"]

    # From now on neither needs the flag or a passphrase.
    with one:
        one.start()
        (other.root / f"{NAME}-2").write_text(TEXT)
        assert other.once().returncode == 0
        await_idle(node, one)
        assert (one.root / f"{NAME}-2").exists()
        (one.root / NAME).unlink()
        await_idle(node, one)
        assert any(event.get("event") == "deleted" for event in one.events())
    assert "deleted locally" in other.once().stdout
    assert not is_on_the_node(node, NAME)
    assert not is_on_the_node(node, TEXT)

    # A plain synced folder that contains the client state does not upload the key.
    around = home(node, tmp_path, "around")
    around.url += "-around"
    around.environment["XDG_STATE_HOME"] = str(shutil.copytree(one.state, around.root / "state"))
    assert FILE not in around.once().stdout
    assert not is_on_the_node(node, key.read_text())

    # The folder never falls back to plain sync, whatever the node or the client loses.
    for path in (tmp_path.name, f"{tmp_path.name}.private"):
        node.request_json("DELETE", f"/files/{path}", params={"recursive": "true"})
    (one.root / f"{NAME}-3").write_text(TEXT)
    assert one.once().returncode == 33
    key.unlink()
    assert one.once().returncode == 33
    assert not is_on_the_node(node, NAME)


def test_plain_server_folder_must_be_moved_away_before_a_private_sync(node, tmp_path):
    one, root = home(node, tmp_path, "one", "green meadow"), f"/{tmp_path.name}"
    (one.root / "plain").write_text("for all to see")
    assert one.once().returncode == 0
    old = home(node, tmp_path, "old")
    assert old.once().returncode == 0
    refused = one.once("--private")
    assert refused.returncode == 2
    assert f"aeorsync private convert FOLDER {root}" in refused.stdout + refused.stderr
    assert one.aeorsync("mv", node.url + root, f"{node.url}{root}.plain").returncode == 0
    done = one.once("--private")
    assert (done.returncode, "uploaded plain" in done.stdout) == (0, True)
    (old.root / NAME).write_text(TEXT)
    done = old.once()
    assert_mentions(done.stdout + done.stderr, "private folder now", "--private")
    assert sorted(path.name for path in old.root.iterdir()) == [NAME, "plain"]
    assert not is_on_the_node(node, TEXT)


PASSPHRASE = "grüne Wiese"


def test_the_second_reader_reads_what_the_client_wrote(node: NodeProcess, tmp_path: Path) -> None:
    one = home(node, tmp_path, "one", PASSPHRASE, has_real_kdf=True)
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

    reply = node.request("POST", "/files/download", json={"paths": [f"/{tmp_path.name}.private"]})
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


def test_server_side_restores_skip_a_private_folder_and_report_it(
    tmp_path: Path,
) -> None:
    with NodeProcess(tmp_path / "node") as node:
        one = home(node, tmp_path, "one", PASSPHRASE)
        command = partial(aeorsync, AEORSYNC_URL=node.url, AEORSYNC_KEY=node.key or "")
        (one.root / "a.txt").write_text("monday")
        assert one.once("--private").returncode == 0
        command("snapshots", "create", "monday")
        monday = time.time_ns() // 1_000_000 + 1
        command("fork", "create", "trial")
        node.request_json("DELETE", f"/files/{tmp_path.name}?fork=trial")
        (one.root / "a.txt").write_text("tuesday")
        assert one.once().returncode == 0
        moment = datetime.fromtimestamp(monday / 1000, UTC).isoformat()
        for words in (
            ("snapshots", "restore", "monday"),
            ("restore", "/", "--at", moment),
            ("fork", "promote", "trial"),
        ):
            done = command(*words, code=1)
            assert ("not restored" if "restore" in words else "not applied") in done.stderr
            assert_mentions(done.stdout, f"/{tmp_path.name} is private", "unchanged")
        refused = command("get", "/", "-o", tmp_path / "then", "--at", moment, code=1)
        assert "it is private" in refused.stderr
        assert not (tmp_path / "then" / f"{tmp_path.name}.private").exists()
        assert one.once().returncode == 0
        assert (one.root / "a.txt").read_text() == "tuesday"


def test_passphrase_is_prompted_for_while_a_file_is_piped_to_standard_input(
    node, environment, monkeypatch
):
    monkeypatch.setattr(Kdf, "derive_keys", derive_keys)
    with Client(node.url, node.key) as client:
        client.make_private("/diary", passphrase="open sesame")
        line = f"echo text | {shlex.join(COMMAND)} put - /diary/a"
        with Terminal(["sh", "-c", line], environment | patched(FAST_KDF)) as terminal:
            terminal.await_text("Passphrase of /diary (not shown): ", 120)
            terminal.type("open sesame\n")
            terminal.await_text("1 file stored", 120)
            assert "sesame" not in terminal._seen
        assert client.private("/diary", passphrase="open sesame").read("/diary/a") == b"text\n"
