"""Short words for what tests ask of a node, and a node for those that change nothing."""

import asyncio
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, cast

import pytest
from httpx import Response

from tests.api.conftest import Browser, browsing

_OURS = {"base": "x-aeorsync-base", "mode": "x-aeorsync-mode", "mtime": "x-aeorsync-mtime"}


def put(call: Browser, path: str, data: bytes = b"x", **fields: str) -> Response:
    """Store a file; ``fields`` are headers, as ``if_match``, ``base``, ``mode`` or ``mtime``."""
    headers = {_OURS.get(name, name.replace("_", "-")): text for name, text in fields.items()}
    reply = call("PUT", f"/files{path}", content=data, headers=headers)
    assert reply.status_code == 201, reply.text
    return reply


def fill(call: Browser, *paths: str) -> None:
    """Store files that hold their own paths."""
    for path in paths:
        put(call, path, path.encode())


def link(call: Browser, path: str, target: str) -> None:
    assert call("PUT", f"/links{path}", json={"target": target}).status_code == 201


def snapshot(call: Browser, name: str) -> dict[str, Any]:
    reply = call("POST", "/versions/snapshots", json={"name": name})
    assert reply.status_code == 201, reply.text
    return cast("dict[str, Any]", reply.json())


def listed(call: Browser, folder: str = "", **query: Any) -> list[str]:
    """The paths in a listing."""
    reply = call("GET", f"/files{folder}", params=query)
    assert reply.status_code == 200, reply.text
    return [item["path"] for item in reply.json()["items"]]


def pages(ask: Callable[[Any], Response], after: str | None = "") -> Iterator[Any]:
    """Each page of an answer; ``ask`` is told what the page before has named as ``next``."""
    while True:
        page = ask(after).raise_for_status().json()
        yield page
        if (after := page["next"]) is None:
            return


def problem(reply: Response) -> tuple[int, str]:
    return reply.status_code, reply.json()["code"]


def basic(password: str, user: bytes = b"me") -> dict[str, str]:
    return {"authorization": f"Basic {b64encode(user + b':' + password.encode()).decode()}"}


def later(call: Browser, seconds: int) -> int:
    """Let time pass; return what the clock says then."""
    call.here.wait(seconds * 1000)
    return call.here.node.wall.now_ms()


def damage(folder: Path, at: int) -> None:
    """Flip a bit in the pack of a data folder."""
    [pack] = (folder / "packs").glob("*.pack")
    data = bytearray(pack.read_bytes())
    data[at] ^= 1
    pack.write_bytes(data)


@contextmanager
def unchanged(call: Browser) -> Iterator[None]:
    """Fail if anything is committed meanwhile."""
    before = call.here.node.repository.head
    yield
    assert call.here.node.repository.head == before, "the node was changed"


def _furnish(call: Browser) -> Browser:
    fill(call, "/a", "/d/e")
    link(call, "/l", "a")
    snapshot(call, "kept")
    fill(call, "/b")
    assert call("POST", "/versions/forks", json={"name": "apart"}).status_code == 201
    return call


@pytest.fixture(scope="session")
def furnished(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    folder = tmp_path_factory.mktemp("still")
    with (
        asyncio.Runner(loop_factory=asyncio.new_event_loop) as loop,
        browsing(loop, folder) as call,
    ):
        yield _furnish(call)


@pytest.fixture
def still(request: pytest.FixtureRequest, kept_in: str) -> Iterator[Browser]:
    """A node that many tests share: a test that changes it fails.

    It has the files ``/a``, ``/b`` and ``/d/e``, a symlink ``/l`` to ``/a``, a snapshot ``kept``
    from before ``/b``, and a fork ``apart``.
    """
    find = request.getfixturevalue
    call = find("furnished") if kept_in == "embedded" else _furnish(find("call"))
    with unchanged(call):
        yield call
