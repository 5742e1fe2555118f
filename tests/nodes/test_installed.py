"""What a wheel holds is enough: no file of the checkout is needed to run aeorsync."""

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

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """``aeorsync`` as installed from a wheel, beside the packages that it depends on."""
    folder = tmp_path_factory.mktemp("installed")
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet"]
    build = [*pip, "wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", folder, ROOT]
    subprocess.run(build, check=True)
    venv.create(folder / "venv")
    own = Path(sysconfig.get_path("purelib", vars={"base": str(folder / "venv")}))
    # A path in such a file brings packages, but no checkout that is installed among them.
    (own / "others.pth").write_text(sysconfig.get_path("purelib"))
    [wheel] = folder.glob("*.whl")
    python = folder / "venv/bin/python"
    subprocess.run([*pip, "--python", python, "install", "--no-deps", wheel], check=True)
    return folder / "venv/bin/aeorsync"


def test_an_installed_program_tells_the_version_that_was_built(program: Path) -> None:
    code = "from importlib.metadata import version; print('aeorsync', version('aeorsync'))"
    [built, told] = (
        subprocess.run(command, cwd="/", capture_output=True, check=True).stdout
        for command in ([program.with_name("python"), "-c", code], [program, "--version"])
    )
    assert told == built
    wheel = next(program.parents[2].glob("*.whl"))
    assert wheel.name.split("-")[1].encode() in told


def test_a_source_archive_keeps_its_version(program: Path, tmp_path: Path) -> None:
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet"]
    build = [sys.executable, "-m", "hatchling", "build", "-t", "sdist", "-d", str(tmp_path)]
    subprocess.run(build, cwd=ROOT, check=True, capture_output=True)
    [archive] = tmp_path.glob("*.tar.gz")
    build = [*pip, "wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", tmp_path, archive]
    subprocess.run(build, check=True)
    assert [one.name for one in tmp_path.glob("*.whl")] == [
        one.name for one in program.parents[2].glob("*.whl")
    ]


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


def test_all_of_the_package_and_its_pages_for_man_are_installed(program: Path) -> None:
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
