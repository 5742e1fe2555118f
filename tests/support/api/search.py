"""A node that indexes in the test's process, and a client that searches it."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from aeorsync.node.search import service
from aeorsync.node.search.service import SearchService
from tests.api.api_requests import put
from tests.support.api.nodes import NodeClient, running
from tests.support.storage.search import InProcessIndexer


class Searcher(NodeClient):
    """A node that searches."""

    def __init__(self, runner: asyncio.Runner, folder: Path) -> None:
        self.context = running(folder)
        super().__init__(runner, runner.run(self.context.__aenter__()))
        node = self.here.node
        found = SearchService(node.repository, node.bus, node.wall, folder)
        object.__setattr__(node, "search", found)
        self.task = runner.get_loop().create_task(found.run())
        self.search = found

    def put(self, *paths: str, text: str = "") -> None:
        for path in paths:
            put(self, path, (text or f"text of {path}").encode())

    def find(self, words: str, token: str | None = None, **query: object) -> dict[str, Any]:
        return self.json("GET", "/search", params={"q": words, **query}, token=token)

    def paths(self, words: str, token: str | None = None, **query: object) -> list[str]:
        return [item["entry"]["path"] for item in self.find(words, token, **query)["items"]]

    def close(self) -> None:
        self.search.close()
        self.task.cancel()
        self.run(self.context.__aexit__(None, None, None))


@pytest.fixture(autouse=True)
def _in_this_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "IndexerProcess", InProcessIndexer)
    monkeypatch.setattr(service, "CATCH_UP_TIMEOUT_S", 20.0)
    monkeypatch.setattr(service, "FIRST_SEARCH_TIMEOUT_S", 20.0)
    monkeypatch.setattr(service, "BUSY_PAUSE_FACTOR", 0.0)


@pytest.fixture
def node(loop: asyncio.Runner, tmp_path: Path) -> Iterator[Searcher]:
    made = Searcher(loop, tmp_path)
    yield made
    made.close()
