"""Real processes that use the macOS parts, without Linux-only names and without ``/proc``."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from tests.support.fake_macos import process
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.processes.patches import FAST_KDF, patched

PASSPHRASE = "correct horse battery staple"


class Mac:
    """A user's account and a node on a simulated Mac."""

    def __init__(self, home: Path, node: NodeProcess, *, has_library: bool) -> None:
        self.home, self.node, self.has_library = home, node, has_library
        directories = {f"XDG_{kind}_HOME": str(home / kind) for kind in ("CONFIG", "STATE")}
        self.environment = (
            os.environ | patched(FAST_KDF) | node.environment | directories | {"HOME": str(home)}
        )
        self.environment["AEORSYNC_PASSPHRASE"] = PASSPHRASE

    def start(self, *words: object) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [sys.executable, "-m", "aeorsync", *map(str, words)],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd=self.home,
            env=self.environment,
            text=True,
        )

    def run(self, *words: object) -> str:
        command = self.start(*words)
        output = command.communicate()[0]
        assert command.returncode == 0, output
        return output


@pytest.fixture(scope="module", params=[True, False], ids=["native-calls", "fallbacks"])
def mac(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mac]:
    home = tmp_path_factory.mktemp("mac")
    with NodeProcess(home / "node", **process.environment(has_library=request.param)) as node:
        mac = Mac(home, node, has_library=request.param)
        mac.run("login", node.url, "--key", node.key)
        yield mac


def read_on_server(mac: Mac, path: str) -> bytes:
    return mac.node.request("GET", f"/files{path}").content


def test_a_node_keeps_its_files_across_a_restart(mac: Mac) -> None:
    mac.node.put("/kept.txt", b"kept")
    mac.node.restart()
    assert read_on_server(mac, "/kept.txt") == b"kept"


def test_sync_and_watch_transfer_changes_both_ways(mac: Mac, tmp_path: Path) -> None:
    mac.node.put("/docs/theirs.txt", b"theirs")
    (tmp_path / "mine.txt").write_text("mine")
    mac.run("sync", tmp_path, f"{mac.node.url}/docs")
    assert (tmp_path / "theirs.txt").read_text() == "theirs"
    assert read_on_server(mac, "/docs/mine.txt") == b"mine"
    with mac.start("sync", tmp_path, f"{mac.node.url}/docs", "--watch") as watcher:
        try:
            mac.node.put("/docs/theirs.txt", b"edited")
            wait_until(lambda: b"edited" in map(read_if_present, tmp_path.iterdir()))
            (tmp_path / "new.txt").write_text("new")
            wait_until(lambda: read_on_server(mac, "/docs/new.txt") == b"new", 60)
        finally:
            watcher.send_signal(signal.SIGTERM)
        assert "Traceback" not in watcher.communicate()[0]


@pytest.mark.parametrize("mac", [True], ids=["native-calls"], indirect=True)
def test_a_single_run_leaves_open_files_alone_so_later_writes_are_kept(
    mac: Mac, tmp_path: Path
) -> None:
    arguments = "sync", tmp_path, f"{mac.node.url}/logs"
    for name in ("replaced", "deleted", "closed"):
        mac.node.put(f"/logs/{name}", b"old")
    mac.run(*arguments)
    with (tmp_path / "replaced").open("ab") as one, (tmp_path / "deleted").open("ab") as other:
        mac.node.put("/logs/replaced", b"theirs")
        mac.node.put("/logs/closed", b"new")
        mac.node.request("DELETE", "/files/logs/deleted").raise_for_status()
        mac.start(*arguments).communicate()
        assert (tmp_path / "closed").read_bytes() == b"new"
        one.write(b" 1")
        other.write(b" 2")
    mac.start(*arguments).communicate()
    assert sorted(map(Path.read_bytes, tmp_path.iterdir())) == [
        b"new",
        b"old 1",
        b"old 2",
        b"theirs",
    ]
    assert read_on_server(mac, "/logs/deleted") == b"old 2"


def read_if_present(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""


def test_get_downloads_a_folder_with_a_large_file(mac: Mac) -> None:
    large = Random(1).randbytes(1 << 20) * 40
    mac.node.put("/videos/sub/large.bin", large)
    mac.node.put("/videos/small.txt", b"small")
    mac.run("get", "/videos")
    assert (mac.home / "videos/sub/large.bin").read_bytes() == large
    assert (mac.home / "videos/small.txt").read_bytes() == b"small"


def test_private_decrypt_restores_a_private_folder(mac: Mac, tmp_path: Path) -> None:
    (tmp_path / "diary").mkdir()
    (tmp_path / "diary/page.txt").write_text("secret")
    mac.run("sync", tmp_path / "diary", f"{mac.node.url}/diary", "--private")
    mac.run("get", "/diary.private")
    mac.run("private", "decrypt", "diary.private", "-o", tmp_path / "plain")
    assert (tmp_path / "plain/page.txt").read_text() == "secret"


def test_check_system_passes_and_names_the_calls_that_fell_back(mac: Mac, tmp_path: Path) -> None:
    report = json.loads(mac.run("check-system", tmp_path, "--json"))
    calls = {"F_FULLFSYNC", "F_GETPATH", "F_PREALLOCATE", "FSEvents", "fstatfs", "renameatx_np"}
    calls |= {"extended attributes", "access control lists", "kern.bootsessionuuid"}
    calls |= {"proc_pidfdinfo", "FSIOC_FD_ONLY_OPEN_ONCE"}
    assert calls & {*report["fallbacks"]} == (set() if mac.has_library else calls)
