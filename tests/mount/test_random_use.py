"""Random operations have the same results in a mount as in a local directory, and on the server.

``MOUNT_SEEDS=200`` runs more seeds.
"""

import os
import random
import shutil
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from aeorsync.runtime import private_marker
from tests.mount.places import Place, files_in, place_on
from tests.support.folders.mounted import MountProcess
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess
from tests.support.processes import patches

SEEDS = range(int(os.environ.get("MOUNT_SEEDS", "4")))
DIRECTORIES = ("d", "e", "d/d", "e/d")
FILES = tuple(f"{folder}/{name}".lstrip("/") for folder in ("", *DIRECTORIES) for name in "abc")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


def overwrite(path: Path, data: bytes) -> None:
    with path.open("r+b") as file:
        file.seek(3)
        file.write(data)


def save(path: Path, data: bytes) -> None:
    path.with_name("saving").write_bytes(data)
    path.with_name("saving").replace(path)


def draw_operation(source: random.Random) -> tuple[str, Callable[[Path], object]]:
    file, other = source.choices(FILES, k=2)
    folder, other_folder = source.choices(DIRECTORIES, k=2)
    data = source.randbytes(source.choice([0, 10, 200_000]))
    operations = {
        f"read {file}": lambda top: (top / file).read_bytes(),
        f"write {file}": lambda top: (top / file).write_bytes(data),
        f"overwrite {file}": lambda top: overwrite(top / file, data),
        f"save {file}": lambda top: save(top / file, data),
        f"truncate {file}": lambda top: os.truncate(top / file, 5),
        f"chmod {file}": lambda top: (top / file).chmod(0o755),
        f"unlink {file}": lambda top: (top / file).unlink(),
        f"rename {file} {other}": lambda top: (top / file).rename(top / other),
        f"rename {folder} {other_folder}": lambda top: (top / folder).rename(top / other_folder),
        f"mkdir {folder}": lambda top: (top / folder).mkdir(),
        f"remove {folder}": lambda top: shutil.rmtree(top / folder),
        "list": lambda top: sorted(
            {str(path.relative_to(top)) for path in top.rglob("*")} - {private_marker.FILE}
        ),
    }
    weights = 2, 3, 2, 2, 1, 1, 1, 5, 4, 3, 0.5, 1
    return source.choices(list(operations.items()), weights)[0]


def outcome(operation: Callable[[Path], object], top: Path) -> object:
    try:
        result = operation(top)
    except OSError as error:
        return f"error {error.errno}"
    return None if isinstance(result, Path) else result


def fill_from_server(place: Place, model: Path, source: random.Random) -> None:
    """Add or replace files on the server, once it has all local changes."""
    assert place.mount.await_in_sync()["conflicts"] == []
    assert place.remote_files() == files_in(model)
    paths = source.sample(FILES, 8)
    replaced = [path for path in paths if (model / path).exists()]
    for path in paths:
        data = source.randbytes(source.choice([1, 150_000]))
        (model / path).parent.mkdir(parents=True, exist_ok=True)
        (model / path).write_bytes(data)
        place.put(path, data)

    def describe(top: Path) -> dict[str, int]:
        return {path: (top / path).stat().st_size for path in FILES if (top / path).exists()}

    place.put("marker", marker := source.randbytes(8))
    (model / "marker").write_bytes(marker)
    place.mount.await_in_sync()
    assert describe(place.mount.path) == describe(model)
    # A save without reopening the file would rightly be a conflict.
    for path in ("marker", *replaced):
        assert (place.mount.path / path).read_bytes() == (model / path).read_bytes()
    place.mount.await_in_sync()  # so that a kill does not make it forget those reads


@pytest.mark.parametrize("seed", SEEDS)
def test_a_mount_behaves_like_a_local_directory(node, tmp_path, seed):
    source, model = random.Random(seed), tmp_path / "model"
    model.mkdir()
    (model / "marker").touch()
    with place_on(node, tmp_path, is_private=seed % 4 == 3) as place:
        top = place.start({"marker": b""}, "--cache-size", "300K", "--max-delete", "100%")
        if seed % 4 == 2:
            (top / "d").mkdir()
            (model / "d").mkdir()
            place.mount.run("mount", "pin", top / "d")
        for _ in range(2):
            fill_from_server(place, model, source)
            for _ in range(40):
                name, operation = draw_operation(source)
                print(name)  # noqa: T201 - shown after a failure
                assert outcome(operation, top) == outcome(operation, model), name
            if source.random() < 0.5:
                place.mount.kill()
                place.mount.start()
        assert files_in(top) == files_in(model)
        assert place.mount.await_in_sync()["conflicts"] == []
        assert place.remote_files() == files_in(top) == files_in(model)


@pytest.mark.parametrize("seed", SEEDS[: max(2, len(SEEDS) // 2)])
def test_no_line_is_lost_while_two_mounts_append_to_the_same_files(node, tmp_path, seed):
    with place_on(node, tmp_path / "one") as place, ExitStack() as stack:
        shared = [f"shared/{number}" for number in range(3)]
        own = {name: f"shared/only-{name}" for name in ("one", "two")}
        place.start(dict.fromkeys([*shared, *own.values()], b"base\n"), "--cache-size", "0")
        other = MountProcess(tmp_path / "two", place.mount.url, node.key, "--cache-size", "0")
        mounts = {"one": place.mount, "two": stack.enter_context(other)}

        def append_lines(name: str) -> dict[str, list[bytes]]:
            source, written = random.Random(f"{seed} {name}"), defaultdict(list)
            for number in range(40):
                path, line = source.choice([*shared, own[name]]), f"{name} {number}".encode()
                with (mounts[name].path / path).open("ab", buffering=0) as file:
                    file.write(line + b"\n")
                written[path].append(line)
                time.sleep(source.choice([0, 0, 0.02, 0.3]))
            return written

        with ThreadPoolExecutor() as pool:
            written = dict(zip(mounts, pool.map(append_lines, mounts), strict=True))
        await_idle(*mounts.values())
        for mount in mounts.values():
            mount.await_in_sync()
        for name, path in own.items():
            assert place.read(path).splitlines() == [b"base", *written[name][path]]
            assert not place.server.stat(f"{place.root}/{path}").conflict
        for mount in mounts.values():
            mount.run("mount", "pin", mount.path)  # so that it has all conflict copies
        lines = {line for one in written.values() for some in one.values() for line in some}

        def shown_lines(mount: MountProcess) -> set[bytes]:
            return {
                x for data in files_in(mount.path).values() for x in (data or b"").splitlines()
            }

        await_idle(*mounts.values())
        assert all(lines <= shown_lines(mount) for mount in mounts.values())


_BUSY_LEDGER = """
import asyncio, contextlib
from aeorsync.device.mount.overlay import Overlay
changing = Overlay.changing
@contextlib.asynccontextmanager
async def wait_and_change(self, **options):
    await asyncio.sleep(0.3)
    async with changing(self, **options):
        yield
Overlay.changing = wait_and_change
"""


def test_file_opens_for_writing_while_remote_edits_keep_replacing_it(node, tmp_path):
    with place_on(node, tmp_path) as place, ThreadPoolExecutor() as pool:
        place.mount.environment |= patches.patched(_BUSY_LEDGER)
        names = [f"busy/{number}" for number in range(5)]
        top = place.start(dict.fromkeys(names, b"base"))

        def open_each() -> None:
            for name in names:
                (top / name).stat()
                time.sleep(0.3)  # the kernel still knows the name, but its file is replaced
                (top / name).open("ab").close()

        opening = pool.submit(open_each)
        while not opening.done():
            for name in names:
                place.put(name, str(time.monotonic()).encode())
        opening.result()
        await_idle(place.mount)
        place.mount.await_in_sync()
        assert files_in(top) == place.remote_files()
