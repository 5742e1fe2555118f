"""Locks, as WebDAV clients take them."""

from asyncio import Runner
from pathlib import Path

import pytest

from aeorsync.api.dav import locks
from tests.api.asking import later
from tests.api.conftest import EACH_STORE, Browser, browsing
from tests.api.dav.conftest import DAV, LOCK, Dav, rows

SHARED = LOCK.replace("exclusive", "shared")


def test_a_lock_keeps_others_out_until_it_is_ended(dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    reply = dav("LOCK", "/a", LOCK, timeout="Second-180")
    token = reply.headers["lock-token"]
    assert reply.status_code == 200
    assert b"<D:timeout>Second-180</D:timeout>" in reply.content
    assert dav("PUT", "/a", b"2").status_code == 423
    assert dav("DELETE", "/a").status_code == 423
    assert dav("MOVE", "/a", destination="/b").status_code == 423
    assert dav("LOCK", "/a", LOCK).status_code == 423
    assert dav("GET", "/a").content == b"1"
    assert dav("PUT", "/a", b"2", holds=token).status_code == 204
    assert dav("UNLOCK", "/a", lock_token=token).status_code == 204
    assert dav("UNLOCK", "/a", lock_token=token).status_code == 409
    assert dav("PUT", "/a", b"3", holds=token).status_code == 412
    assert dav("PUT", "/a", b"3").status_code == 204


def test_a_lock_where_nothing_is_makes_an_empty_file(call: Browser, dav: Dav) -> None:
    reply = dav("LOCK", "/a", LOCK)
    assert (reply.status_code, call.read("/a")) == (201, b"")
    assert dav("LOCK", "/d/a", LOCK).status_code == 409
    dav("MKCOL", "/d")
    assert dav("PUT", "/d/a", b"1").status_code == 201


def test_a_lock_of_a_folder_covers_what_is_in_it(dav: Dav) -> None:
    dav("MKCOL", "/d")
    dav("PUT", "/d/a", b"1")
    token = dav("LOCK", "/d", LOCK).headers["lock-token"]
    assert dav("PUT", "/d/a", b"2").status_code == 423
    assert dav("PUT", "/d/new", b"2").status_code == 423
    assert dav("PUT", "/d/a", b"2", **{"if": f"<http://node/dav/d/> ({token})"}).status_code == 204
    dav("UNLOCK", "/d", lock_token=token)
    dav("LOCK", "/d", LOCK, depth=0)
    assert dav("PUT", "/d/a", b"3").status_code == 204
    assert dav("PUT", "/d/new", b"3").status_code == 423
    assert dav("DELETE", "/d/a").status_code == 423


def test_shared_locks_stand_beside_one_another(dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    first = dav("LOCK", "/a", SHARED).headers["lock-token"]
    assert dav("LOCK", "/a", SHARED).status_code == 200
    assert dav("LOCK", "/a", LOCK).status_code == 423
    assert dav("PUT", "/a", b"2").status_code == 423
    assert dav("PUT", "/a", b"2", holds=first).status_code == 204


def test_the_lock_of_another_key_is_no_key_to_it(call: Browser, dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    token = dav("LOCK", "/a", LOCK).headers["lock-token"]
    other, _ = call.here.make_key()
    assert dav("PUT", "/a", b"2", token=other, holds=token).status_code == 423
    assert dav("UNLOCK", "/a", lock_token=token, token=other).status_code == 403


def test_a_lock_ends_by_itself_and_is_good_until_somebody_else_writes(
    call: Browser, dav: Dav
) -> None:
    dav("PUT", "/a", b"1")
    long = "Infinite, Second-4100000000"
    token = dav("LOCK", "/a", LOCK, timeout=long).headers["lock-token"]
    later(call, 3590)
    assert dav("PUT", "/a", b"2").status_code == 423
    assert dav("LOCK", "/a", holds=token).status_code == 200
    later(call, 3590)
    assert dav("PUT", "/a", b"2").status_code == 423
    later(call, 20)
    assert dav("PUT", "/a", b"2", holds=token).status_code == 204
    assert dav("PUT", "/a", b"Ada's", agent="Ada").status_code == 204
    assert dav("PUT", "/a", b"3", holds=token).status_code == 412
    assert call.read("/a") == b"Ada's"


def test_who_asks_is_told_of_locks(dav: Dav) -> None:
    token = dav("LOCK", "/a", LOCK).headers["lock-token"]
    body = '<propfind xmlns="DAV:"><prop><lockdiscovery/></prop></propfind>'
    told = rows(dav("PROPFIND", "/a", body, depth=0))["/dav/a"][f"{DAV}lockdiscovery"]
    lock = told.find(f"{DAV}activelock")
    assert lock is not None
    assert lock.findtext(f"{DAV}locktoken/{DAV}href") == token.strip("<>")
    assert lock.findtext(f"{DAV}lockroot/{DAV}href") == "/dav/a"
    assert lock.findtext(f"{DAV}owner/{DAV}href") == "Ada"


@EACH_STORE
def test_a_lock_survives_a_restart_and_goes_with_its_file(loop: Runner, tmp_path: Path) -> None:
    with browsing(loop, tmp_path) as call:
        token = call("LOCK", "/dav/a", content=LOCK).headers["lock-token"]
    with browsing(loop, tmp_path) as call:
        assert call.status("PUT", "/dav/a", content=b"2") == 423
        assert call.status("DELETE", "/dav/a", headers={"if": f"({token})"}) == 204
        assert call.status("PUT", "/dav/a", content=b"3") == 201


def test_a_lock_tells_nobody_of_a_hidden_file(call: Browser, dav: Dav) -> None:
    dav("MKCOL", "/d")
    dav("PUT", "/d/secret", b"1")
    dav("LOCK", "/d/secret", LOCK)
    key = call.here.key(("/d/secret", "--------"), ("/d{,/**}", "crudl---"))
    for reply in (dav("DELETE", "/d", token=key), dav("LOCK", "/d", LOCK, token=key)):
        assert (reply.status_code, "secret" in reply.text) == (423, False)


def test_ended_locks_leave_room_for_new_ones(
    call: Browser, dav: Dav, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(locks, "MAX_LOCKS", 2)
    assert [dav("LOCK", path, LOCK).status_code for path in ("/a", "/b", "/c")] == [201, 201, 507]
    later(call, 3601)
    assert dav("LOCK", "/c", LOCK).status_code == 201


def test_a_malformed_lock_is_refused(dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    assert dav("LOCK", "/a", "<lockinfo xmlns='DAV:'/>").status_code == 400
    assert dav("LOCK", "/a").status_code == 412
    assert dav("UNLOCK", "/a").status_code == 400
    for text in ("(", "()", "(<a>", "<a>", "Not (<a>)", "(Not)", "x", "([a])"):
        assert dav("PUT", "/a", b"1", **{"if": text}).status_code == 400


def test_an_ended_lock_is_void_once_the_folder_above_is_locked(call: Browser, dav: Dav) -> None:
    dav("MKCOL", "/d")
    ended = dav("LOCK", "/d/a", LOCK).headers["lock-token"]
    later(call, 3601)
    token = dav("LOCK", "/d", LOCK).headers["lock-token"]
    assert dav("LOCK", "/d/a", holds=ended).status_code == 412
    assert dav("PUT", "/d/a", b"1", holds=token).status_code == 204
