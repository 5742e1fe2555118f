"""WebDAV locks."""

from asyncio import Runner
from pathlib import Path

import pytest

from aeorsync.node.api.dav import locks
from tests.api.api_requests import advance_clock, put, put_files
from tests.support.api.dav import DAV, LOCK_BODY, Dav, properties_by_path
from tests.support.api.nodes import EACH_STORE, NodeClient, run_node_with_client

SHARED_LOCK_BODY = LOCK_BODY.replace("exclusive", "shared")


def test_a_lock_keeps_others_out_until_it_is_ended(dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    reply = dav("LOCK", "/a", LOCK_BODY, timeout="Second-180")
    token = reply.headers["lock-token"]
    assert reply.status_code == 200
    assert b"<D:timeout>Second-180</D:timeout>" in reply.content
    assert dav("PUT", "/a", b"2").status_code == 423
    assert dav("DELETE", "/a").status_code == 423
    assert dav("MOVE", "/a", destination="/b").status_code == 423
    assert dav("LOCK", "/a", LOCK_BODY).status_code == 423
    assert dav("GET", "/a").content == b"1"
    assert dav("PUT", "/a", b"2", holds=token).status_code == 204
    assert dav("UNLOCK", "/a", lock_token=token).status_code == 204
    assert dav("UNLOCK", "/a", lock_token=token).status_code == 409
    assert dav("PUT", "/a", b"3", holds=token).status_code == 412
    assert dav("PUT", "/a", b"3").status_code == 204


def test_locking_a_missing_path_creates_an_empty_file(call: NodeClient, dav: Dav) -> None:
    reply = dav("LOCK", "/a", LOCK_BODY)
    assert (reply.status_code, call.read("/a")) == (201, b"")
    assert dav("LOCK", "/d/a", LOCK_BODY).status_code == 409
    dav("MKCOL", "/d")
    assert dav("PUT", "/d/a", b"1").status_code == 201


def test_a_lock_of_a_folder_covers_what_is_in_it(dav: Dav) -> None:
    dav("MKCOL", "/d")
    dav("PUT", "/d/a", b"1")
    token = dav("LOCK", "/d", LOCK_BODY).headers["lock-token"]
    assert dav("PUT", "/d/a", b"2").status_code == 423
    assert dav("PUT", "/d/new", b"2").status_code == 423
    assert dav("PUT", "/d/a", b"2", **{"if": f"<http://node/dav/d/> ({token})"}).status_code == 204
    dav("UNLOCK", "/d", lock_token=token)
    dav("LOCK", "/d", LOCK_BODY, depth=0)
    assert dav("PUT", "/d/a", b"3").status_code == 204
    assert dav("PUT", "/d/new", b"3").status_code == 423
    assert dav("DELETE", "/d/a").status_code == 423


def test_shared_locks_can_coexist(dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    first = dav("LOCK", "/a", SHARED_LOCK_BODY).headers["lock-token"]
    assert dav("LOCK", "/a", SHARED_LOCK_BODY).status_code == 200
    assert dav("LOCK", "/a", LOCK_BODY).status_code == 423
    assert dav("PUT", "/a", b"2").status_code == 423
    assert dav("PUT", "/a", b"2", holds=first).status_code == 204


def test_lock_token_of_another_key_grants_no_access(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    token = dav("LOCK", "/a", LOCK_BODY).headers["lock-token"]
    other = call.here.key(("**", "crudl---"))
    assert dav("PUT", "/a", b"2", token=other, holds=token).status_code == 423
    assert dav("UNLOCK", "/a", lock_token=token, token=other).status_code == 403


def test_expired_lock_token_works_until_someone_else_writes(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    long = "Infinite, Second-4100000000"
    token = dav("LOCK", "/a", LOCK_BODY, timeout=long).headers["lock-token"]
    advance_clock(call, 3590)
    assert dav("PUT", "/a", b"2").status_code == 423
    assert dav("LOCK", "/a", holds=token).status_code == 200
    advance_clock(call, 3590)
    assert dav("PUT", "/a", b"2").status_code == 423
    advance_clock(call, 20)
    assert dav("PUT", "/a", b"2", holds=token).status_code == 204
    assert dav("PUT", "/a", b"Ada's", agent="Ada").status_code == 204
    assert dav("PUT", "/a", b"3", holds=token).status_code == 412
    assert call.read("/a") == b"Ada's"


def test_lockdiscovery_reports_active_locks(dav: Dav) -> None:
    token = dav("LOCK", "/a", LOCK_BODY).headers["lock-token"]
    body = '<propfind xmlns="DAV:"><prop><lockdiscovery/></prop></propfind>'
    discovery = properties_by_path(dav("PROPFIND", "/a", body, depth=0))["/dav/a"][
        f"{DAV}lockdiscovery"
    ]
    lock = discovery.find(f"{DAV}activelock")
    assert lock is not None
    assert lock.findtext(f"{DAV}locktoken/{DAV}href") == token.strip("<>")
    assert lock.findtext(f"{DAV}lockroot/{DAV}href") == "/dav/a"
    assert lock.findtext(f"{DAV}owner/{DAV}href") == "Ada"


@EACH_STORE
def test_a_lock_survives_a_restart_and_goes_with_its_file(loop: Runner, tmp_path: Path) -> None:
    with run_node_with_client(loop, tmp_path) as call:
        token = call("LOCK", "/dav/a", content=LOCK_BODY).headers["lock-token"]
    with run_node_with_client(loop, tmp_path) as call:
        assert call.status("PUT", "/dav/a", content=b"2") == 423
        assert call.status("DELETE", "/dav/a", headers={"if": f"({token})"}) == 204
        assert call.status("PUT", "/dav/a", content=b"3") == 201


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("DELETE", "/d", ""),
        ("MOVE", "/d", ""),
        ("LOCK", "/d", LOCK_BODY),
        ("PUT", "/d/secret", "2"),
    ],
)
def test_the_lock_of_a_hidden_file_changes_no_response_and_stays(
    call: NodeClient, dav: Dav, method: str, path: str, body: str
) -> None:
    key = call.here.key(("/*/d/secret", "c-------"), ("**", "crudl---"))
    statuses = []
    for top in ("/open", "/locked"):
        put(call, f"{top}/d/secret", b"1")
        put(call, f"{top}/d/visible", b"1")
        if top == "/locked":
            token = dav("LOCK", f"{top}/d/secret", LOCK_BODY).headers["lock-token"]
        statuses.append(dav(method, top + path, body, token=key, destination=f"{top}/e"))
    assert statuses[0].status_code == statuses[1].status_code != 423
    assert call.read("/locked/d/secret") == b"1"
    assert dav("PUT", "/locked/d/secret", b"3").status_code == 423
    assert dav("PUT", "/locked/d/secret", b"3", holds=token).status_code == 204


def test_lock_is_released_when_its_key_is_revoked(call: NodeClient, dav: Dav) -> None:
    put(call, "/d/a", b"1")
    made = call.json("POST", "/auth/keys", json={"rules": [{"/d{,/**}": "crudl---"}]})
    dav("LOCK", "/d", LOCK_BODY, token=made["key"])
    assert dav("PUT", "/d/a", b"2").status_code == 423
    call("DELETE", f"/auth/keys/{made['key_id']}").raise_for_status()
    assert b"activelock" not in dav("PROPFIND", "/d").content
    assert dav("PUT", "/d/a", b"2").status_code == 204


def test_root_can_find_and_release_the_lock_of_any_key(call: NodeClient, dav: Dav) -> None:
    dav("LOCK", "/a", LOCK_BODY, token=call.here.key(("**", "crudl---")))
    found = properties_by_path(dav("PROPFIND", "/a"))["/dav/a"][f"{DAV}lockdiscovery"]
    token = found.findtext(f".//{DAV}locktoken/{DAV}href")
    assert dav("UNLOCK", "/a", lock_token=f"<{token}>").status_code == 204
    assert dav("PUT", "/a", b"2").status_code == 204


def test_a_lock_protects_only_what_its_key_may_change(call: NodeClient, dav: Dav) -> None:
    put_files(call, "/d/a", "/d/read-only")
    key = call.here.key(("/d/read-only", "-r--l---"), ("/d{,/**}", "crudl---"))
    dav("LOCK", "/d", LOCK_BODY, token=key)
    assert dav("PUT", "/d/a", b"2").status_code == 423
    assert dav("PUT", "/d/read-only", b"2").status_code == 204
    assert dav("LOCK", "/d/read-only", LOCK_BODY).status_code == 200


def test_one_caller_cannot_use_up_the_locks_of_others(
    call: NodeClient, dav: Dav, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(locks, "MAX_LOCKS_PER_CALLER", 2)
    key = call.here.key(("**", "crudl---"))
    statuses = [dav("LOCK", path, LOCK_BODY, token=key).status_code for path in ("/a", "/b", "/c")]
    assert statuses == [201, 201, 507]
    assert dav("LOCK", "/c", LOCK_BODY.replace("Ada", "x" * 3000)).status_code == 507
    assert dav("LOCK", "/c", LOCK_BODY).status_code == 201


@pytest.mark.parametrize(("method", "status"), [("DELETE", 204), ("MOVE", 201)])
def test_untagged_lock_tokens_of_children_count_for_their_folder(
    call: NodeClient, dav: Dav, method: str, status: int
) -> None:
    """Finder sends the tokens this way, one per If header."""
    dav("MKCOL", "/d")
    tokens = [
        dav("LOCK", path, LOCK_BODY).headers["lock-token"] for path in ("/d/a", "/d/b", "/x")
    ]

    def send(*shown: str) -> int:
        fields = [("destination", "/dav/e"), *(("if", f"({token})") for token in shown)]
        return call(method, "/dav/d/", headers=fields).status_code

    assert [send(tokens[2]), send(tokens[0]), send(*tokens[:2])] == [412, 423, status]


def test_expired_locks_do_not_count_toward_the_limit(
    call: NodeClient, dav: Dav, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(locks, "MAX_LOCKS", 2)
    assert [dav("LOCK", path, LOCK_BODY).status_code for path in ("/a", "/b", "/c")] == [
        201,
        201,
        507,
    ]
    advance_clock(call, 3601)
    assert dav("LOCK", "/c", LOCK_BODY).status_code == 201


def test_a_malformed_lock_is_refused(dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    assert dav("LOCK", "/a", "<lockinfo xmlns='DAV:'/>").status_code == 400
    assert dav("LOCK", "/a").status_code == 412
    assert dav("UNLOCK", "/a").status_code == 400
    for text in ("(", "()", "(<a>", "<a>", "Not (<a>)", "(Not)", "x", "([a])"):
        assert dav("PUT", "/a", b"1", **{"if": text}).status_code == 400


def test_expired_lock_is_void_once_its_parent_folder_is_locked(call: NodeClient, dav: Dav) -> None:
    dav("MKCOL", "/d")
    ended = dav("LOCK", "/d/a", LOCK_BODY).headers["lock-token"]
    advance_clock(call, 3601)
    token = dav("LOCK", "/d", LOCK_BODY).headers["lock-token"]
    assert dav("LOCK", "/d/a", holds=ended).status_code == 412
    assert dav("PUT", "/d/a", b"1", holds=token).status_code == 204
