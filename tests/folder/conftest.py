"""Fixtures: a folder and its ledger for disk tests, and users and a node for sync tests."""

import asyncio
import inspect
import zlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack, nullcontext
from pathlib import Path
from random import Random

import pytest

from aeorsync.device.folder import transfers
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.options import Options
from aeorsync.runtime.concurrency import threads
from aeorsync.wire.limits import KIB
from tests.folder.scenarios import NO_DELETE_LIMIT, InProcessPerson, Person, PersonFactory
from tests.support.folders import slices
from tests.support.folders.local import ScannedFolder
from tests.support.nodes.hosts import Host
from tests.support.nodes.processes import NodeProcess
from tests.support.restricted import selection
from tests.support.timing.crews import InlineCrew

_RULE_MODULES = frozenset(
    (
        "test_concurrent_versions",
        "test_conflicts",
        "test_deletion_guard",
        "test_deselection",
        "test_desktop_trash",
        "test_device_grants",
        "test_empty_files",
        "test_exclusions",
        "test_file_identity",
        "test_fresh_start",
        "test_git",
        "test_ignoring",
        "test_key_rotation",
        "test_keys",
        "test_local_state",
        "test_merge_policy",
        "test_missing_files",
        "test_mode_changes",
        "test_modes",
        "test_private",
        "test_restricted_disks",
        "test_server_rollback",
        "test_status",
        "test_withholding",
    )
)
"""Modules that test what a pass decides. The others also test how its threads work together."""


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Run some tests also with the restrictions of Windows and of macOS."""
    selection.add_variants(metafunc)


@pytest.fixture(autouse=True)
def restricted_system(request: pytest.FixtureRequest) -> Iterator[None]:
    system = getattr(request, "param", None)
    with selection.running_on(system, request) if system else nullcontext():
        yield


@pytest.fixture(autouse=True)
def _rules_without_threads(request: pytest.FixtureRequest) -> Iterator[None]:
    """Make blocking calls in the event loop, which halves the cost of a pass.

    Async tests, which watch folders, keep their threads, and so do those that use `real_threads`.
    """
    is_inline = (
        request.path.stem in _RULE_MODULES
        and not inspect.iscoroutinefunction(request.function)
        and "real_threads" not in request.fixturenames
    )
    with threads.use_worker_pool(InlineCrew()) if is_inline else nullcontext():
        yield


@pytest.fixture
def real_threads() -> None:
    """Keep the worker threads in a test of a rule module, so that a call may wait for another."""


@pytest.fixture
def whole_plans() -> Iterator[None]:
    """Ignore ``TEST_SLICES`` in a test that counts the passes, requests or commits of a sync."""
    with slices.of_size(None):
        yield


@pytest.fixture
def world(tmp_path: Path) -> Iterator[ScannedFolder]:
    """A folder and its ledger, without a server."""
    world = ScannedFolder(tmp_path)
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


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """A node that the tests of a module share, so it also stores their chunks."""
    with NodeProcess(tmp_path_factory.mktemp("engine") / "node") as process:
        yield process


@pytest.fixture
def person(node: NodeProcess, tmp_path: Path, request: pytest.FixtureRequest) -> PersonFactory:
    """Return a factory of folders that sync with a remote path unique to this test."""
    remote = f"/{tmp_path.name}-{zlib.crc32(request.node.nodeid.encode())}"
    return lambda who, options=NO_DELETE_LIMIT: Person(tmp_path / who, node, remote, options)


@pytest.fixture
def a(person: PersonFactory) -> Person:
    return person("a")


@pytest.fixture
def b(person: PersonFactory) -> Person:
    return person("b")


@pytest.fixture
def c(person: PersonFactory) -> Person:
    return person("c")


@pytest.fixture
def big(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> bytes:
    """Return bytes that no node has yet, and lower the limits to split their transfer."""
    monkeypatch.setattr(transfers, "INITIAL_REQUEST_BYTES", 256 * KIB)
    monkeypatch.setattr(transfers, "MAX_REQUEST_BYTES", 512 * KIB)
    monkeypatch.setattr("aeorsync.device.folder.disk.file_content._READ_BLOCK_SIZE", 512 * KIB)
    monkeypatch.setattr("aeorsync.device.folder.download.large_files._READ_BLOCK_SIZE", 512 * KIB)
    return Random(request.node.nodeid).randbytes(3_000_000)


@pytest.fixture
def loop() -> Iterator[asyncio.Runner]:
    """The event loop that runs the in-process nodes of a test."""
    with asyncio.Runner() as runner:
        yield runner


@pytest.fixture
def hosts(tmp_path: Path, loop: asyncio.Runner) -> Iterator[Callable[..., Host]]:
    """Return a function that starts the in-process node with a given number."""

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
def hosted(tmp_path: Path, host: Host, loop: asyncio.Runner) -> PersonFactory:
    """Like `person`, but with default options and a node that no other test uses."""
    return lambda who: InProcessPerson(tmp_path / who, host, Options(), loop)
