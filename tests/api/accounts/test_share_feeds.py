"""A share changes the feeds of its own folder only, and reveals nothing from before it."""

from typing import Any
from unittest.mock import patch

import pytest

from tests.api.diff_readers import paths_by_change
from tests.api.streams import Event, ServedNode
from tests.support.api.apps import App
from tests.support.api.nodes import NodeClient
from tests.support.api.people import Login, sign_in


@pytest.fixture
def bo(call: NodeClient) -> Login:
    login = sign_in(call, "Bo")
    assert login.can_write("/Bo/Photos [1]/a")
    return login


@pytest.fixture
def ada(call: NodeClient, bo: Login) -> Login:
    login = sign_in(call, "Ada")
    for path in ("/Ada/Trip/plan", "/Ada/Recipes/soup"):
        assert login.can_write(path)
    assert login.share("/Ada/Recipes", "Bo").is_success
    assert bo.can_read("/Ada/Recipes/soup")
    return login


def diff(login: Login, glob: str, since: Any = None) -> Any:
    body = {"paths": [glob, f"{glob}/**"], "since_root_hash": since and since["root_hash"]}
    return login.json("POST", "/sync/diff", json=body)


def events_until(there: ServedNode, login: Login, query: str, path: str) -> list[Event]:
    """Open a stream, write a file, and return the events up to that of the file."""

    async def read() -> list[Event]:
        async with there.listen(f"/system/events?{query}", login.key) as stream:
            await stream.event()
            await there.call("PUT", f"/files{path}", content=b"new")
            while path not in repr(await stream.event()):
                pass
            return stream.seen

    return login.call.run(read())


def test_a_share_elsewhere_keeps_a_cursor_valid(ada: Login, bo: Login) -> None:
    first = diff(bo, r"/Bo/Photos \[1\]")
    assert bo.can_write("/Bo/Photos [1]/b")
    for change in (ada.share, ada.unshare):
        assert change("/Ada/Trip", "Bo").is_success
        reply = diff(bo, r"/Bo/Photos \[1\]", first)
        assert not reply["full"]
        assert paths_by_change(reply) == {"files_added": ["/Bo/Photos [1]/b"]}


@pytest.mark.parametrize("glob", ["/Ada", "/Ada/Trip", "/Ada/Trip/plan", "/A*", "/{Bo,Ada}"])
def test_a_share_at_above_or_below_a_folder_lists_it_again(
    ada: Login, bo: Login, glob: str
) -> None:
    first = diff(bo, glob)
    ada.share("/Ada/Trip", "Bo")
    second = diff(bo, glob, first)
    assert "/Ada/Trip/plan" in paths_by_change(second)["files_added"]
    ada.unshare("/Ada/Trip", "Bo")
    assert diff(bo, glob, second)["full"]


@pytest.mark.usefixtures("ada")
def test_a_cursor_for_all_grants_as_older_nodes_issue_stays_valid(bo: Login) -> None:
    assert not diff(bo, "/Bo", bo.json("POST", "/sync/diff", json={}))["full"]


@pytest.mark.usefixtures("ada")
def test_a_commit_returns_the_cursor_of_its_folder(bo: Login) -> None:
    body = {"folders": [{"path": "/Bo/new"}], "since_root_hash": diff(bo, "/Bo")["root_hash"]}
    reply = bo.json("POST", "/blobs/commit", json={"files": [], **body})
    assert reply["root_hash"] == diff(bo, "/Bo")["root_hash"]


def test_a_share_elsewhere_does_not_reset_a_stream(
    there: ServedNode, ada: Login, bo: Login
) -> None:
    last = events_until(there, bo, "path_prefix=/Bo", "/Bo/first")[-1]
    assert last.data["payload"]["root_hash"] == diff(bo, "/Bo")["root_hash"]
    ada.share("/Ada/Trip", "Bo")
    assert bo.can_write("/Bo/missed")
    query = f"path_prefix=/Bo&last_event_id={last.mark}"
    assert "/Bo/missed" in repr(events_until(there, bo, query, "/Bo/second"))


def test_a_share_changes_only_the_etags_that_lead_to_it(ada: Login, bo: Login) -> None:
    app = App(bo.call, bo.key)
    before = {path: app.property(path, "getetag") for path in ("/", "/Ada/", "/Bo/")}
    ada.share("/Ada/Trip", "Bo")
    assert [path for path in before if app.property(path, "getetag") == before[path]] == ["/Bo/"]


@pytest.mark.parametrize("with_history", [False, True])
def test_replayed_events_name_only_what_the_history_shows(
    there: ServedNode, ada: Login, bo: Login, *, with_history: bool
) -> None:
    assert ada.can_write("/Ada/Trip/later")
    assert ada("PATCH", "/files/Ada/Recipes/soup", json={"to": "/Ada/Trip/lawyer"}).is_success
    assert ada("DELETE", "/files/Ada/Trip/lawyer").is_success
    ada.call.here.wait(2000)
    assert ada.share("/Ada/Trip", "Bo", with_history=with_history).is_success
    ada.call.here.wait(2000)
    assert ada("DELETE", "/files/Ada/Trip/later").is_success
    events = events_until(there, bo, "last=100", "/Bo/first")
    assert "/Ada/Trip/later" in repr(events)
    assert ("lawyer" in repr(events)) == with_history
    if not with_history:
        oldest = next(event for event in events if event.kind == "entries_created")
        resumed = events_until(there, bo, f"last_event_id={oldest.mark}", "/Bo/second")
        assert "lawyer" not in repr(resumed)


def test_replayed_events_do_not_name_purged_files(
    there: ServedNode, ada: Login, bo: Login
) -> None:
    assert ada.can_write("/Ada/Trip/lawyer/letter")
    ada.call.here.wait(2000)
    assert ada.share("/Ada/Trip", "Bo").is_success
    ada.json("POST", "/system/purges", json={"path": "/Ada/Trip/lawyer"})
    cy = sign_in(ada.call, "Cy")
    assert ada.share("/Ada/Trip", "Cy", with_history=True).is_success
    assert "letter" not in repr(events_until(there, cy, "last=100", "/Cy/first"))
    assert "letter" not in repr(events_until(there, bo, "last=100", "/Bo/first"))


def test_listing_keys_reads_and_follows_only_what_has_changed(ada: Login) -> None:
    accounts = ada.call.here.node.accounts
    before = accounts.all()
    assert ada.can_write("/Ada/Recipes/bread")
    with (
        patch.object(accounts.keys, "merge_versions", side_effect=AssertionError),
        patch("aeorsync.node.storage.tree.items.locate", side_effect=AssertionError),
    ):
        assert accounts.all() == before
    stale = next(record for record in before if record.folder == "/Ada/Recipes")
    assert ada("PATCH", "/files/Ada/Recipes", json={"to": "/Ada/Food"}).is_success
    assert accounts.bindings.current(stale).folder == "/Ada/Food"
    assert ada.unshare("/Ada/Food", "Bo").is_success
    assert [record.folder for record in accounts.all() if record.is_revoked] == ["/Ada/Food"]
