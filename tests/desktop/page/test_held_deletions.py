"""The page's "Restore files" brings back the held files, and changes nothing else."""

import shutil

import pytest

from aeorsync.device.service.folder_list import list_folders
from tests.support.desktop.page import Computer, Folder
from tests.support.nodes.processes import NodeProcess

PHOTOS = [*(f"photos/{number}.jpg" for number in range(60)), "loose.jpg"]
OTHERS = ["edited here", "edited there", "deleted there"]


def held() -> dict[str, int]:
    return {one.side.value: one.count for one in list_folders().folders[0].held}


def restore(computer: Computer, folder: Folder, side: str) -> None:
    computer.sign_in(folder)
    choice = {"side": side, "count": held()[side]}
    response = computer.client.post("/desktop/held/restore", json=choice)
    assert response.status_code == 200, response.text


def delete_on_server(folder: Folder, *names: str) -> None:
    for name in names:
        url = f"/files{folder.path}/{name}?recursive=true"
        folder.node.request("DELETE", url).raise_for_status()


def delete(folder: Folder, side: str, names: list[str]) -> None:
    """Delete files so that they are kept on ``side``."""
    if side == "local":
        delete_on_server(folder, *names)
    else:
        for name in names:
            (folder.local / name).unlink()


@pytest.mark.parametrize("side", ["local", "remote"])
def test_restoring_held_files_keeps_later_changes_to_other_files(
    computer: Computer, nas: NodeProcess, side: str
) -> None:
    notes = computer.add_folder(nas, {name: name.encode() for name in [*PHOTOS, *OTHERS]})
    delete(notes, side, PHOTOS[:20])  # below the limit, so these are deleted on both sides
    computer.sync()
    delete(notes, side, PHOTOS[20:])
    computer.sync()
    assert held() == {side: 41}
    for name in ("edited here", "added here"):
        (notes.local / name).write_text("later")
    for name in ("edited there", "added there"):
        notes.put(name, b"later")
    delete_on_server(notes, "deleted there")

    restore(computer, notes, side)

    assert [(notes.local / name).read_text() for name in PHOTOS] == PHOTOS
    assert not held()
    computer.run("sync", "--all")
    for name in PHOTOS:
        assert notes.read(name) == (notes.local / name).read_bytes() == name.encode()
    for name in ("edited here", "added here", "edited there", "added there"):
        assert notes.read(name) == (notes.local / name).read_bytes() == b"later"
    assert notes.read("deleted there") is None
    assert not (notes.local / "deleted there").exists()


@pytest.mark.parametrize(("side", "other"), [("local", "remote"), ("remote", "local")])
def test_restoring_one_side_leaves_the_other_side_held(
    computer: Computer, nas: NodeProcess, side: str, other: str
) -> None:
    names = [f"{one}/{kept}/{n}" for one in "ab" for kept in (side, other) for n in range(15)]
    notes = computer.add_folder(nas, {name: name.encode() for name in names})
    with computer.config.open("a") as file:
        file.write("max_delete = 20\n")
    for one in "ab":
        shutil.rmtree(notes.local / one / "remote")
        delete_on_server(notes, f"{one}/local")
    computer.sync()
    assert held() == {"local": 30, "remote": 30}

    restore(computer, notes, side)

    computer.sync()
    assert held() == {other: 30}
    assert notes.read(f"a/{side}/0") == (notes.local / f"a/{side}/0").read_bytes()
