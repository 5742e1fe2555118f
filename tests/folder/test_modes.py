"""Nobody may read a copy who may not read the original."""

import os
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import pytest

from aeorsync.folder.disk.file_content import modes_of
from aeorsync.folder.disk.root import SafeRoot
from tests.support.nodes import NodeProcess
from tests.support.people import Synced


@pytest.fixture(autouse=True)
def _umask() -> Iterator[None]:
    before = os.umask(0o022)
    yield
    os.umask(before)


def modes(folder: Path) -> dict[str, int]:
    return {path.name: path.stat().st_mode & 0o777 for path in folder.rglob("*")}


def test_a_private_key_stays_private_on_all_machines(
    person: Callable[..., Synced], node: NodeProcess
) -> None:
    a, b, late = person("a"), person("b"), person("late")
    (a.path / "ssh").mkdir(mode=0o700)
    wanted = {
        "ssh": 0o700,
        "key": 0o600,
        "team": 0o640,
        "tool": 0o700,
        "open": 0o644,
        "big": 0o600,
    }
    for name, mode in wanted.items():
        if name != "ssh":
            path = a.path / "ssh" / name
            path.write_bytes(os.urandom(5_000_000 if name == "big" else 5))
            path.chmod(mode)
    a.sync()
    b.sync()
    assert modes(b.path) == wanted

    # Somebody edits it with a program that knows nothing of modes.
    with node.client() as client:
        url = f"/files{a.remote}/ssh/key"
        client.put(url, content=b"edited", headers={"X-AeorSync-Mode": "644"}).raise_for_status()
        answer = client.get(url)
        assert answer.headers["X-AeorSync-Mode"] == "600"
        assert answer.headers["Content-Type"] == "text/plain"
    late.sync()
    assert modes(late.path) == wanted
    assert late.read("ssh/key") == "edited"


def test_a_file_that_became_private_is_private_where_it_is_replaced(
    person: Callable[..., Synced],
) -> None:
    a, b = person("a"), person("b")
    a.write("file", "for all")
    a.sync()
    b.sync()
    a.write("file", "for me alone")
    (a.path / "file").chmod(0o600)
    a.sync()
    b.sync()
    assert modes(b.path) == {"file": 0o600}


@pytest.mark.parametrize("is_moved", [False, True], ids=["in its place", "moved"])
def test_what_became_private_with_new_times_or_as_a_program_is_private_everywhere(
    person: Callable[..., Synced], *, is_moved: bool
) -> None:
    a, b = person("a"), person("b")
    wanted = {"key": 0o600, "team": 0o640, "tool": 0o700}
    for name in wanted:
        a.write(name, name)
    a.sync()
    b.sync()
    for name, mode in wanted.items():
        path = a.path / name
        path.chmod(mode)
        os.utime(path, ns=(1, 1))
        if is_moved:
            path.rename(a.path / f"new {name}")
    a.sync()
    b.sync()
    assert modes(b.path) == modes(a.path)
    assert sorted(modes(b.path).values()) == sorted(wanted.values())


def test_the_copy_of_a_private_version_is_private(person: Callable[..., Synced]) -> None:
    a, b = person("a"), person("b")
    for who in (a, b):
        who.write("key", str(who.path))
        (who.path / "key").chmod(0o600)
        who.sync()
    a.sync()
    assert len(a.copies) == len(b.copies) == 1
    assert set(modes(a.path).values()) == set(modes(b.path).values()) == {0o600}


@pytest.mark.parametrize("is_new", [True, False])
def test_a_program_that_is_unpacked_again_while_it_is_sent_stays_a_program(
    person: Callable[..., Synced], monkeypatch: pytest.MonkeyPatch, *, is_new: bool
) -> None:
    a, b = person("a"), person("b")
    if not is_new:  # of the same size, so that the scan reads it, not the upload
        a.write("tool", "true\n")
        a.sync()

    def unpack() -> None:
        a.write("tool", "echo\n")
        (a.path / "tool").chmod(0o750)
        os.utime(a.path / "tool", ns=(1, 1))

    def between(root: SafeRoot, paths: Iterable[str]) -> dict[str, int] | None:
        (a.path / "tool").unlink()
        found = modes_of(root, paths)
        unpack()
        return found

    unpack()
    a.write("other", "sent all the same")
    with monkeypatch.context() as patch:
        patch.setattr("aeorsync.folder.upload.push.modes_of", between)
        a.sync()
    a.sync()
    b.sync()
    assert b.names == ["other", "tool"]
    assert modes(b.path)["tool"] == 0o750
