"""``aeorsync sync --watch`` on Windows, against a Linux node.

Wine reports no changes in a subfolder that existed before the watch began, so these tests change
files at the top of a folder or in new subfolders.
"""

import json
from pathlib import Path
from typing import Any

import pytest

from aeorsync.config.settings import Exit
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.windows.wine import WindowsProcess, WindowsUser, windows_path

WITH_FREQUENT_SCANS = """
    from aeorsync.cli.entry import main
    from aeorsync.device.folder.watch import triggers, watch

    triggers.WatchTiming = lambda **_: watch.WatchTiming(max_interval=0.5)
    main()
"""


@pytest.fixture
def folder(windows: WindowsUser, node: NodeProcess) -> Path:
    windows.use_node(node)
    (windows.home / "My Documents").mkdir()
    return windows.home / "My Documents"


def start_watching(windows: WindowsUser, folder: Path, url: str) -> WindowsProcess:
    client = windows.start("sync", folder, url, "--watch", "--json")
    client.await_output("pass-ended")
    return client


def content(path: Path) -> bytes | None:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return None


def status_of(windows: WindowsUser, folder: object) -> dict[str, Any]:
    (status,) = windows.run("sync", "status", folder, "--json", code=None).json()["folders"]
    return status


def test_watch_syncs_in_both_directions_until_ctrl_c(
    windows: WindowsUser, node: NodeProcess, folder: Path
) -> None:
    client = start_watching(windows, folder, f"{node.url}/both")
    (folder / "Grüße.txt").write_bytes(b"one\r\n")
    wait_until(lambda: node.read("/both/Grüße.txt") == b"one\r\n")
    (folder / "Grüße.txt").write_bytes(b"two\n")
    wait_until(lambda: node.read("/both/Grüße.txt") == b"two\n")
    node.put("/both/new/remote.txt", b"remote")
    wait_until(lambda: content(folder / "new/remote.txt") == b"remote")
    (folder / "Grüße.txt").rename(folder / "new/moved.txt")
    wait_until(lambda: node.read("/both/new/moved.txt") and not node.read("/both/Grüße.txt"))
    node.delete("/both/new/remote.txt")
    wait_until(lambda: not (folder / "new/remote.txt").exists())

    assert status_of(windows, folder)["client"] == "watching"
    assert client.ctrl_c() == Exit.INTERRUPTED
    assert client.stderr == ""
    status = status_of(windows, folder)
    assert (status["client"], status["reason"]) == ("none", "")


def test_a_second_client_is_refused_in_any_spelling_until_the_first_is_killed(
    windows: WindowsUser, node: NodeProcess, folder: Path
) -> None:
    url, respelled = f"{node.url}/locked", windows_path(folder).lower()
    client = start_watching(windows, folder, url)
    second = windows.run("sync", respelled, url, "--watch", code=Exit.DATA_LOCKED)
    assert "already watching this folder" in second.output
    with WindowsUser() as other:  # has other records, so only the folder's own lock applies
        other.use_node(node)
        refused = other.run("sync", respelled, url, code=Exit.DATA_LOCKED)
    assert "you are syncing this folder" in refused.output

    client.kill()
    assert status_of(windows, respelled)["reason"] == "the watching client has exited"
    windows.run("sync", folder, url)
    windows.run("sync", "forget", respelled)
    assert not list((windows.local_app_data / "aeorsync/folders").iterdir())


def test_files_in_use_are_synced_after_they_are_closed_without_any_event(
    windows: WindowsUser, node: NodeProcess, folder: Path
) -> None:
    url = f"{node.url}/in-use"
    (folder / "download.docx").write_bytes(b"old")
    windows.run("sync", folder, url)
    node.put("/in-use/download.docx", b"new")
    (folder / "upload.pst").write_bytes(b"mail")
    with (
        windows.hold_open(folder / "download.docx", access="r"),
        windows.hold_open(folder / "upload.pst", access="r", share=""),
    ):
        client = start_watching(windows, folder, url)
        client.await_output('"changing"')
        assert node.read("/in-use/upload.pst") is None
        assert content(folder / "download.docx") == b"old"
    wait_until(lambda: node.read("/in-use/upload.pst") == b"mail")
    wait_until(lambda: content(folder / "download.docx") == b"new")


def test_a_renamed_folder_deletes_nothing_and_resumes_when_it_is_back(
    windows: WindowsUser, node: NodeProcess, folder: Path
) -> None:
    (folder / "kept.txt").write_bytes(b"kept")
    client = start_watching(windows, folder, f"{node.url}/renamed")
    away = folder.rename(folder.with_name("away"))
    client.await_output('"blocked"')
    (away / "meanwhile.txt").write_bytes(b"meanwhile")
    away.rename(folder)
    wait_until(lambda: node.read("/renamed/meanwhile.txt"))
    assert node.read("/renamed/kept.txt") == b"kept"


def test_all_configured_folders_are_watched_and_scanned_periodically(
    windows: WindowsUser, node: NodeProcess, folder: Path
) -> None:
    tables = []
    for name in ("one", "two"):
        (folder / name / "existing").mkdir(parents=True)
        local = json.dumps(windows_path(folder / name), ensure_ascii=False)
        tables.append(f'[[sync]]\r\nlocal = {local}\r\nremote = "{node.url}/{name}"\r\n')
    (windows.local_app_data / "aeorsync").mkdir()
    (windows.local_app_data / "aeorsync/aeorsync.toml").write_text("".join(tables))
    client = windows.start_python(WITH_FREQUENT_SCANS, "sync", "--all", "--watch", "--json")
    client.await_output("pass-ended")
    wait_until(lambda: client.stdout.count("pass-ended") > 4)
    (folder / "one/existing/file").write_bytes(b"one")
    node.put("/two/file", b"two")
    wait_until(lambda: node.read("/one/existing/file") == b"one")
    wait_until(lambda: content(folder / "two/file") == b"two")
