"""The grants of a device in real clusters: replication, search and joining."""

from pathlib import Path
from urllib.parse import urlsplit

from tests.support.commands.machines import accept
from tests.support.commands.processes import SOON
from tests.support.commands.search import find, paths
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, have_same_tree, pair


def status(node: NodeProcess, url: str, key: str | None = None) -> int:
    with node.client(key) as client:
        return client.get(url).status_code


def test_cluster_search_covers_every_folder_of_a_device_and_no_other(nodes: Pair) -> None:
    a, b = nodes
    for path in ("/notes/a.txt", "/photos/b.txt", "/taxes/c.txt"):
        a.put(path, b"a word")
    key = accept(a, "/photos", accept(a, "/notes").key).key
    find(a, "word", nodes="all")  # the first search creates the indexes
    await_idle(a, b)
    assert all(len(paths(find(one, "word"))) == 3 for one in (a, b))
    assert sorted(paths(find(a, "word", key))) == ["/notes/a.txt", "/photos/b.txt"]
    found = find(a, "word", key, nodes="all")
    assert sorted(paths(found)) == ["/notes/a.txt", "/photos/b.txt"]
    assert all(item["score"] > 1 / 61 for item in found["items"])  # both nodes found each


def test_what_a_device_made_on_a_node_that_missed_the_revocation_ends_on_all_nodes(
    tmp_path: Path,
) -> None:
    with pair(tmp_path, *SOON) as (a, b):
        a.put("/notes/a")
        a.put("/photos/a")
        laptop = accept(a, "/notes")
        await_idle(a, b)
        assert have_same_tree(a, b)
        b.stop()
        a.request_json("DELETE", f"/devices/{laptop.key_id}")
        a.stop()
        b.start()
        assert accept(b, "/photos", laptop.key).key == laptop.key
        spare, link = (
            b.request_json("POST", "/auth/keys", key=laptop.key, json=body)
            for body in (
                {"rules": [{"/notes/**": "-r--l---"}]},
                {"public_link": {"path": "/photos/a"}},
            )
        )
        uses = [("/files/photos/a", laptop.key), ("/files/notes/a", spare["key"])]
        uses.append((urlsplit(link["url"]).path, ""))
        assert all(status(b, *use) < 400 for use in uses)
        a.start()
        await_idle(a, b)
        assert have_same_tree(a, b)
        assert all(status(node, *use) in {401, 404, 410} for node in (a, b) for use in uses)


def test_joining_another_cluster_lists_the_devices_that_it_locks_out(tmp_path: Path) -> None:
    with (
        NodeProcess(tmp_path / "home", *SOON) as home,
        NodeProcess(tmp_path / "far", *SOON) as far,
    ):
        accept(home, "/photos", accept(home, "/notes").key)
        accept(home, "/notes", name="phone")
        home.request_json("DELETE", f"/devices/{accept(home, '/notes', name='sold').key_id}")
        warning = "devices until they are invited again: laptop, phone."
        body = {"address": far.url, "key": far.key}
        with home.client() as client:
            refused = client.post("/sync/joining", json=body).json()
            assert refused["code"] == "WOULD_MERGE"
            assert any(line.endswith(warning) for line in refused["lines"])
            joined = client.post("/sync/joining", json=body | {"merge": True}).json()
        assert joined["warning"].endswith(warning)
