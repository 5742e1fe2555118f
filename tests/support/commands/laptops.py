"""A device with a synced folder, operated through commands."""

import shlex
import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from aeorsync.config.settings import Exit
from aeorsync.runtime.clock import format_exact_time
from tests.support.commands.in_process import Call
from tests.support.nodes.processes import NodeProcess


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("restore") / "data") as node:
        yield node


class Laptop:
    """A computer with one synced folder, in which its commands run."""

    def __init__(self, home: Path, url: str, call: Call, patch: pytest.MonkeyPatch) -> None:
        self.folder, self.state, self.url = home / "docs", home / "state", url
        self.folder.mkdir(parents=True)
        self.options: list[str] = []
        self._call, self._patch = call, patch

    def run(self, *words: object, code: int | None = Exit.OK) -> Any:
        self._patch.setenv("XDG_STATE_HOME", str(self.state))
        self._patch.chdir(self.folder)
        return self._call(*words, code=code)

    def run_suggested_command(self, text: str, code: int = Exit.OK) -> Any:
        """Run the last command that a message recommends."""
        words = text.rpartition(" aeorsync ")[2].partition("\n")[0]
        return self.run(*shlex.split(words), code=code)

    def sync(self, *options: str, code: int = Exit.OK) -> Any:
        return self.run("sync", self.folder, self.url, *self.options, *options, code=code)

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)

    def delete(self, *names: str) -> None:
        for path in (self.folder / name for name in names):
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    def simulate_ransomware(self) -> dict[str, str]:
        """Do what ransomware does; return the files afterwards."""
        names = list(self.files())
        self.delete(*names)
        self.write({f"{name}.locked": f"locked {name}" for name in names})
        return self.files()

    def files(self) -> dict[str, str]:
        found = (one for one in self.folder.rglob("*") if one.is_file())
        return {
            one.relative_to(self.folder).as_posix(): one.read_text()
            for one in found
            if not one.name.startswith((".aeorsync-tmp", ".aeorsync-private"))
        }


Make = Callable[..., Laptop]


@pytest.fixture(params=["plain"])
def laptop(
    request: pytest.FixtureRequest,
    aeorsync: Call,
    node: NodeProcess,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> Make:
    """Return a factory of computers that have synced the same new remote folder."""
    monkeypatch.setenv("AEORSYNC_URL", node.url)
    monkeypatch.setenv("AEORSYNC_KEY", node.key or "")
    monkeypatch.setenv("AEORSYNC_PASSPHRASE", "correct horse battery")
    made: list[Laptop] = []

    def make(*options: str, files: dict[str, str] | None = None, code: int = Exit.OK) -> Laptop:
        url = f"{node.url}/{tmp_path.name}"
        one = Laptop(tmp_path / f"laptop{len(made)}", url, aeorsync, monkeypatch)
        one.options = [*options, *["--private"] * (request.param == "private")]
        one.write(files or {})
        one.sync(code=code)
        made.append(one)
        return one

    return make


def checkpoint_time() -> str:
    """Return a time that is after everything so far, and before everything that follows."""
    moment = time.time_ns() // 1_000_000 + 1
    while time.time_ns() // 1_000_000 <= moment:
        pass
    return format_exact_time(moment)
