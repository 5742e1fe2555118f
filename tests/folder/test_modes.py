"""A synced copy is never readable by users who cannot read the original."""

import os
import threading
from collections.abc import Iterable, Iterator
from unittest.mock import patch

import pytest

from aeorsync.device.folder.disk.file_content import ReadResults, read_files, read_modes
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model.local import Fingerprint
from tests.folder.scenarios import Person, create_and_sync, sync


@pytest.fixture(autouse=True)
def _umask() -> Iterator[None]:
    before = os.umask(0o022)
    yield
    os.umask(before)


def modes(who: Person) -> dict[str, int]:
    return {path.name: path.stat().st_mode & 0o777 for path in who.path.rglob("*")}


def test_a_private_key_stays_private_on_all_machines(
    a: Person, b: Person, c: Person, big: bytes
) -> None:
    (a.path / "ssh").mkdir(mode=0o700)
    wanted = {"key": 0o600, "team": 0o640, "tool": 0o700, "open": 0o644, "big": 0o600}
    for name, mode in wanted.items():
        a.write(f"ssh/{name}", big[:1_000_000] if name == "big" else name)
        (a.path / "ssh" / name).chmod(mode)
    sync(a, b)
    # A user edits the file with a program that does not preserve modes.
    url = f"/files{a.remote}/ssh/key"
    a.root_request("PUT", url, content=b"edited", headers={"X-AeorSync-Mode": "644"})
    headers = a.root_request("GET", url).headers
    assert (headers["X-AeorSync-Mode"], headers["Content-Type"]) == ("600", "text/plain")
    c.sync()
    assert modes(b) == modes(c) == wanted | {"ssh": 0o700}
    assert c.read("ssh/key") == "edited"


@pytest.mark.parametrize("how", ["edited", "new times", "moved"])
def test_a_mode_restricted_together_with_another_change_is_synced(
    a: Person, b: Person, how: str
) -> None:
    wanted = {"key": 0o600, "team": 0o640, "tool": 0o700}
    create_and_sync(a, b, *wanted)
    for name, mode in wanted.items():
        (a.path / name).chmod(mode)
        a.write(name, "for me alone") if how == "edited" else os.utime(a.path / name, ns=(1, 1))
        if how == "moved":
            a.move(name, f"new {name}")
    sync(a, b)
    assert modes(b) == modes(a)
    assert sorted(modes(b).values()) == sorted(wanted.values())


def test_the_conflict_copy_of_a_restricted_file_is_restricted(a: Person, b: Person) -> None:
    for who in (a, b):
        who.write("key", str(who.path))
        (who.path / "key").chmod(0o600)
    sync(a, b, a)
    assert list(modes(a).values()) == list(modes(b).values()) == [0o600, 0o600]


@pytest.mark.parametrize("is_new", [True, False])
def test_an_executable_that_is_recreated_during_upload_stays_executable(
    a: Person, b: Person, *, is_new: bool
) -> None:
    if not is_new:  # of the same size, so that the scan reads it, not the upload
        a.write("tool", "true\n")
        os.utime(a.path / "tool", ns=(0, 0))
        a.sync()

    def unpack() -> None:
        a.write("tool", "echo\n")
        (a.path / "tool").chmod(0o750)
        os.utime(a.path / "tool", ns=(1, 1))

    def between(root: SafeRoot, paths: Iterable[str]) -> dict[str, int] | None:
        a.delete("tool")
        found = read_modes(root, paths)
        unpack()
        return found

    unpack()
    a.write("other", "sent all the same")
    with patch("aeorsync.device.folder.upload.batch_reader.read_modes", between):
        a.sync()
    sync(a, b)
    assert modes(b) == {"other": 0o644, "tool": 0o750}


@pytest.mark.parametrize("changes_per_commit", [1, 100])
@pytest.mark.parametrize("is_recreated", [False, True])
def test_a_new_directory_that_is_deleted_during_its_upload_returns_neither_empty_nor_open(
    a: Person, b: Person, changes_per_commit: int, *, is_recreated: bool
) -> None:
    def unpack() -> None:
        a.write("keys/deep/one", "secret")
        (a.path / "keys").chmod(0o700)

    def delete_once_read(root: SafeRoot, paths: Iterable[str]) -> dict[str, int] | None:
        if "keys" not in paths:
            return read_modes(root, paths)
        assert is_file_read.wait(30)
        a.delete("keys")
        remaining_modes = read_modes(root, paths)
        if is_recreated:
            unpack()
        return remaining_modes

    def note_read(root: SafeRoot, files: dict[str, Fingerprint]) -> ReadResults:
        results = read_files(root, files)
        is_file_read.set()
        return results

    is_file_read = threading.Event()
    unpack()
    with (
        patch.multiple(
            "aeorsync.device.folder.upload.batch_reader",
            read_modes=delete_once_read,
            read_files=note_read,
        ),
        patch("aeorsync.device.folder.upload.push.MAX_CHANGES_PER_COMMIT", changes_per_commit),
    ):
        a.sync()
    sync(b, a, b)
    expected = {"keys": 0o700, "deep": 0o755, "one": 0o644} if is_recreated else {}
    assert (modes(a), modes(b)) == (expected, expected)
