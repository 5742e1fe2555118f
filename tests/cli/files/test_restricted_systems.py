"""``get``, ``put`` and local arguments, with the restrictions of Windows and macOS simulated.

These tests cover what Wine lacks: junctions, placeholders, short aliases and Unicode forms.
"""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync import Client
from aeorsync.cli.files import target_folder
from aeorsync.config.settings import Exit
from aeorsync.errors import ConflictError
from tests.support.commands.processes import node
from tests.support.disks.fuse_disk import mount_quirky_disk
from tests.support.restricted import programs
from tests.support.restricted.layer import restricting
from tests.support.restricted.systems import MACOS, WINDOWS

__all__ = ["node"]

COMPOSED, DECOMPOSED = "caf\u00e9", "cafe\u0301"


@pytest.fixture
def client(node, aeorsync, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    del aeorsync  # it clears the variables first
    monkeypatch.setenv("AEORSYNC_URL", node.url)
    monkeypatch.setenv("AEORSYNC_KEY", node.key)
    with Client(node.url, node.key) as connected:
        yield connected


@pytest.fixture
def remote(tmp_path: Path) -> str:
    return f"/{tmp_path.name}"


@pytest.fixture
def disk(tmp_path: Path) -> Path:
    (tmp_path / "disk").mkdir()
    return tmp_path / "disk"


@pytest.fixture(params=["in batches", "separately"])
def _any_size(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "separately":
        monkeypatch.setattr(target_folder, "MAX_BATCHED_FILE_BYTES", 0)


def contents(folder: Path) -> dict[str, str]:
    found = (path for path in folder.rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): path.read_text() for path in found}


def problems(done, remote: str) -> dict[str, str]:
    found = json.loads(done.out)["problems"]
    return {one["path"].removeprefix(f"{remote}/"): one["error"] for one in found}


def test_put_skips_junctions_and_placeholders_unless_they_are_named(
    aeorsync, client, remote, disk
):
    for name in ("up/plain", "up/cloud", "outside/secret"):
        (disk / name).parent.mkdir(exist_ok=True)
        (disk / name).write_text(name)
    programs.make_placeholder(disk / "up/cloud")
    programs.make_junction(disk / "up/junction", disk / "outside")
    with restricting(WINDOWS, disk):
        skipped = problems(aeorsync("put", "disk/up", remote, "--json", code=Exit.FAILED), remote)
        assert skipped.keys() == {"cloud", "junction"}
        assert [one.name for one in client.list(remote)] == ["plain"]
        assert programs.is_placeholder((disk / "up/cloud").stat())

        aeorsync("put", "disk/up/cloud", "disk/up/junction", remote)
    assert client.read(f"{remote}/cloud") == b"up/cloud"
    assert client.read(f"{remote}/junction/secret") == b"outside/secret"


def test_put_names_every_link_that_it_skips(aeorsync, client, remote, disk):
    (disk / "inner").mkdir()
    links = [f"inner/link{number:02}" for number in range(25)]
    for name in links:
        (disk / name).symlink_to("missing")
    programs.make_junction(disk / "junction", disk / "inner")
    with restricting(WINDOWS, disk):
        done = aeorsync("put", "disk", remote, "--json", code=Exit.FAILED)
        text = aeorsync("put", "disk", remote, "--quiet", code=Exit.FAILED).err
    assert problems(done, remote).keys() == {*links, "junction"}
    assert text.count("symlink or junction") == 20
    assert "and 6 more (--json lists all)" in text
    assert not list(client.list(f"{remote}/inner"))


@pytest.mark.usefixtures("_any_size")
def test_get_overwrites_accented_names_on_a_disk_that_lists_them_decomposed(
    aeorsync, client, remote, tmp_path
):
    path = f"{remote}/{COMPOSED}/{COMPOSED}"
    with mount_quirky_disk(tmp_path / "hfs", "decomposed") as disk:
        file = disk / COMPOSED / COMPOSED
        commands = [(remote, "-o", disk)] * 2 + [(path, "-o", file), (path, "-o", file.parent)]
        for number, words in enumerate(commands):
            client.put(path, b"%d" % number)
            aeorsync("get", *words, "--force")
            assert contents(disk) == {f"{DECOMPOSED}/{DECOMPOSED}": str(number)}
        assert json.loads(aeorsync("get", remote, "-o", disk, "--json").out)["skipped"] == 1
        client.put(path, b"last")
        assert "--force" in aeorsync("get", path, "-o", file, code=None).err
        client.get(path, file, overwrite=True)
        assert file.read_text() == "last"


def test_get_overwrites_a_target_that_the_disk_lists_in_another_case(
    aeorsync, client, remote, tmp_path
):
    path = f"{remote}/plan.txt"
    with mount_quirky_disk(tmp_path / "fat", "one-case") as disk:
        downloads = [
            lambda: aeorsync("get", remote, "-o", disk / "out", "--force"),
            lambda: aeorsync("get", remote, "-o", disk / "OUT", "--force"),
            lambda: aeorsync("get", path, "-o", disk / "out/PLAN.TXT", "--force"),
            lambda: aeorsync("get", path, "-o", disk / "out", "--force"),
            lambda: client.get(path, disk / "out/Plan.TXT", overwrite=True),
            lambda: client.get(path, disk / "out/plan.txt", overwrite=True),
        ]
        for number, download in enumerate(downloads):
            client.put(path, b"%d" % number)
            download()
            assert list(contents(disk).values()) == [str(number)]
            if number:
                [file] = (disk / "out").iterdir()
                file.rename(disk / "moved")
                (disk / "moved").rename(disk / "out/pLAN.txt")


def test_put_reports_a_file_that_another_program_has_locked(aeorsync, client, remote, disk):
    for name in ("free", "locked"):
        (disk / name).write_text(name)
    with restricting(WINDOWS, disk), programs.hold_open(disk / "locked", share=""):
        done = aeorsync("put", "disk", remote, "--json", code=Exit.FAILED)
    assert problems(done, remote).keys() == {"locked"}
    assert [one.name for one in client.list(remote)] == ["free"]


@pytest.mark.usefixtures("_any_size")
def test_get_writes_through_no_short_alias_junction_or_placeholder(aeorsync, client, remote, disk):
    mine = {"Report of May.txt": "mine", "My documents/a": "mine", "cloud": "mine"}
    (disk / "My documents").mkdir()
    for name, text in mine.items():
        (disk / name).write_text(text)
    programs.make_placeholder(disk / "cloud")
    (disk.parent / "outside").mkdir()
    programs.make_junction(disk / "junction", disk.parent / "outside")
    for name in ("REPORT~1.TXT", "MYDOCU~1/a", "MYDOCU~1/b", "junction/a", "cloud", "fine~1"):
        client.put(f"{remote}/{name}", b"else")

    with restricting(WINDOWS, disk):
        done = aeorsync("get", remote, "-o", disk, "--force", "--json", code=Exit.FAILED)
        assert problems(done, remote).keys() == {"REPORT~1.TXT", "MYDOCU~1", "junction", "cloud"}
        named = f"{remote}/REPORT~1.TXT", f"{remote}/MYDOCU~1"
        done = aeorsync("get", *named, "-o", disk, "--force", "--json", code=Exit.FAILED)
        assert "Report of May.txt" in problems(done, remote)["REPORT~1.TXT"]
        with pytest.raises(ConflictError, match="Report of May"):
            client.get(named[0], disk / "REPORT~1.TXT", overwrite=True)
    assert programs.is_placeholder((disk / "cloud").stat())
    assert contents(disk) == {**mine, "fine~1": "else"}
    assert not contents(disk.parent / "outside")


@pytest.mark.usefixtures("_any_size")
@pytest.mark.parametrize("twins", [("Plan", "plan"), (DECOMPOSED, COMPOSED)])
def test_get_with_force_does_not_replace_one_twin_by_the_other(
    aeorsync, client, remote, disk, twins
):
    for name in twins:
        client.put(f"{remote}/{name}", name.encode())
    with restricting(MACOS, disk):
        for paths in ([remote], [remote], [f"{remote}/{name}" for name in twins]):
            done = aeorsync("get", *paths, "-o", disk, "--force", "--json", code=Exit.FAILED)
            [(name, text)] = contents(disk).items()
            assert text == name
            assert problems(done, remote).keys() == set(twins) - {name}


@pytest.mark.usefixtures("client")
def test_a_local_argument_in_another_case_means_the_synced_file(aeorsync, node, remote, disk):
    (disk / "Docs").mkdir()
    (disk / "Docs/Plan.txt").write_text("plan")
    with restricting(MACOS, disk):
        aeorsync("sync", disk, node.url + remote)
        assert aeorsync("cat", "./disk/docs/PLAN.txt").out == "plan"
