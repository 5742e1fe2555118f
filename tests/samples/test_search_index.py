"""The current code reuses a release's search index and returns the same results."""

import sqlite3
from contextlib import closing
from typing import Any

from tests.samples.opening import differences
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.storage.samples import Sample, of_kind

pytestmark = of_kind("search")


def test_an_index_gives_the_same_results_and_is_not_rebuilt(sample: Sample) -> None:
    before = rows_of(sample)
    with NodeProcess(sample.node) as node:
        node.key = sample.facts["key"]
        found(node, "harvest")
        said = {path: node.request_json("GET", path) for path in sample.answers}
        assert list(differences(sample.answers, said)) == []
        failures = node.get("/sync/status")["search"]["failures"]
        assert [one["path"] for one in failures] == ["/office/broken.odt"]
        assert node.stop() == 0
    assert rows_of(sample) == before


def test_an_index_follows_new_changes(node: NodeProcess) -> None:
    assert found(node, "pears") == {"/plan.txt", "/copy.txt", "/office/letter.docx"}
    node.put("/plan.txt", b"only plums")
    node.delete("/office/letter.docx")
    node.put("/new.txt", b"more pears")
    assert found(node, "pears") == {"/copy.txt", "/new.txt"}
    assert found(node, "plums") == {"/plan.txt"}


def found(node: NodeProcess, words: str) -> set[str]:
    """The paths that a search finds once the index is complete."""
    wait_until(lambda: node.get("/search", q=words)["indexed"] == 1)
    return {item["entry"]["path"] for item in node.get("/search", q=words)["items"]}


def rows_of(sample: Sample) -> list[list[Any]]:
    """The format number and rows of the index. A rebuilt one has other row ids."""
    queries = ("PRAGMA user_version", "SELECT * FROM entries", "SELECT * FROM texts")
    with closing(sqlite3.connect(sample.node / "search.sqlite3")) as index:
        return [index.execute(query).fetchall() for query in queries]
