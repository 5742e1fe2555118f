"""The wheel is self-contained: aeorsync runs without any file from the checkout."""

import json
import os
import re
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import httpx
import pytest

ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """``aeorsync`` installed from a wheel built from the sdist, beside its dependencies."""
    folder = tmp_path_factory.mktemp("installed")
    build = [sys.executable, "-m", "hatchling", "build", "-d", str(folder), "-t"]
    subprocess.run([*build, "sdist"], cwd=ROOT, check=True)
    [archive] = folder.glob("*.tar.gz")
    subprocess.run(["tar", "xf", archive], cwd=folder, check=True)
    subprocess.run([*build, "wheel"], cwd=folder / archive.name[: -len(".tar.gz")], check=True)
    venv.create(folder / "venv")
    own = Path(sysconfig.get_path("purelib", vars={"base": str(folder / "venv")}))
    # A path in a .pth file exposes the packages there, but not an editable install among them.
    (own / "others.pth").write_text(sysconfig.get_path("purelib"))
    [wheel] = folder.glob("*.whl")
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet"]
    install = ["--python", folder / "venv/bin/python", "install", "--no-deps", "--no-compile"]
    subprocess.run([*pip, *install, wheel], check=True)
    return folder / "venv/bin/aeorsync"


def test_installed_program_reports_the_version_that_was_built(program: Path) -> None:
    code = "from importlib.metadata import version; print('aeorsync', version('aeorsync'))"
    [built, told] = (
        subprocess.run(command, cwd="/", capture_output=True, check=True).stdout
        for command in ([program.with_name("python"), "-c", code], [program, "--version"])
    )
    assert told == built
    assert (program.parents[2] / f"aeorsync-{told.split()[1].decode()}.tar.gz").exists()


def test_an_installed_node_serves_its_console(program: Path, tmp_path: Path) -> None:
    command = [program, "start", "--host", "127.0.0.1", "--port", "0", "--log-format", "json"]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        try:
            url = json.loads(process.stdout.readline())["url"]
            with httpx.Client(base_url=url, trust_env=False) as client:
                used = re.findall(r'"(/console/[^"]+\.\w+)"', client.get("/console/").text)
                assert used
                assert {path: client.get(path).status_code for path in used} == dict.fromkeys(
                    used, 200
                )
        finally:
            process.terminate()
        assert process.wait(60) == 0


def test_all_package_files_and_the_man_page_are_installed(program: Path) -> None:
    code = "import aeorsync; print(aeorsync.__path__[0])"
    done = subprocess.run(
        [program.with_name("python"), "-c", code], cwd="/", capture_output=True, check=True
    )
    installed = Path(os.fsdecode(done.stdout.strip()))
    assert ROOT not in installed.parents

    def names(package: Path) -> set[Path]:
        files = (path for path in package.rglob("*") if path.is_file() and path.suffix != ".pyc")
        return {path.relative_to(package) for path in files}

    assert names(installed) == names(ROOT / "aeorsync")
    assert (program.parents[1] / "share/man/man1/aeorsync.1").exists()
