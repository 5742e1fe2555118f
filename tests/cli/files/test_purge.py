"""``aeorsync purge --status`` shows the progress of each node."""

from aeorsync.cli.files import purge
from tests.support.messages import assert_mentions


def test_the_status_fits_80_columns_however_many_nodes_are_not_done() -> None:
    node = {"node_id": 1, "done": False, "is_linked": False, "left": None}
    nodes = [
        {**node, "name": "office"},
        {**node, "name": "cellar"},
        {**node, "name": "attic", "is_linked": True, "left": "it waits for the deletions, " * 4},
    ]
    item = {"path": "/notes/private/passwords of 2026.txt", "purged_at": 1, "entries": 12}
    lines = [str(line) for line in purge._render_purge_list({"items": [{**item, "nodes": nodes}]})]
    assert max(map(len, lines)) <= 80
    assert lines[1].endswith("/notes/private/passwords of 2026.txt")
    assert_mentions(lines[3], "office", "offline", "will purge")


def test_a_long_wait_names_the_node_and_a_transfer_without_a_terminal(monkeypatch, capsys) -> None:
    node = {"name": "attic", "done": False, "is_linked": True, "left": None}
    reply = {"items": [{"id": "1", "nodes": [node]}]}
    monkeypatch.setattr(purge, "fetch_purges", lambda _: reply)
    monkeypatch.setattr(purge, "_POLL_INTERVAL_S", 0)
    purge.wait_for_purge(None, "1")
    out, err = capsys.readouterr()
    assert_mentions(" ".join(err.split()), "Waiting", "attic", "transfer")
    assert (out, err.count("attic")) == ("", 1)
