"""Syncing with restricted API keys, and with nodes that refuse writes."""

import os
from unittest.mock import patch

import httpx
import pytest

from aeorsync.device.folder.model.events import PassEnded, Problem, ProblemReason
from aeorsync.device.folder.watch import triggers
from aeorsync.errors import QuorumError
from tests.folder.scenarios import (
    PULL,
    Person,
    are_equal,
    create_and_sync,
    create_conflict,
    idle,
    paths_and_reasons,
    sync,
    watching_all,
)

ALL, READING, NOTHING = "crudlify", "-r--l---", "--------"


def use_restricted_key(who: Person, flags: str = ALL, **folders: str) -> None:
    """Give a user a key for their remote path only, with other permissions in some folders."""
    rules = [{f"{who.remote}/{name}/**": some} for name, some in folders.items()]
    rules += [{f"{who.remote}/**": flags}, {who.remote: flags}]
    who.token = who.root_request("POST", "/auth/keys", json={"rules": rules}).json()["key"]


def sync_without_problems(*people: Person) -> None:
    for who in people:
        assert who.sync().failures == ()


def test_a_key_limited_to_the_synced_folder_is_sufficient(
    a: Person, b: Person, big: bytes
) -> None:
    use_restricted_key(b)
    a.write("large", big[:1_000_000])
    a.create_files("d/x", "d/y")
    sync_without_problems(a, b)
    b.write("large", b"!" + big[:1_000_000])
    b.move("d/x", "moved")
    a.write("d/y", "by a")
    b.write("d/y", "by b")
    sync_without_problems(a, b, a)
    assert are_equal(a, b)
    (copy,) = b.copies
    b.delete(copy)
    sync_without_problems(b, a)
    assert a.copies == b.copies == []


def test_paths_a_key_may_not_write_are_reported_and_the_rest_is_uploaded(
    a: Person, b: Person
) -> None:
    use_restricted_key(b, public=READING)
    create_and_sync(a, b, "public/x")
    b.write("public/x", "not allowed")
    b.create_files("own")
    assert paths_and_reasons(b.sync().failures) == [("public/x", ProblemReason.REFUSED)]
    a.sync()
    assert a.all_contents == ["own", "public/x"]


def test_a_forbidden_move_leaves_the_remote_file_at_its_old_path(a: Person, b: Person) -> None:
    use_restricted_key(b, public=READING)
    create_and_sync(a, b, "public/x", "one", "two")
    b.move("one", "public/one")
    b.move("two", "moved")
    assert paths_and_reasons(b.sync().failures) == [("public/one", ProblemReason.REFUSED)]
    a.sync()
    assert a.names == ["moved", "one", "public", "public/x"]
    b.move("public/one", "free")
    sync_without_problems(b, a)
    assert are_equal(a, b)


def test_a_read_only_key_downloads_everything_and_reports_each_local_file(
    a: Person, b: Person, big: bytes
) -> None:
    use_restricted_key(b, READING)
    a.create_files("d/x")
    a.sync()
    assert b.sync(PULL).failures == ()
    assert are_equal(a, b)
    b.create_files("small")
    b.write("large", big)
    assert paths_and_reasons(b.sync().failures) == [
        ("large", ProblemReason.REFUSED),
        ("small", ProblemReason.REFUSED),
    ]


@pytest.mark.parametrize("has_changed_remotely", [False, True])
async def test_a_watching_client_reports_a_refusal_as_such_and_its_advice_works(
    a: Person, b: Person, *, has_changed_remotely: bool
) -> None:
    use_restricted_key(b, READING)
    a.write("plan", "first")
    await a.sync_async()

    def passes_with_problem() -> int:
        return sum(isinstance(one, PassEnded) and bool(one.outcome.problems) for one in b.events)

    with patch.object(triggers, "MAX_CHANGING_RETRY_S", 0.01):
        async with watching_all(b):
            for number in range(8):
                seen = passes_with_problem()
                b.write("plan", f"edit {number}")
                await idle(b)
                assert passes_with_problem() > seen
            if has_changed_remotely:
                seen = passes_with_problem()
                a.write("plan", "second")
                await a.sync_async()
                await idle(b)
                assert passes_with_problem() > seen
            problems = {one for one in b.events if isinstance(one, Problem)}
            assert paths_and_reasons(problems) == [("plan", ProblemReason.REFUSED)]
            assert "move it out" in problems.pop().message
            (b.path / "plan").rename(b.path.parent / "my plan")
            await idle(b)
            assert b.read("plan") == ("second" if has_changed_remotely else "first")
            assert not b.folder.status().problems


def test_an_edited_conflict_copy_is_reported_and_kept_with_a_read_only_key(
    a: Person, b: Person
) -> None:
    create_conflict(a, b)
    use_restricted_key(b, READING)
    (copy,) = b.copies
    b.write(copy, "not allowed")
    assert paths_and_reasons(b.sync().failures) == [(copy, ProblemReason.REFUSED)]
    assert b.read(copy) == "not allowed"


def test_a_conflict_copy_that_a_key_may_not_discard_is_downloaded_again(
    a: Person, b: Person
) -> None:
    create_conflict(a, b)
    use_restricted_key(b, READING)
    b.sync()
    b.delete(*b.copies)
    sync_without_problems(b)
    assert b.all_contents == ["by a", "by b"]


def test_a_denied_deletion_is_undone_and_not_applied_once_it_is_allowed(
    a: Person, b: Person
) -> None:
    use_restricted_key(b, READING)
    create_and_sync(a, b, "d/x", "y")
    b.delete("d/x")
    sync_without_problems(b, b)
    assert a.sync().changes == 0
    assert are_equal(a, b)


@pytest.mark.parametrize("had_it", [False, True], ids=["never seen", "not any more"])
def test_paths_hidden_from_a_key_are_deleted_on_neither_side(
    a: Person, b: Person, *, had_it: bool
) -> None:
    a.create_files("secret/x", "open/y")
    a.sync()
    if had_it:
        use_restricted_key(b)
        b.sync()
    use_restricted_key(b, secret=NOTHING)
    for _ in range(2):
        assert (
            paths_and_reasons(b.sync().failures) == [("secret/x", ProblemReason.REFUSED)] * had_it
        )
        assert b.all_contents == ["open/y"] + ["secret/x"] * had_it
    assert a.sync().changes == 0


def test_a_read_only_node_serves_downloads_and_uploads_are_reported(
    a: Person, b: Person, big: bytes
) -> None:
    member = f"/sync/members/{a.node.node_id}"
    create_and_sync(a, b, "old")
    a.create_files("coming")
    a.sync()
    b.write("old", "edited")
    b.create_files("new")
    b.write("large", big[:1_000_000])
    a.root_request("PATCH", member, json={"reject_local_writes": True})
    try:
        failures = b.sync().failures
    finally:
        a.root_request("PATCH", member, json={"reject_local_writes": None})
    assert b.read("coming") == "coming"
    assert paths_and_reasons(failures) == [
        (name, ProblemReason.REFUSED) for name in ("large", "new", "old")
    ]
    assert any("rejects changes from clients" in one.message for one in failures)
    sync_without_problems(b, a)
    assert are_equal(a, b)


def test_uploads_wait_and_downloads_continue_while_too_few_nodes_are_up(
    a: Person, b: Person
) -> None:
    a.create_files("coming")
    a.sync()
    b.create_files("new")
    b.consistency = "1"
    with pytest.raises(QuorumError, match="1 other node must hold this"):
        b.sync()
    a.sync()
    assert (a.all_contents, b.all_contents) == (["coming"], ["coming", "new"])
    b.consistency = None
    sync(b, a)
    assert are_equal(a, b)


def test_a_first_sync_with_an_older_copy_keeps_the_author_of_the_newer_one(a: Person) -> None:
    key = a.root_request("POST", "/auth/keys", json={"label": "Ada"}).json()["key"]
    url, headers = f"{a.node.url}/files{a.remote}/f.txt", {"Authorization": f"Bearer {key}"}
    httpx.put(url, content=b"newer", headers=headers).raise_for_status()
    a.write("f.txt", "older")
    os.utime(a.path / "f.txt", (1e9, 1e9))
    a.sync()
    assert a.texts["f.txt"] == "newer"
    assert '"Ada"' in a.root_request("GET", f"/versions/history{a.remote}/f.txt").text
