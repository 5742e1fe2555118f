"""The status commands begin with the node's answer to "are my files safe?"."""

import json
import os
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.in_process import Call
from tests.support.commands.peer_reply import USUAL_PEER
from tests.support.loopback.ports import REFUSING_URL
from tests.support.messages import assert_mentions

Replies = dict[str, Any]
ANSWER = "412 files (38.0 GB) are only on nas, because attic is full."
ATTIC_ID = 5849137240262661
NULL_IN_STATUS = (
    *("address", "cluster", "absence", "backup", "shut_out", "lost_packs", "full_disk"),
    *("old_versions", "held_back", "untrusted_proxy"),
)
both_commands = pytest.mark.parametrize("command", ["status", "cluster status"])


def node(node_id: int, name: str, **fields: Any) -> dict[str, Any]:
    usual = {"state": "ok", "note": "", "version": "0.6.0", "free_bytes": 5 * 10**11}
    usual |= {"transfer": None, "cut_off_from": []}
    return {"node_id": node_id, "name": name, **usual, **fields}


def entry(kind: str, text: str) -> dict[str, str]:
    return {"id": kind, "kind": kind, "text": text, "command": ""}


@pytest.fixture
def replies(aeorsync: Call, monkeypatch: pytest.MonkeyPatch) -> Iterator[Replies]:  # noqa: ARG001  # it resets the environment
    """The default server's reply to each path. A number is an error status."""
    peer = {**USUAL_PEER, "node_id": ATTIC_ID, "name": "attic", "address": "http://attic:1"}
    nodes = [node(1, "nas"), node(ATTIC_ID, "attic", state="full", note="full")]
    by_path: Replies = {
        "/sync/status": {"node_id": 1, "name": "nas", "version": "0.6.0", "peers": [peer]},
        "/sync/safety": {"state": "at-risk", "answer": ANSWER, "files_at_risk": 412},
        "/sync/members": {"items": []},
        "/sync/policies": {"items": []},
        "/sync/conflicts": {"items": [], "more": False},
        "/attention": {"items": []},
    }
    by_path["/sync/safety"]["nodes"] = nodes
    by_path["/sync/status"] |= dict.fromkeys(NULL_IN_STATUS) | {"consistency": "eventual"}
    by_path["/sync/status"] |= {"exposed_keys": [], "unconfirmed_nodes": [], "rejections": []}

    class Node(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            reply = by_path.get(self.path, 404)
            status = reply if isinstance(reply, int) else 200
            error = {"error": "it failed", "code": "NOT_FOUND" if status == 404 else "INTERNAL"}
            body = json.dumps(reply if status == 200 else error).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Node) as server:
        monkeypatch.setenv("AEORSYNC_URL", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("COLUMNS", "80")
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield by_path
        server.shutdown()


@both_commands
def test_the_answer_comes_first_and_only_once(aeorsync: Call, replies: Replies, command: str):
    replies["/attention"]["items"] = [entry("copies", ANSWER), entry("node", "No quorum.")]
    shown = aeorsync(*command.split()).out
    assert shown.splitlines()[:2] == [ANSWER, "To list the files: aeorsync cluster at-risk"]
    assert shown.count(ANSWER) == 1
    assert "No quorum." in shown


@both_commands
@pytest.mark.parametrize(
    ("field", "entry_id"),
    [
        ("shut_out", "shut-out"),
        ("held_back", "bucket-shared"),
        ("old_versions", "versions-fill-disk"),
        ("lost_packs", "packs-lost"),
    ],
)
def test_a_trouble_is_shown_once(
    aeorsync: Call, replies: Replies, command: str, field: str, entry_id: str
):
    replies["/sync/status"][field] = "Trouble."
    replies["/attention"]["items"] = [entry(entry_id, "Trouble.")]
    assert aeorsync(*command.split()).out.count("Trouble.") == 1


@both_commands
@pytest.mark.parametrize("blocked", ["", "Uploads fail."])
def test_evictions_are_shown_although_they_need_no_attention(
    aeorsync: Call, replies: Replies, command: str, blocked: str
):
    replies["/sync/status"]["old_versions"] = f"{blocked} 3 were evicted.".lstrip()
    replies["/attention"]["items"] = [entry("versions-fill-disk", blocked)] if blocked else []
    assert "3 were evicted." in aeorsync(*command.split()).out


@both_commands
def test_the_decision_after_a_long_absence_goes_to_the_node_that_was_asked(
    aeorsync: Call, replies: Replies, command: str, monkeypatch: pytest.MonkeyPatch
):
    text = (  # as 0.6.0 words it
        "Syncing is paused until you decide: aeorsync peers decide delete (delete them here, too) "
        "or aeorsync peers decide keep (bring them back on all nodes)"
    )
    replies["/attention"]["items"] = [entry("long-absence", text)]
    url = os.environ["AEORSYNC_URL"]
    monkeypatch.setenv("AEORSYNC_URL", REFUSING_URL)
    shown = " ".join(aeorsync(*command.split(), "--url", url).out.split())
    assert_mentions(shown, f"decide delete --url {url}", f"decide keep --url {url}")
    assert shown.count("peers decide") == 2


@both_commands
def test_each_node_has_a_row_and_its_number_is_left_to_json(
    aeorsync: Call, replies: Replies, command: str
):
    transfer = {"files_left": 412, "bytes_left": 38 * 10**9, "seconds_left": 1500}
    replies["/sync/safety"]["nodes"][1] |= {"state": "receiving", "note": "", "transfer": transfer}
    shown = aeorsync(*command.split()).out
    rows = [" ".join(line.split()) for line in shown.splitlines()]
    assert "nas ok 0.6.0 500.0 GB" in rows
    assert "attic receiving 0.6.0 500.0 GB 412 files (38.0 GB), 25 min left" in rows
    assert str(ATTIC_ID) not in shown
    as_json = json.loads(aeorsync(*command.split(), "--json").out)
    assert as_json["safety"] == replies["/sync/safety"]


@both_commands
def test_texts_from_the_node_cannot_control_the_terminal(
    aeorsync: Call, replies: Replies, command: str
):
    replies["/sync/safety"]["answer"] = "[red]\x1b[2J"
    replies["/sync/safety"]["nodes"][1] |= {"name": "\x1b[2J", "note": "\x1b[2J"}
    shown = aeorsync(*command.split()).out
    assert shown.startswith("[red]\\x1b[2J")
    assert "\x1b" not in shown


@pytest.mark.parametrize(("state", "is_named"), [("ok", False), ("behind", True)])
def test_a_missing_connection_is_named_only_for_a_node_that_waits_for_files(
    aeorsync: Call, replies: Replies, state: str, *, is_named: bool
):
    replies["/sync/safety"]["nodes"] += [node(3, "home", state=state, cut_off_from=[ATTIC_ID])]
    assert ("home has no connection with attic" in aeorsync("status").out) == is_named


@both_commands
@pytest.mark.parametrize(("heard_at", "has_stopped"), [(1500, False), (500, True)])
def test_an_unreachable_peer_is_a_problem_only_if_its_heartbeats_stopped(
    aeorsync: Call, replies: Replies, command: str, heard_at: int, *, has_stopped: bool
):
    [peer] = replies["/sync/status"]["peers"]
    peer |= {"state": "disconnected", "reason": "cannot reach it", "heard_at": heard_at}
    assert ("attic: cannot reach it" in aeorsync(*command.split()).out) == has_stopped
    nodes = json.loads(aeorsync("cluster", "status", "--json").out)["nodes"]
    assert nodes[1]["presence"] == ("away" if has_stopped else "active")


@both_commands
def test_a_peer_that_is_no_member_is_still_named(aeorsync: Call, replies: Replies, command: str):
    replies["/sync/safety"] |= {"answer": "One server.", "nodes": [node(1, "nas")]}
    assert "attic: active" in aeorsync(*command.split()).out


@both_commands
def test_a_node_without_an_answer_says_so_and_shows_its_peers(
    aeorsync: Call, replies: Replies, command: str
):
    replies["/sync/safety"] = 500
    replies["/attention"]["items"] = [entry("copies", "Copies are missing.")]
    shown = aeorsync(*command.split()).out
    assert shown.startswith("This node cannot tell whether your files are safe.")
    assert_mentions(shown, "attic", "active", "Copies are missing.")


@pytest.mark.parametrize("kind", ["copies", "backup"])
def test_only_check_fails_while_something_needs_attention(
    aeorsync: Call, replies: Replies, kind: str
):
    aeorsync("status", "--check")
    replies["/attention"]["items"] = [entry(kind, "Trouble.")]
    aeorsync("status")
    assert aeorsync("status", "--check", code=36).out.startswith(ANSWER)
    assert json.loads(aeorsync("status", "--check", "--json", code=36).out)["attention"]


@pytest.mark.parametrize("missing", ["/attention", "/sync/safety"])
def test_check_fails_if_the_node_cannot_tell(aeorsync: Call, replies: Replies, missing: str):
    del replies[missing]
    aeorsync("status")
    assert "cannot tell" in aeorsync("status", "--check", code=Exit.FAILED).err


def test_check_fails_while_the_answer_is_unknown(aeorsync: Call, replies: Replies):
    replies["/sync/safety"]["state"] = "unknown"
    assert "not known" in aeorsync("status", "--check", code=Exit.FAILED).err


def test_files_at_risk_are_listed_from_all_pages(aeorsync: Call, replies: Replies):
    first = {"path": "/a&b", "size": 2000, "holders": ["nas"], "wanted": 2}
    last = {"path": "/z\x1b[2J", "size": 5, "holders": [], "wanted": 3}
    route = "/sync/safety/files"
    replies[route] = {"items": [first], "next": "/a&b", "more_on": None}
    replies[f"{route}?after=/a%26b"] = {"items": [], "next": "/m", "more_on": None}
    replies[f"{route}?after=/m"] = {"items": [last], "next": None, "more_on": "attic"}
    lines = [" ".join(line.split()) for line in aeorsync("cluster", "at-risk").out.splitlines()]
    assert lines[0] == ANSWER
    assert lines[3:5] == ["1 of 2 nas 2.0 kB /a&b", "0 of 3 none 5 bytes /z\\x1b[2J"]
    assert lines[5].startswith("attic has files at risk")
    assert json.loads(aeorsync("cluster", "at-risk", "--json").out)["items"] == [first, last]
