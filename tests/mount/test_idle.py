"""`await_idle` returns only when a client process or a mount has done all its work."""

import pytest

from tests.mount.places import files_in, place_on
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess
from tools.folders.clients import FolderProcess


def test_changes_have_passed_between_an_idle_folder_and_an_idle_mount(tmp_path):
    with NodeProcess(tmp_path / "node") as node, place_on(node, tmp_path) as place:
        top = place.start({"saved": b"old"})
        with FolderProcess(tmp_path, "laptop", node.url + place.root, node.key) as laptop:
            laptop.start()
            await_idle(laptop, place.mount)
            assert files_in(top) == files_in(laptop.root) == {"saved": b"old"}
            (laptop.root / "saved").write_bytes(b"edited")
            with (top / "open").open("wb") as file:
                file.write(b"closed")
                with pytest.raises(TimeoutError, match=r"mount .*files open for writing.*'open'"):
                    await_idle(place.mount, seconds=0)
            await_idle(laptop, place.mount)
            expected = {"saved": b"edited", "open": b"closed"}
            assert files_in(top) == files_in(laptop.root) == expected
            assert laptop.note()["state"] == "in-sync"
