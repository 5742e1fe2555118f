"""Every response that describes a file reports the same mode."""

import io
import zipfile

import pytest

from tests.api.api_requests import put, put_symlink
from tests.support.api.nodes import NodeClient

MODES = {
    "/m/plain": "644",
    "/m/run": "755",
    "/m/secret": "600",
    "/m/tool": "700",
    "/m/ours": "640",
}


@pytest.fixture
def files(call: NodeClient) -> dict[str, str]:
    """Create files, a 700 folder, a 755 folder and a symlink. Return the modes by path."""
    for path, mode in MODES.items():
        put(call, path, mode=mode)
    put_symlink(call, "/m/link", "secret")
    folders = [{"path": "/m/shut", "mode": "700"}, {"path": "/m/open"}]
    assert call.status("POST", "/blobs/commit", json={"files": [], "folders": folders}) == 200
    return {**MODES, "/m/shut": "700", "/m/open": "755"}


def modes_by_path(items: list[dict[str, str]]) -> dict[str, str]:
    return {item["path"]: item["mode"] for item in items if "mode" in item}


def test_listings_queries_diffs_and_archives_report_the_same_mode_as_head(
    call: NodeClient, files: dict[str, str]
) -> None:
    heads = {path: call("HEAD", f"/files{path}").headers["x-aeorsync-mode"] for path in files}
    assert heads == files
    listed = call.json("GET", "/files/m/")["items"]
    assert modes_by_path(listed) == files
    assert "mode" not in next(item for item in listed if item["path"] == "/m/link")
    assert modes_by_path(call.json("GET", "/files/m/?after=")["items"]) == files
    assert modes_by_path(call.json("GET", "/files/?depth=-1")["items"]) == MODES
    assert modes_by_path(call.json("GET", "/files/m/?name=s")["items"]) == {
        path: mode for path, mode in files.items() if "s" in path.removeprefix("/m/")
    }
    assert modes_by_path(call.json("POST", "/query", json={"path": "/m"})["items"]) == files

    changes = call.json("POST", "/sync/diff", json={})["changes"]
    usual = [{"mode": "644", **file} for file in changes["files_added"]]
    usual += [{"mode": "755", **folder} for folder in changes["directories_added"]]
    assert modes_by_path(usual) == {**files, "/m": "755"}

    reply = call("POST", "/files/download", json={"paths": ["/m"]})
    archive = zipfile.ZipFile(io.BytesIO(reply.content))
    modes = {
        "/" + info.filename.rstrip("/"): f"{info.external_attr >> 16 & 0o777:o}"
        for info in archive.infolist()
    }
    assert modes == {**files, "/m": "755", "/m/link": "777"}


def test_copy_move_and_restore_preserve_the_mode(call: NodeClient, files: dict[str, str]) -> None:
    call("POST", "/files/copy", json={"paths": ["/m"], "destination": "/copies"})
    call("PATCH", "/files/m", json={"to": "/named"})
    call("DELETE", "/files/named/tool")
    call("POST", "/files/restore", json={"path": "/named/tool"})
    for folder in ("/copies/m", "/named"):
        found = modes_by_path(call.json("GET", f"/files{folder}/")["items"])
        assert found == {path.replace("/m", folder, 1): mode for path, mode in files.items()}
