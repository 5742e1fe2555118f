"""A mount, plain or private, keeps its unsent work and its open files when the key is rotated."""

from contextlib import ExitStack

from tests.mount.places import files_in, place_on
from tests.support.nodes.processes import NodeProcess
from tests.support.seeded import seeded_bytes

NAMES = ("edited", "deleted", "renamed", "folder/online", "theirs", "gone", "log", "untouched")
FILM_SIZE = 12_000_000


def test_unsent_work_and_open_files_outlast_a_rotation(tmp_path):
    film = seeded_bytes(FILM_SIZE)
    with NodeProcess(tmp_path / "node") as node, ExitStack() as stack:
        root_key = node.key
        rules = [{"**": "crudl---"}]
        node.key = node.post("/auth/keys", label="laptop", rules=rules)["key"]
        places = [
            stack.enter_context(place_on(node, tmp_path / name, is_private=name == "private"))
            for name in ("plain", "private")
        ]
        node.key = root_key
        open_files = []
        for place in places:
            top = place.start({name: name.encode() for name in NAMES} | {"film": film})
            place.mount.await_in_sync()
            reader = stack.enter_context((top / "film").open("rb", buffering=0))
            writer = stack.enter_context((top / "log").open("ab", buffering=0))
            assert reader.read(100) == film[:100]
            open_files.append((reader, writer))
            writer.write(b" before")
            (top / "renamed").read_bytes()  # offline, only a local file can be renamed
            place.relay.cut()
            (top / "edited").write_bytes(b"my edit")
            (top / "deleted").unlink()
            (top / "renamed").rename(top / "new name")
            place.put("theirs", b"their edit")
            place.server.delete(f"{place.root}/gone")
        node.rotate_key()
        for place in places:
            place.relay.restore()
        expected = {
            "edited": b"my edit",
            "new name": b"renamed",
            "moved/online": b"folder/online",
            "theirs": b"their edit",
            "log": b"log before after",
            "untouched": b"untouched",
            "film": film,
        }
        for place, (reader, writer) in zip(places, open_files, strict=True):
            assert reader.readall() == film[100:]
            writer.write(b" after")
            writer.close()
            place.mount.await_state("in-sync")
            (place.mount.path / "folder").rename(place.mount.path / "moved")
            assert place.mount.await_in_sync()["state"] == "in-sync"
            assert not place.is_local("untouched")
            assert files_in(place.mount.path) == place.remote_files() == expected
            assert place.mount.events("problem") == []
