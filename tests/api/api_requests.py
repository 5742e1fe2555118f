"""Helpers for the requests that API tests commonly send to a node."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from httpx import Response

if TYPE_CHECKING:
    from tests.support.api.nodes import NodeClient

_OURS = {"base": "x-aeorsync-base", "mode": "x-aeorsync-mode", "mtime": "x-aeorsync-mtime"}


def put(call: NodeClient, path: str, data: bytes = b"x", **fields: str) -> Response:
    """Store a file; ``fields`` are headers, as ``if_match``, ``base``, ``mode`` or ``mtime``."""
    headers = {_OURS.get(name, name.replace("_", "-")): text for name, text in fields.items()}
    reply = call("PUT", f"/files{path}", content=data, headers=headers)
    assert reply.status_code == 201, reply.text
    return reply


def put_files(call: NodeClient, *paths: str) -> None:
    """Store files that hold their own paths."""
    for path in paths:
        put(call, path, path.encode())


def put_symlink(call: NodeClient, path: str, target: str) -> None:
    assert call("PUT", f"/links{path}", json={"target": target}).status_code == 201


def snapshot(call: NodeClient, name: str) -> dict[str, Any]:
    reply = call("POST", "/versions/snapshots", json={"name": name})
    assert reply.status_code == 201, reply.text
    return reply.json()


def listed_paths(call: NodeClient, folder: str = "", **query: Any) -> list[str]:
    """The paths in a listing."""
    return [item["path"] for item in call.json("GET", f"/files{folder}", params=query)["items"]]


def pages(ask: Callable[[Any], Response], after: str | None = "") -> Iterator[Any]:
    """Yield each page of a response. ``ask`` receives the previous page's ``next``."""
    while True:
        page = ask(after).raise_for_status().json()
        yield page
        if (after := page["next"]) is None:
            return


def status_and_code(reply: Response) -> tuple[int, str]:
    return reply.status_code, reply.json()["code"]


def basic_auth_header(password: str, user: bytes = b"me") -> dict[str, str]:
    return {"authorization": f"Basic {b64encode(user + b':' + password.encode()).decode()}"}


def advance_clock(call: NodeClient, seconds: int) -> int:
    """Advance the node's clock and return the new time."""
    call.here.wait(seconds * 1000)
    return call.here.node.wall.now_ms()


def corrupt_pack(folder: Path, at: int) -> None:
    """Flip a bit in the pack of a data folder."""
    [pack] = (folder / "packs").glob("*.pack")
    data = bytearray(pack.read_bytes())
    data[at] ^= 1
    pack.write_bytes(data)


@contextmanager
def assert_no_commits(call: NodeClient) -> Iterator[None]:
    """Fail if anything is committed inside the block."""
    before = call.here.node.repository.head
    yield
    assert call.here.node.repository.head == before, "the node was changed"
