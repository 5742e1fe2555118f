"""Commands print a node's JSON as it was sent, also with fields that they do not know."""

import json
from typing import Any

import pytest

from aeorsync.remote import admin
from tests.support.commands.in_process import Call
from tests.support.commands.peer_reply import USUAL_PEER
from tests.support.loopback.ports import REFUSING_URL

TEXT = "a\x1b[2Jb"
"""A text from the node that would clear the terminal."""
NEWER = {"added_later": {"kind": "unknown"}}
PEER = {**USUAL_PEER, "node_id": 2, "label": TEXT, "state": "a new state", **NEWER}
STATUS = {"node_id": 1, "version": TEXT, "seq": 0, "root_hash": "", "peers": [PEER], **NEWER}
STATUS |= dict.fromkeys(("absence", "name", "search", "backup", "srv", "held_back"))
STATUS |= dict.fromkeys(("full_disk", "old_versions", "untrusted_proxy"))
STATUS |= {"exposed_keys": []}
USER = {"user_id": "u", "username": TEXT, "email": None, "tags": [], "rules": [], "bounds": []}
USER |= {"is_active": True, "is_duplicate": False, **NEWER}
KEY = {"key": TEXT, **NEWER}
DIVERGED = {"path": TEXT, "deleted": False, "updated_at": 1, **NEWER}
ROW = {"node_id": 1, "name": TEXT, "is_self": True, "version": TEXT, "state": "a new state"}
ROW |= {"note": TEXT, "free_bytes": None, "transfer": None, "cut_off_from": [], **NEWER}
SAFETY = {"state": "a new state", "answer": TEXT, "files_at_risk": 0, "nodes": [ROW], **NEWER}
RESPONSES = {
    "/sync/safety": SAFETY,
    "/sync/status": STATUS,
    "/sync/conflicts": {"items": [], "more": False},
    "/sync/peers": {"items": [PEER], **NEWER},
    "/sync/diverged?after=": {"items": [DIVERGED], "next": None},
    "/system/users": USER,
    "/auth/keys": KEY,
    "/auth/keys/admin": {"items": []},
    "/auth/shares": {"items": []},
    "/devices": {"items": []},
    "/auth/suspensions": {"suspensions": []},
    "/attention": {"items": []},
}
"""Each response lacks fields that the current server sends, and has one that it does not know."""
OUTPUTS = {
    "status": {
        **STATUS,
        "url": REFUSING_URL,
        "conflict_count": 0,
        "more_conflicts": False,
        "safety": SAFETY,
    },
    "peers list": RESPONSES["/sync/peers"],
    "policies diverged": {"items": [DIVERGED], "count": 1},
    "users add ada": USER,
    "users add ada --with-key laptop": {**USER, "key": KEY},
}


@pytest.fixture(autouse=True)
def node(monkeypatch: pytest.MonkeyPatch) -> None:
    async def respond(_url: str, _key: str, _method: str, path: str, *_: Any, **__: Any) -> Any:
        return json.loads(json.dumps(RESPONSES[path]))

    monkeypatch.setattr(admin, "request_json", respond)


@pytest.mark.parametrize("command", OUTPUTS)
def test_json_output_keeps_unknown_fields_and_invents_none(aeorsync: Call, command: str) -> None:
    printed = aeorsync(*command.split(), "--url", REFUSING_URL, "--json").out
    assert json.loads(printed) == OUTPUTS[command]


@pytest.mark.parametrize("command", OUTPUTS)
def test_text_output_escapes_the_texts_of_a_node(aeorsync: Call, command: str) -> None:
    printed = aeorsync(*command.split(), "--url", REFUSING_URL).out
    assert "a\\x1b[2Jb" in printed
    assert TEXT not in printed
