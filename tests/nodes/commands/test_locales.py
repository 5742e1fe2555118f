"""File names are the same in every locale: from a terminal, cron, ssh or a service."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.nodes.processes import NodeProcess
from tests.support.processes.locales import locale
from tools.folders.clients import FolderProcess
from tools.folders.trees import look

NAMES = ("naïve.txt", "Straße/Müller.txt", "日本.txt")


@pytest.fixture(scope="module")
def western(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    return locale(tmp_path_factory.mktemp("locales"), "en_US", "ISO-8859-1")


@pytest.fixture(scope="module")
def node(
    tmp_path_factory: pytest.TempPathFactory, western: dict[str, str]
) -> Iterator[NodeProcess]:
    """A node that runs in a Latin-1 locale, in a folder whose name that locale cannot encode."""
    with NodeProcess(tmp_path_factory.mktemp("node") / "Büro €", **western) as node:
        yield node


@pytest.fixture
def person(node: NodeProcess, tmp_path: Path) -> Iterator[FolderProcess]:
    with FolderProcess(tmp_path, "Ordner", f"{node.url}/{tmp_path.name}", node.key or "") as one:
        for name in NAMES:
            (one.root / name).parent.mkdir(exist_ok=True)
            (one.root / name).write_text(name)
        assert one.once().returncode == 0
        yield one


def test_a_run_in_another_locale_changes_nothing(
    person: FolderProcess, western: dict[str, str]
) -> None:
    before, usual = look(person.root).tree, person.environment
    for other in (
        western,
        western | {"PYTHONUTF8": ""},
        {"LC_ALL": "C"},
        {"LC_ALL": "POSIX", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0"},
    ):
        person.environment = usual | other
        done = person.once()
        assert (done.returncode, done.stderr) == (0, "")
        assert done.stdout.startswith("nothing to do")
    person.environment = usual
    assert person.once().stdout.startswith("nothing to do")
    assert look(person.root).tree == before


def test_names_outside_the_locale_charset_are_uploaded_and_downloaded(
    person: FolderProcess, node: NodeProcess, western: dict[str, str], tmp_path: Path
) -> None:
    (person.root / "100 €").write_text("much")
    person.once()
    with FolderProcess(tmp_path, "Kopie", person.url, node.key or "") as other:
        other.environment |= western
        done = other.once()
        assert (done.returncode, done.stderr) == (0, "")
        assert look(other.root).tree == look(person.root).tree
        (other.root / "100 €").rename(other.root / "200 €")
        assert "100 €" in other.once().stdout
        person.once()
        assert look(other.root).tree == look(person.root).tree
        listed = other.aeorsync("ls", person.url)
        assert "200 €" in listed.stdout


@pytest.mark.parametrize("flags", [(), ("--json",)])
def test_name_that_the_output_cannot_encode_does_not_abort_a_pass(
    person: FolderProcess, flags: tuple[str, ...]
) -> None:
    (person.root / "100 €").write_text("much")
    (person.root / "200 €").write_text("more")
    person.environment["PYTHONIOENCODING"] = "ascii"
    done = person.once(*flags)
    assert (done.returncode, done.stderr) == (0, "")
    assert r"100 \u20ac" in done.stdout
    assert r"200 \u20ac" in done.stdout


@pytest.mark.parametrize("flags", [(), ("--json",), ("colours",)])
def test_closed_output_pipe_does_not_abort_a_pass(
    person: FolderProcess, flags: tuple[str, ...]
) -> None:
    for number in range(120):
        (person.root / f"file {number}").write_text(str(number))
    if "colours" in flags:
        del person.environment["NO_COLOR"]
        person.environment["FORCE_COLOR"] = "1"
    reading, writing = os.pipe()
    os.close(reading)
    command = person.command(*(flag for flag in flags if flag.startswith("-")))
    try:
        done = subprocess.run(
            command,
            stdout=writing,
            stderr=subprocess.PIPE,
            env=person.environment,
            timeout=120,
            check=False,
        )
    finally:
        os.close(writing)
    assert (done.returncode, done.stderr) == (0, b"")
    assert "nothing to do" in person.once().stdout


def test_program_with_a_non_utf8_filesystem_encoding_is_refused(western: dict[str, str]) -> None:
    code = "from aeorsync.device.folder.disk.names import require_utf8; require_utf8()"
    done = subprocess.run(
        [sys.executable, "-c", code],
        capture_output=True,
        text=True,
        env={**os.environ, **western},
        check=False,
    )
    assert "-X utf8" in done.stderr
