"""Shares stay with their items when a restore or a rename happens on another node."""

import time

import pytest

from tests.support.commands.machines import accept
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import pair, pause


def test_a_restore_that_undoes_another_nodes_archiving_suspends_only_the_successor(tmp_path):
    with pair(tmp_path) as (a, b):
        b.put("/docs/client/miller")
        first = accept(b, "/docs/client").key
        time.sleep(0.01)
        before_ms = time.time_ns() // 10**6
        time.sleep(0.01)
        b.request_json("PATCH", "/files/docs/client", json={"to": "/docs/archive"})
        b.put("/docs/client/novak")
        second = accept(b, "/docs/client").key
        await_idle(a, b)
        a.post("/versions/restore/docs", at=before_ms)
        await_idle(a, b)
        for node in (a, b):
            replies = (
                node.request("GET", "/files/docs/client/miller", key) for key in (first, second)
            )
            assert [reply.status_code for reply in replies] == [200, 404]


def test_two_folders_of_one_commit_that_get_one_name_on_two_nodes_are_not_shared_as_one(tmp_path):
    with pair(tmp_path) as (a, b):
        for name in ("public", "secret"):
            a.put(f"/first/{name}/{name}")
        a.post("/files/copy", paths=["/first"], destination="/docs", exact=True)
        guest = accept(a, "/docs/public").key
        await_idle(a, b)
        pause(a, b, is_paused=True)
        for node, name in ((a, "public"), (b, "secret")):
            node.request_json("PATCH", f"/files/docs/{name}", json={"to": "/docs/new"})
        pause(a, b, is_paused=False)
        await_idle(a, b)
        for node in (a, b):
            assert node.read("/docs/new/secret")
            assert node.request("GET", "/files/docs/new/secret", guest).status_code == 404


@pytest.mark.parametrize(
    ("old", "new", "merged"), [("docs/new", "docs/next", "docs/next"), ("docs", "all", "all/new")]
)
def test_renaming_two_merged_folders_takes_along_only_the_shares_of_both(
    tmp_path, old, new, merged
):
    def share(path):
        link = a.post("/auth/keys", public_link={"path": path})["url"].rpartition("/")[2]
        return [(f"/files/{merged}", accept(a, path).key), (f"/s/{link}", None)]

    with pair(tmp_path) as (a, b):
        for name in ("public", "secret"):
            a.put(f"/docs/{name}/{name}")
            time.sleep(0.01)
        shares = share("/docs/public")
        await_idle(a, b)
        pause(a, b, is_paused=True)
        for node, name in ((a, "public"), (b, "secret")):
            node.request_json("PATCH", f"/files/docs/{name}", json={"to": "/docs/new"})
        pause(a, b, is_paused=False)
        await_idle(a, b)
        shares += share("/docs/new")
        a.request_json("PATCH", f"/files/{old}", json={"to": f"/{new}"})
        await_idle(a, b)
        for node in (a, b):
            replies = (node.request("GET", f"{folder}/secret", key) for folder, key in shares)
            assert [reply.is_success for reply in replies] == [False, False, True, True]


def test_a_deletion_that_crosses_an_archiving_is_not_in_the_history_of_the_successor(tmp_path):
    with pair(tmp_path) as (a, b):
        a.put("/docs/client/miller")
        await_idle(a, b)
        pause(a, b, is_paused=True)
        a.request_json("PATCH", "/files/docs/client", json={"to": "/docs/archive"})
        a.put("/docs/client/novak")
        guest = accept(a, "/docs/client").key
        b.request("DELETE", "/files/docs/client/miller").raise_for_status()
        pause(a, b, is_paused=False)
        await_idle(a, b)
        for node in (a, b):
            history = node.request("GET", "/versions/history/docs/client/miller", guest)
            assert "content_hash" not in history.text
