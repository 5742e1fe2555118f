"""Searches a node that runs as a process."""

from typing import Any

from tests.support.nodes.processes import NodeProcess


def find(node: NodeProcess, words: str, key: str | None = None, **query: str) -> Any:
    return node.request_json("GET", "/search", key=key, params={"q": words, **query})


def paths(found: dict[str, Any]) -> list[str]:
    return [item["entry"]["path"] for item in found["items"]]
