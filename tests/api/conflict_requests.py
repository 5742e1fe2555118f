"""Helpers for creating, listing and resolving conflicts."""

from collections.abc import Sequence
from typing import Any

import httpx

from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import put


def create_conflict(
    call: NodeClient, *paths: str, texts: Sequence[bytes] = (b"loser", b"winner")
) -> None:
    """Write concurrent versions at /a or at the given paths. The last version wins."""
    for path in paths or ["/a"]:
        for text in texts:
            put(call.repository, path, text, base=())


def conflict_paths(call: NodeClient) -> list[str]:
    return [one["path"] for one in call.json("GET", "/sync/conflicts")["items"]]


def get_conflict(call: NodeClient, path: str = "/a") -> dict[str, Any]:
    return call.json("GET", f"/sync/conflicts{path}")


def resolve_conflict(
    call: NodeClient, path: str = "/a", token: str | None = None, **asked: Any
) -> httpx.Response:
    """Resolve the conflict at a path, or many conflicts if the path is empty."""
    return call("POST", f"/sync/conflicts{path}", json=asked, token=token)
