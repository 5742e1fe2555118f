"""A synced copy is never readable by users who cannot read the original."""

import os
from collections.abc import Iterable, Iterator
from unittest.mock import patch

import pytest

from aeorsync.folder.disk.file_content import read_modes
from aeorsync.folder.disk.root import SafeRoot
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
    with patch("aeorsync.folder.upload.push.read_modes", between):
        a.sync()
    sync(a, b)
    assert modes(b) == {"other": 0o644, "tool": 0o750}
