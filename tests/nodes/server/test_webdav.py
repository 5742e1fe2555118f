"""WebDAV over a real connection."""

import re
import shutil
import subprocess
from http.client import HTTPConnection
from pathlib import Path

import pytest

from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree, pair

SUITES = {"basic": 16, "copymove": 13, "props": 30, "locks": 41, "http": 4}


def test_node_passes_the_litmus_webdav_suite(node: NodeProcess, tmp_path: Path) -> None:
    if shutil.which("litmus") is None:
        pytest.skip("needs litmus")
    command = ["litmus", f"{node.url}/dav/", "anybody", node.key or ""]
    done = subprocess.run(command, capture_output=True, cwd=tmp_path, check=False, text=True)
    passed = re.findall(r"summary for `(\w+)': of \d+ tests run: (\d+) passed, 0 fai", done.stdout)
    assert {name: int(count) for name, count in passed} == SUITES, done.stdout


def test_header_names_use_the_case_that_some_clients_require(node: NodeProcess) -> None:
    connection = HTTPConnection("127.0.0.1", node.port)
    fields = {"Authorization": f"Bearer {node.key}"}
    names = set()
    for method, path in (("OPTIONS", "/dav/"), ("PUT", "/dav/a"), ("GET", "/dav/a")):
        connection.request(method, path, b"", fields)
        reply = connection.getresponse()
        reply.read()
        names |= {name for name, _ in reply.getheaders()}
    connection.close()
    assert {"DAV", "ETag"} <= names


def test_unencoded_number_sign_in_a_name_never_deletes_its_parent_folder(
    node: NodeProcess,
) -> None:
    with node.client() as client:
        client.put("/files/songs/%231.mp3", content=b"1").raise_for_status()
        connection = HTTPConnection("127.0.0.1", node.port)
        fields = {"Authorization": f"Bearer {node.key}"}
        connection.request("DELETE", "/dav/songs/#1.mp3", b"", fields)
        reply = connection.getresponse()
        assert (reply.status, b"%23" in reply.read()) == (400, True)
        connection.close()
        assert client.get("/files/songs/%231.mp3").content == b"1"


def test_rclones_cleanup_is_refused_after_a_restart_and_on_another_node(tmp_path: Path) -> None:
    rclone = {"user-agent": "rclone/v1.73.3"}
    damaged = rclone | {"oc-checksum": "MD5:00"}
    with pair(tmp_path) as (a, b):
        for path, headers in (("/here", damaged), ("/there", damaged), ("/updated", rclone)):
            a.put(path, b"earlier")
            with a.client() as client:
                reply = client.put(f"/dav{path}", content=b"new", headers=headers)
            assert reply.is_success is (headers is rclone)
        a.restart()
        a.put("/later")  # replicates after the records
        await_idle(a, b)
        for node, path, statuses in (
            (a, "/here", [403, 204]),
            (b, "/there", [403, 204]),
            (b, "/updated", [204]),
        ):
            with node.client() as client:
                replies = [client.delete(f"/dav{path}", headers=rclone) for _ in statuses]
            assert [reply.status_code for reply in replies] == statuses


def test_versions_read_by_a_key_are_remembered_across_restarts_and_nodes(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):
        paths = ("/here", "/there", "/read-twice")
        for path in paths:
            a.put(path, b"first")
            assert a.request("GET", f"/dav{path}").content == b"first"
        a.restart()
        for path in paths:
            a.put(path, b"ada")
        await_idle(a, b)
        assert have_same_tree(a, b)
        assert b.request("GET", "/dav/read-twice").content == b"ada"
        b.restart()
        b.put("/later")  # replicates after the reads
        await_idle(a, b)
        assert have_same_tree(a, b)
        for node, path in zip((a, b, a), paths, strict=True):
            assert node.request("PUT", f"/dav{path}", content=b"bob").status_code == 204
        await_idle(a, b)
        assert have_same_tree(a, b)
        assert {one["path"] for one in a.get("/sync/conflicts")["items"]} == {"/here", "/there"}
