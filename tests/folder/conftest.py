"""A folder with its ledger for the tests of the disk side, people and a node for the engine's."""

import asyncio
import zlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from random import Random

import pytest

from aeorsync.folder import transfers
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model.options import Options
from aeorsync.wire.limits import KIB
from tests.folder.stories import ANY, Hosted, Make, Person
from tests.support.folders import World
from tests.support.hosts import Host
from tests.support.nodes import NodeProcess


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    """A folder and its ledger, without a server."""
    world = World(tmp_path)
    yield world
    world.close()


@pytest.fixture
def root(tmp_path: Path) -> Iterator[SafeRoot]:
    """An empty folder."""
    (tmp_path / "folder").mkdir()
    with SafeRoot(tmp_path / "folder", "0123abcd") as root:
        yield root


@pytest.fixture
def ledger(tmp_path: Path) -> Iterator[Ledger]:
    with Ledger(tmp_path / "ledger.sqlite3") as ledger:
        yield ledger


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """One for all tests: it has the chunks of the others, too."""
    with NodeProcess(tmp_path_factory.mktemp("engine") / "node") as process:
        yield process


@pytest.fixture
def person(node: NodeProcess, tmp_path: Path, request: pytest.FixtureRequest) -> Make:
    """Makes folders that are kept equal to a path of this test's own."""
    remote = f"/{tmp_path.name}-{zlib.crc32(request.node.nodeid.encode())}"
    return lambda who, options=ANY: Person(tmp_path / who, node, remote, options)


@pytest.fixture
def a(person: Make) -> Person:
    return person("a")


@pytest.fixture
def b(person: Make) -> Person:
    return person("b")


@pytest.fixture
def c(person: Make) -> Person:
    return person("c")


@pytest.fixture
def big(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> bytes:
    """Bytes that no node has yet, and limits so low that they travel in many pieces."""
    monkeypatch.setattr(transfers, "INITIAL_REQUEST_BYTES", 256 * KIB)
    monkeypatch.setattr(transfers, "MAX_REQUEST_BYTES", 512 * KIB)
    monkeypatch.setattr("aeorsync.folder.disk.file_content._PIECE", 512 * KIB)
    monkeypatch.setattr("aeorsync.folder.download.large_files._PIECE", 512 * KIB)
    return Random(request.node.nodeid).randbytes(3_000_000)


@pytest.fixture
def loop() -> Iterator[asyncio.Runner]:
    """Where the hosts of a test run."""
    with asyncio.Runner() as runner:
        yield runner


@pytest.fixture
def hosts(tmp_path: Path, loop: asyncio.Runner) -> Iterator[Callable[..., Host]]:
    """Starts nodes in this process, by their numbers."""

    def start(number: int, **more: object) -> Host:
        host = Host(tmp_path / f"node{number}", number, **more)
        loop.run(host.start())
        stack.callback(lambda: loop.run(host.stop()))
        return host

    with ExitStack() as stack:
        yield start


@pytest.fixture
def host(hosts: Callable[..., Host]) -> Host:
    return hosts(1)


@pytest.fixture
def hosted(tmp_path: Path, host: Host, loop: asyncio.Runner) -> Make:
    """Like `person`, with the usual options and a node that the test has for itself."""
    return lambda who: Hosted(tmp_path / who, host, Options(), loop)
