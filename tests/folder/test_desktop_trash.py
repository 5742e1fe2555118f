"""The trash directories and folder icons of desktops are never synced."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import quote

import pytest

from aeorsync.core import temporary_names
from tests.folder.scenarios import Person, create_and_sync, sync

TRASH = [
    ".Trash-1000",
    ".Trash",
    ".Trashes",
    ".stversions",
    ".dropbox.cache",
    ".tmp.driveupload",
    "music/.sync/Archive",
    "album/@eaDir",
    "#recycle",
    "@Recycle",
    "@Recently-Snapshot",
    "share/.recycle",
    "$RECYCLE.BIN",
    "disk/$Recycle.Bin",
    ".local/share/Trash",
    "home/ada/.local/share/Trash",
]
OTHERS = [
    ".trash/a",
    "Trash/a",
    "Archive/a",
    ".sync/script.sh",
    "my.dropbox",
    "to.recycle/a",
    "Recycle/a",
    "share/Trash/a",
    ".local/x/share/Trash/a",
    ".Trash-can/a",
    "d/.Trash",
]


@pytest.mark.parametrize("rules", ["", "!*\n"], ids=["no rules", "everything included"])
def test_a_file_that_is_moved_to_the_trash_is_deleted_and_not_uploaded(
    a: Person, b: Person, rules: str
) -> None:
    if rules:
        a.write(".aeorsyncignore", rules)
    create_and_sync(a, b, "hr/salaries", *OTHERS)
    a.create_files(*(f"{trash}/files/old" for trash in TRASH))
    a.move("hr/salaries", ".Trash-1000/files/salaries")
    assert not a.sync().problems
    b.sync()
    assert sorted(b.texts.keys() - {".aeorsyncignore"}) == sorted(OTHERS)
    assert all(a.node.read(f"{a.remote}/{quote(trash)}/files/old") is None for trash in TRASH)
    assert a.node.read(f"{a.remote}/.Trash-1000/files/salaries") is None


@pytest.mark.parametrize("inner", [".local", ".local/share"])
def test_the_home_trash_is_skipped_if_the_synced_folder_is_above_it(a: Person, inner: str) -> None:
    a.create_files(".local/share/Trash/files/a", ".local/share/kept")
    a.path /= inner
    a.sync()
    below = "/share" * (inner == ".local")
    assert a.node.read(f"{a.remote}{below}/kept") is not None
    assert a.node.read(f"{a.remote}{below}/Trash/files/a") is None


def test_a_trash_directory_that_an_older_client_uploaded_stays_on_both_sides(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    paths = [".Trash-0/files/a", ".local/share/Trash/files/a"]
    with monkeypatch.context() as older:
        older.setattr(temporary_names, "_DESKTOP_TRASH", re.compile("(?!)"))
        create_and_sync(a, b, *paths)
    a.delete(".Trash-0/files", ".local/share/Trash")
    a.write(".Trash-0/new", "new")
    sync(a, b)
    assert [a.node.read(f"{a.remote}/{path}") for path in paths] == [x.encode() for x in paths]
    assert (list(a.texts), sorted(b.texts)) == ([".Trash-0/new"], paths)


@pytest.mark.parametrize("is_emptied", [False, True], ids=["unchanged", "emptied locally"])
def test_an_upgrade_deletes_no_trash_of_a_nas_that_an_older_client_has_synced(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, *, is_emptied: bool
) -> None:
    tops = [".nextcloudpermissions.log", "@Recently-Snapshot", "@Recycle", "d/.recycle"]
    paths = [tops[0], *(f"{top}/ada/old" for top in tops[1:])]

    @contextmanager
    def older_release() -> Iterator[None]:
        with monkeypatch.context() as older:
            older.setattr(temporary_names, "_OTHER_TOOL_DATA", re.compile("(?!)"))
            yield

    with older_release():
        create_and_sync(a, b, *paths)
        sync(a, b)
    if is_emptied:
        a.delete(*tops)
    assert not a.sync().problems
    with older_release():
        b.sync()
    sync(a, b, a, b)
    assert [a.node.read(f"{a.remote}/{path}") for path in paths] == [x.encode() for x in paths]
    assert (sorted(a.texts), sorted(b.texts)) == ([] if is_emptied else paths, paths)


def test_the_icon_of_a_mac_folder_is_no_problem_and_goes_with_its_folder(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "album/photo", "other")
    b.write("album/Icon\r", "")
    assert not b.sync().problems
    a.delete("album")
    sync(a, b)
    assert not (b.path / "album").exists()


async def test_the_status_names_other_tools_data_until_it_is_removed_from_the_server(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.create_files("d/.stversions/old", "d/photo")
    with monkeypatch.context() as older:
        older.setattr(temporary_names, "_OTHER_TOOL_DATA", re.compile("(?!)"))
        await a.sync_async()
    a.create_files("d/.sync_0123abcd.db", ".dropbox", ".stignore", ".nextcloudpermissions.log")

    async def require_named(*paths: str) -> None:
        for who in (a, b):
            async with who.opened() as folder:
                assert not (await folder.run_once()).problems
                assert folder.status().other_tool_data == list(paths)

    await require_named("d/.stversions")
    assert list(b.texts) == ["d/photo"]
    for path in ("d/.stversions/old", "d/.stversions"):
        a.root_request("DELETE", f"/files{a.remote}/{path}").raise_for_status()
    await require_named()
    assert "d/.stversions/old" in a.texts
