"""The blocking client has exactly the same methods and errors as the async client."""

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from multiprocessing import get_context
from pathlib import Path

import pytest

import aeorsync
from aeorsync.client import AsyncClient, Client
from aeorsync.errors import BadRequestError, PreconditionError
from tests.support.nodes.processes import NodeProcess
from tests.support.seeded import seeded_bytes


def test_several_threads_may_use_one_client(client: Client) -> None:
    with ThreadPoolExecutor(8) as threads:
        assert list(threads.map(client.exists, ["/"] * 8)) == [True] * 8


def test_closing_twice_is_harmless(node: NodeProcess) -> None:
    client = Client(node.url, node.key)
    client.close()
    client.close()


def test_client_is_imported_lazily_and_need_not_be_closed(
    node: NodeProcess,
) -> None:
    program = "import aeorsync, sys; assert 'httpx' not in sys.modules; "
    program += f"aeorsync.Client({node.url!r}, {node.key!r}).stat('/')"
    subprocess.run([sys.executable, "-c", program], check=True, timeout=20)
    assert (aeorsync.Client, aeorsync.AsyncClient) == (Client, AsyncClient)
    with pytest.raises(AttributeError, match="Nobody"):
        _ = aeorsync.Nobody


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")
def test_forked_process_can_keep_using_the_client(client: Client, folder: str) -> None:
    client.put(f"{folder}/a", b"before")
    with client.open(f"{folder}/a") as file:
        child = os.fork()
        if not child:
            try:
                with pytest.raises(RuntimeError, match="another process"):
                    file.read()
                client.put(f"{folder}/child", client.read(f"{folder}/a"))
                client.close()
            except BaseException:  # noqa: BLE001  # the child must not continue the test run
                os._exit(1)
            os._exit(0)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        assert file.read() == b"before"
    assert client.read(f"{folder}/child") == b"before"


def test_a_progress_callback_may_use_the_client(
    client: Client, folder: str, tmp_path: Path
) -> None:
    body = seeded_bytes(1_500_000)
    told: list[int] = []

    def note(done: int, _of: int | None) -> None:
        client.put(f"{folder}/progress", str(done).encode())
        told.append(done)

    client.put(f"{folder}/big", body, progress=note)
    client.get(f"{folder}/big", tmp_path / "big", progress=note)
    assert told[-1] == len(body)
    assert client.read(f"{folder}/progress") == str(len(body)).encode()

    def fail(*_: object) -> None:
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        client.put(f"{folder}/big2", seeded_bytes(1_500_000), progress=fail)


def test_open_files_and_streams_do_not_block_other_calls(client: Client, folder: str) -> None:
    client.put(f"{folder}/big", seeded_bytes(8_000_000))
    with ExitStack() as held:
        for _ in range(20):
            file = held.enter_context(client.open(f"{folder}/big"))
            assert file.read(1)
            events = client.events(["connected"])
            held.callback(events.close)
            next(events)
        assert client.exists(f"{folder}/big")


def test_common_argument_types_are_accepted_and_invalid_ones_reported(
    node: NodeProcess, client: Client, folder: str, tmp_path: Path
) -> None:
    client.put(f"{folder}/a", b"text")
    client.get(f"{folder}/a", str(tmp_path / "a"))
    assert (tmp_path / "a").read_bytes() == b"text"
    with Client(node.url, f"{node.key}\n") as other:
        assert other.exists(f"{folder}/a")
    with pytest.raises(BadRequestError, match="characters"):
        Client(node.url, "kéy")
    with pytest.raises(BadRequestError, match="start it with http://"):
        Client(f"localhost:{node.port}", node.key)


def test_a_single_string_is_treated_as_one_path(client: Client, folder: str) -> None:
    client.put(f"{folder}/a", b"a")
    assert client.copy(f"{folder}/a", f"{folder}/b").copied == [f"{folder}/b/a"]


def test_a_path_with_dot_components_is_not_normalized_to_another_path(
    client: Client, folder: str
) -> None:
    client.put(f"{folder}/a/b", b"b")
    client.snapshot("kept")
    for dots in ("..", ".", "x/../..", "../../../versions/snapshots/kept"):
        for act in (client.read, client.stat, partial(client.delete, recursive=True)):
            with pytest.raises(BadRequestError, match=r"'\.\.'"):
                act(f"{folder}/a/{dots}")
        with pytest.raises(BadRequestError, match=r"'\.\.'"):
            client.call("DELETE", f"/files{folder}/a/{dots}?recursive=true")
    assert client.read(f"{folder}/a/b") == b"b"
    assert client.read(f"{folder}/a/b", snapshot="kept") == b"b"


def test_patch_changes_parts_of_a_json_document(client: Client, folder: str) -> None:
    path = f"{folder}/settings.json"
    first = client.patch(path, {"theme": "light", "old": 1.50})
    client.patch(path, {"theme": "dark", "old": None}, if_match=first.etag)
    assert json.loads(client.read(path)) == {"theme": "dark"}
    with pytest.raises(PreconditionError):
        client.patch(path, {"theme": "light"}, if_match=first.etag)


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")
def test_client_can_be_passed_to_a_process_pool(client: Client, folder: str) -> None:
    client.put(f"{folder}/a", b"a")
    for method in ("fork", "spawn"):
        with get_context(method).Pool(1) as pool:
            assert pool.map(client.exists, [f"{folder}/a", f"{folder}/b"]) == [True, False]
            # Terminating a multiprocessing pool instead occasionally hangs.
            pool.close()
            pool.join()


def test_the_root_cannot_be_deleted(client: Client) -> None:
    with pytest.raises(BadRequestError, match="delete its contents"):
        client.delete("/", recursive=True)


def test_the_size_of_a_read_can_be_given_by_name(client: Client, folder: str) -> None:
    client.put(f"{folder}/a", b"0123456789")
    with client.open(f"{folder}/a") as file:
        assert file.read(size=4) == b"0123"
