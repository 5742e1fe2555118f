"""The addresses of a cluster, with real nodes on loopback."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.processes import Run
from tests.support.loopback.ports import free_port
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until

AUTO = ("--tls", "auto")
Cluster = tuple[NodeProcess, NodeProcess]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("addresses")
    with NodeProcess(folder / "a", *AUTO, "--name", "nas") as a:
        joining = (*AUTO, "--name", "far", "--fingerprint", a.fingerprint or "")
        with a.start_peer(folder / "b", *joining) as b:
            await_idle(a, b)
            yield a, b


def urls(node: NodeProcess) -> dict[str, str]:
    return {one["url"]: one["node"] for one in node.get("/addresses")["items"]}


def add(node: NodeProcess, url: str) -> Any:
    return node.request_json("POST", "/addresses", json={"url": url})


def remove(node: NodeProcess, url: str) -> None:
    node.request_json("DELETE", "/addresses", params={"url": url})


@contextmanager
def event_types(node: NodeProcess, key: str, **query: Any) -> Iterator[Iterator[str]]:
    """Provide the types of the events that a key receives from now on."""
    with node.client(key) as client, client.stream("GET", "/system/events", params=query) as reply:
        lines = reply.iter_lines()
        next(lines)  # the stream has started
        yield (line.removeprefix("event: ") for line in lines if line.startswith("event: "))


def test_nodes_of_this_version_have_the_role_full(cluster: Cluster) -> None:
    for node in cluster:
        wait_until(
            lambda node=node: (
                [one["role"] for one in node.get("/addresses")["nodes"]] == ["full"] * 2
            )
        )


def test_an_added_address_belongs_to_the_node_that_answers_and_any_node_removes_it(
    cluster: Cluster,
) -> None:
    a, b = cluster
    reply = add(a, b.url)
    assert (reply["node_id"], reply["warning"]) == (b.node_id, None)
    await_idle(a, b)
    assert urls(b).get(b.url) == "far"
    remove(b, b.url)
    await_idle(a, b)
    assert b.url not in urls(a)


def test_an_address_that_is_silent_or_of_another_cluster_is_added_with_a_warning(
    cluster: Cluster, tmp_path_factory: pytest.TempPathFactory
) -> None:
    a, _ = cluster
    with NodeProcess(tmp_path_factory.mktemp("other") / "data", *AUTO) as other:
        silent = f"https://127.0.0.1:{free_port()}"
        for url, words in (silent, "does not answer"), (other.url, "not a node"):
            assert words in add(a, url)["warning"]
            assert urls(a)[url] == "nas"
            remove(a, url)


def test_a_limited_key_is_notified_of_an_address_added_on_another_node(cluster: Cluster) -> None:
    a, b = cluster
    key = a.post("/auth/keys", rules=[{"/notes/**": "-r--l---"}, {"**": "--------"}])["key"]
    with event_types(a, key, events="addresses,entries_created", path_prefix="/notes") as events:
        add(b, a.url)
        assert next(events) == "addresses"
        assert a.url in urls(a)
    remove(a, a.url)


def test_a_stream_for_one_folder_gets_no_address_event_unless_it_asks(cluster: Cluster) -> None:
    a, key = cluster[0], cluster[0].key or ""
    with (
        event_types(a, key, path_prefix="/notes") as in_folder,
        event_types(a, key, events="addresses") as named,
    ):
        add(a, a.url)
        assert next(named) == "addresses"
        a.put("/notes/a")
        assert next(in_folder) == "entries_created"
    remove(a, a.url)


def test_the_commands_add_list_and_remove_an_address(run: Run) -> None:
    done = run("addresses", "add", "home.example.org")
    assert b"Added https://home.example.org:6830" in done.stdout
    assert b"--tls auto" in done.stderr
    assert b"https://home.example.org:6830" in run("addresses", "list").stdout
    [item] = json.loads(run("addresses", "list", "--json").stdout)["items"]
    assert (item["url"], item["source"]) == ("https://home.example.org:6830", "added")
    assert b"not encrypted" in run("addresses", "add", "http://a.example", code=Exit.USAGE).stderr
    run("addresses", "remove", "home.example.org")
    run("addresses", "remove", "home.example.org", code=Exit.NOT_FOUND)
    assert b"no addresses" in run("addresses", "list").stdout
