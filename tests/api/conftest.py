"""A node in this process, and clients that call it without a socket."""

import asyncio
import os
from collections.abc import (
    Callable,
    Iterator,
)
from contextlib import AbstractAsyncContextManager, ExitStack
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.api.api_requests import assert_no_commits, put_files, put_symlink, snapshot
from tests.api.streams import ServedNode, serve_node
from tests.support.api.nodes import (
    NodeClient,
    RunningNode,
    Start,
    loop,
    run_node_with_client,
    running,
)
from tests.support.plugins.prerequisites import DOES_NOT_APPLY
from tests.support.storage import repositories
from tests.support.storage.postgres import PostgresServer, running_postgres
from tests.support.storage.shared_stores import SharedStores

__all__ = ["loop"]


MakeNode = Callable[..., AbstractAsyncContextManager[RunningNode]]


@pytest.fixture(scope="session")
def postgres() -> Iterator[PostgresServer]:
    """A PostgreSQL for all tests of this process."""
    with running_postgres() as server:
        yield server


@pytest.fixture(autouse=True)
def kept_in(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """The kind of store that `open_repository` opens."""
    kind = getattr(request, "param", os.environ.get("TEST_STORE", "embedded"))
    if kind == "embedded":
        yield kind
        return
    with SharedStores(request.getfixturevalue("postgres")) as stores:
        monkeypatch.setattr(repositories, "make_store", stores.open)
        yield kind


@pytest.fixture
def in_folder(kept_in: str) -> None:
    """For tests that look into the files of a data folder."""
    if kept_in != "embedded":
        pytest.skip(f"{DOES_NOT_APPLY}only a data folder has such files")


@pytest.fixture
def make_node() -> MakeNode:
    """`running`, for tests that need several nodes or a differently configured node."""
    return running


@pytest.fixture
def start(loop: asyncio.Runner, tmp_path: Path) -> Iterator[Start]:
    """Return a function that starts a custom node. It takes the arguments of `running`."""
    with ExitStack() as stack:
        yield lambda folder=tmp_path, **more: stack.enter_context(
            run_node_with_client(loop, folder, **more)
        )


@pytest.fixture
def call(loop: asyncio.Runner, tmp_path: Path) -> Iterator[NodeClient]:
    """A node of its own, called as root: ``call("GET", "/files/a.txt")``."""
    with run_node_with_client(loop, tmp_path) as browser:
        yield browser


@pytest.fixture
def few_tries(start: Start) -> NodeClient:
    """A node that allows three logins or hellos per key and ten failures per address."""
    with patch.multiple(
        "aeorsync.wire.limits", MAX_LOGINS=3, MAX_INVITATION_ATTEMPTS=3, MAX_ADDRESS_LOGINS=10
    ):
        return start()


@pytest.fixture(scope="module")
def _node_of_module(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeClient]:
    with (
        asyncio.Runner() as runner,
        run_node_with_client(runner, tmp_path_factory.mktemp("node")) as browser,
    ):
        yield browser


@pytest.fixture
def common(request: pytest.FixtureRequest, kept_in: str) -> NodeClient:
    """Like `call`, but one node per module, for tests that do not affect each other."""
    return request.getfixturevalue("_node_of_module" if kept_in == "embedded" else "call")


@pytest.fixture
def there(call: NodeClient) -> Iterator[ServedNode]:
    """The node of `call` behind a socket, for async tests."""
    context = serve_node(call.here)
    yield call.run(context.__aenter__())
    call.run(context.__aexit__(None, None, None))


def _add_sample_tree(call: NodeClient) -> NodeClient:
    put_files(call, "/a", "/d/e")
    put_symlink(call, "/l", "a")
    snapshot(call, "kept")
    put_files(call, "/b")
    assert call("POST", "/versions/forks", json={"name": "apart"}).status_code == 201
    return call


@pytest.fixture(scope="session")
def furnished(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeClient]:
    folder = tmp_path_factory.mktemp("still")
    with (
        asyncio.Runner(loop_factory=asyncio.new_event_loop) as loop,
        run_node_with_client(loop, folder) as call,
    ):
        yield _add_sample_tree(call)


@pytest.fixture
def still(request: pytest.FixtureRequest, kept_in: str) -> Iterator[NodeClient]:
    """A node that many tests share: a test that changes it fails.

    It has the files ``/a``, ``/b`` and ``/d/e``, a symlink ``/l`` to ``/a``, a snapshot ``kept``
    from before ``/b``, and a fork ``apart``.
    """
    find = request.getfixturevalue
    call = find("furnished") if kept_in == "embedded" else _add_sample_tree(find("call"))
    with assert_no_commits(call):
        yield call
