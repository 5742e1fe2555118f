"""The requests and expectations of AeorDB's desktop client are met by our server."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.aeordb.desktop_client import DesktopClient
from tests.support.nodes.processes import NodeProcess, wait_until

NAMES = ("a.txt", "deep/er/b.bin", "é ü.txt", "100%.txt", "no-content")


@pytest.fixture
def node(node: NodeProcess) -> NodeProcess:
    """A node without any files."""
    for item in node.get("/files/")["items"]:
        node.request_json("DELETE", f"/files{item['path']}?recursive=true")
    return node


def write(folder: Path, path: str, data: bytes) -> None:
    file = folder / path
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(data)


def tree(folder: Path) -> dict[str, bytes | str]:
    """Every file and symlink below a folder."""
    found: dict[str, bytes | str] = {}
    for here, folders, files in os.walk(folder):
        for name in (*folders, *files):
            file = Path(here, name)
            path = file.relative_to(folder).as_posix()
            if file.is_symlink():
                found[path] = f"-> {file.readlink()}"
            elif file.is_file():
                found[path] = file.read_bytes()
    return found


Make = Callable[..., DesktopClient]


@pytest.fixture
def desktop(node: NodeProcess, tmp_path: Path) -> Iterator[Make]:
    """A factory for desktop clients of the node, each with its own folder."""
    with ExitStack() as stack:

        def make(name: str, key: str | None = None) -> DesktopClient:
            made = DesktopClient(tmp_path / name, node.url, key or node.key or "")
            stack.callback(made.close)
            return made

        yield make


def test_two_folders_converge_over_several_passes(desktop: Make) -> None:
    a, b = desktop("a"), desktop("b")
    assert a.is_reachable()
    for name in NAMES:
        write(a.folder, name, b"" if name == "no-content" else name.encode() * 50_000)
    (a.folder / "link").symlink_to("deep/er/b.bin")
    write(b.folder, "from-b.txt", b"b")
    for client in (a, b, a):
        client.sync()
    assert tree(a.folder) == tree(b.folder)
    assert len(tree(a.folder)) == len(NAMES) + 2
    assert a.seen.failures == b.seen.failures == []
    assert a.browse("/deep") == [("er", 3)]
    assert {("a.txt", 2), ("link", 8)} < {*a.browse("/")}
    # Only symlinks are uploaded again, because the client uploads them on every pass.
    sent = len(a.seen.calls)
    a.sync()
    assert a.seen.calls[sent:] == [("POST", "/sync/diff"), ("PUT", "/links/link")]


def test_key_is_exchanged_for_a_token_and_also_works_as_the_bearer_itself(desktop: Make) -> None:
    a = desktop("a")
    assert not a.bearer.startswith("aeor_k_")
    raw = desktop("b")
    raw._bearer = raw.key  # as after a failed exchange
    write(raw.folder, "x", b"1")
    raw.sync()
    a.sync()
    assert tree(a.folder) == {"x": b"1"}
    assert raw.seen.failures == []


def test_edits_moves_and_deletions_are_synced(node: NodeProcess, desktop: Make) -> None:
    a, b = desktop("a"), desktop("b")
    for name in ("stay", "edit", "move", "gone"):
        write(a.folder, name, name.encode())
    # Sync a twice. Otherwise it downloads its own files over the next edits (a known quirk).
    for client in (a, b, a):
        client.sync()
    created = node.request("HEAD", "/files/move").headers["x-aeordb-created-at"]
    write(a.folder, "edit", b"edited")
    write(a.folder, "sub/.keep", b"k")
    (a.folder / "move").rename(a.folder / "sub" / "moved")
    (a.folder / "gone").unlink()
    a.sync()
    assert ("PATCH", "/files/move") in a.seen.calls
    assert ("DELETE", "/files/gone") in a.seen.calls
    b.sync()
    expected = {"stay": b"stay", "edit": b"edited", "sub/.keep": b"k", "sub/moved": b"move"}
    assert tree(a.folder) == tree(b.folder) == expected
    assert node.request("HEAD", "/files/sub/moved").headers["x-aeordb-created-at"] == created
    assert a.seen.failures == b.seen.failures == []


def test_running_clients_receive_each_others_changes_promptly(desktop: Make) -> None:
    with desktop("a") as a, desktop("b") as b:
        wait_until(lambda: a.seen.connects and b.seen.connects)
        write(a.folder, "live.txt", b"one")
        wait_until(lambda: tree(b.folder) == {"live.txt": b"one"} and a.has_pulled(b"one"))
        # An overwrite is reported as entries_created, the only event type the client handles for
        # it.
        heard = len(b.seen.events)
        write(a.folder, "live.txt", b"two!")
        wait_until(lambda: tree(b.folder) == {"live.txt": b"two!"} and a.has_pulled(b"two!"))
        kinds = [event["event_type"] for event in b.seen.events[heard:]]
        assert "entries_created" in kinds
        write(b.folder, "sub/back.txt", b"b")
        wait_until(lambda: len(tree(a.folder)) == 2 and b.has_pulled(b"b"))
        (a.folder / "live.txt").rename(a.folder / "sub" / "moved.txt")
        wait_until(lambda: tree(b.folder) == {"sub/back.txt": b"b", "sub/moved.txt": b"two!"})
        (b.folder / "sub" / "back.txt").unlink()
        wait_until(lambda: tree(a.folder) == {"sub/moved.txt": b"two!"})
        assert a.seen.failures == b.seen.failures == []


def test_client_reconnects_after_a_server_restart(node: NodeProcess, desktop: Make) -> None:
    with desktop("a") as a, desktop("b") as b:
        wait_until(lambda: a.seen.connects and b.seen.connects)
        before = b.seen.connects
        node.kill()
        node.start()
        wait_until(lambda: b.seen.connects > before)
        write(a.folder, "after.txt", b"1")
        wait_until(lambda: tree(b.folder).get("after.txt") == b"1")


def test_key_with_rules_syncs_only_the_permitted_paths(node: NodeProcess, desktop: Make) -> None:
    for path in ("/docs/a", "/docs/secret/b", "/other/c"):
        node.put(path, path.encode())
    rules = (
        ("/docs/secret/**", "--------"),
        ("/docs/secret", "--------"),
        ("/docs/**", "crudl---"),
        ("/docs", "crudl---"),
    )
    key = node.post("/auth/keys", rules=[{glob: flags} for glob, flags in rules])["key"]
    guest = desktop("guest", key)
    guest.sync()
    assert tree(guest.folder) == {"docs/a": b"/docs/a"}
    assert guest.seen.failures == []
    assert guest.browse("/") == [("docs", 3)]
    write(guest.folder, "docs/mine", b"m")
    write(guest.folder, "other/mine", b"m")
    guest.sync()
    # A forbidden path is reported as missing, and does not block the other files.
    assert guest.seen.failures == ["PUT /files/other/mine: 404"]
    root = desktop("root")
    root.sync()
    there = tree(root.folder)
    assert there["docs/mine"] == b"m"
    assert "other/mine" not in there
    assert there["docs/secret/b"] == b"/docs/secret/b"
