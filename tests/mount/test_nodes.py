"""The node table stays within its memory limit, and still knows every node."""

from contextlib import closing

from aeorsync.device.mount import nodes
from aeorsync.device.mount.cold_nodes import ColdNodes
from aeorsync.device.mount.nodes import NodeTable, OpenHandle
from aeorsync.system.interface.fuse import ROOT_NODE


def look_up(table: NodeTable, name: str) -> int:
    row = name, 1, 0, 0, 0, name.encode(), "version"
    return table.add_lookup(table[ROOT_NODE], "", name, row).node


def test_nodes_on_disk_keep_their_numbers_names_and_lookup_counts(tmp_path, monkeypatch):
    monkeypatch.setattr(nodes, "MAX_NODES_IN_MEMORY", 10)
    with closing(ColdNodes(tmp_path / "nodes")) as cold:
        table = NodeTable(1, cold)
        opened = table[look_up(table, "open")]
        table.add_handle(OpenHandle(opened, is_writable=True))
        numbers = {name: look_up(table, name) for name in map(str, range(100))}
        assert len(table._files) <= 10
        assert {name: look_up(table, name) for name in numbers} == numbers
        table.move(table[ROOT_NODE], "0", table[ROOT_NODE], "1")
        assert (table[numbers["0"]].path, table[numbers["1"]].find_path()) == ("1", None)
        assert (table.at_path("open"), table.paths_open_for_writing()) == (opened, {"open"})
        for number in numbers.values():
            table.forget(number, 2)
        assert [name for name in numbers if table.at_path(name)] == []
        assert list(table._files) == [opened.number]


def test_nodes_stay_in_memory_if_the_disk_cannot_take_them(tmp_path, monkeypatch):
    monkeypatch.setattr(nodes, "MAX_NODES_IN_MEMORY", 10)
    table = NodeTable(1, ColdNodes(tmp_path / "missing" / "nodes"))
    numbers = [look_up(table, str(number)) for number in range(30)]
    assert [table[number].name for number in numbers] == list(map(str, range(30)))
