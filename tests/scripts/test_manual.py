"""Man pages and shell completions are generated from the commands in every build."""

import os
import re
import shutil
import subprocess
import sys
import tarfile
import tomllib
import zipfile
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest

from tests.support.commands.catalog import COMMANDS

ROOT = Path(__file__).parents[2]
PROGRAM = ROOT / "build_hooks/man_pages.py"


@pytest.fixture(scope="module")
def share(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The ``share`` directory that a build generates."""
    folder = tmp_path_factory.mktemp("share")
    command = [sys.executable, PROGRAM, folder]
    subprocess.run(command, check=True, env={**os.environ, "SOURCE_DATE_EPOCH": "1"})
    return folder


def page(share: Path, name: str) -> str:
    return (share / f"man/man1/{name}.1").read_text().replace(r"\-", "-")


@pytest.mark.parametrize("name", [n for n in COMMANDS if not n.startswith("snapshot ")])
def test_the_page_of_a_command_has_all_its_flags(share: Path, name: str) -> None:
    text = page(share, f"aeorsync-{name.partition(' ')[0]}")
    for parameter in COMMANDS[name].params:
        for flag in (*parameter.opts, *parameter.secondary_opts):
            if flag.startswith("--") and flag != "--help" and not parameter.hidden:
                assert re.search(rf"^\.B .*{flag}\b", text, re.MULTILINE)


@pytest.mark.parametrize(
    ("name", "usual", "for_others"),
    [
        ("aeorsync", "aeorsync-emergency-reset", "aeorsync-trigger"),
        ("aeorsync-cluster", ".SS leave", ".SS peer set-role"),
        ("aeorsync-start", "--config FILE", "--cluster-port PORT"),
    ],
)
def test_what_exists_for_other_systems_has_a_section_of_its_own(
    share: Path, name: str, usual: str, for_others: str
) -> None:
    title = re.compile(
        r"^\.S[HS] For compatibility with other systems$", re.MULTILINE | re.IGNORECASE
    )
    before, after = title.split(page(share, name))
    assert (usual in before, usual in after) == (True, False)
    assert (for_others in before, for_others in after) == (False, True)


def test_main_man_page_references_all_other_pages(share: Path) -> None:
    named = set(re.findall(r"^\.BR (\S+) \(1\)", page(share, "aeorsync"), re.MULTILINE))
    written = {path.stem for path in (share / "man/man1").iterdir()}
    assert named == written - {"aeorsync"}


def test_man_pages_pass_mandoc_lint(share: Path) -> None:
    mandoc = ROOT / ".venv/proxies/usr/bin/mandoc"
    if not mandoc.exists():
        pytest.skip("needs mandoc")
    pages = sorted((share / "man/man1").iterdir())
    done = subprocess.run(
        [mandoc, "-T", "lint", *pages], capture_output=True, text=True, check=False
    )
    assert (done.stdout, done.stderr) == ("", "")


@pytest.mark.parametrize("shell", ["bash", "fish", "zsh"])
def test_completion_script_has_valid_syntax(share: Path, shell: str) -> None:
    [script] = [
        path for path in share.rglob("*aeorsync*") if shell in str(path.relative_to(share))
    ]
    assert "_AEORSYNC_COMPLETE" in script.read_text()
    if shutil.which(shell) is None:
        pytest.skip(f"needs {shell}")
    subprocess.run([shell, "-n", script], check=True)


def test_build_hook_declares_every_dependency_that_the_commands_import(tmp_path: Path) -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    code = f"""if True:
        import runpy, sys
        from pathlib import Path
        runpy.run_path({str(PROGRAM)!r})["write"](Path({str(tmp_path)!r}))
        print(*{{name.partition(".")[0] for name in sys.modules}})
    """
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, check=True)
    homes = packages_distributions()
    loaded = {name for word in done.stdout.decode().split() for name in homes.get(word, [])}
    needed = {re.split("[<>=]", one)[0] for one in project["project"]["dependencies"]} & loaded
    hook = project["tool"]["hatch"]["build"]["targets"]["wheel"]["hooks"]["custom"]
    assert needed - {"rich"} == set(hook["dependencies"]), "rich comes with typer"


def test_the_sdist_has_no_tests_and_builds_a_wheel_with_man_pages(tmp_path: Path) -> None:
    build = [sys.executable, "-m", "hatchling", "build", "--directory", tmp_path, "--target"]
    subprocess.run([*build, "sdist"], cwd=ROOT, check=True, capture_output=True)
    [archive] = tmp_path.glob("*.tar.gz")
    with tarfile.open(archive) as sdist:
        assert [name for name in sdist.getnames() if "/tests/" in name] == []
    subprocess.run(["tar", "-xf", archive, "-C", tmp_path], check=True)
    source = tmp_path / archive.name.removesuffix(".tar.gz")
    subprocess.run([*build, "wheel"], cwd=source, check=True, capture_output=True)
    with zipfile.ZipFile(next(tmp_path.glob("*.whl"))) as wheel:
        assert any(name.endswith("/share/man/man1/aeorsync.1") for name in wheel.namelist())
