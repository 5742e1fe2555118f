"""What holds for the repository as a whole."""

import pkgutil
import re

import pytest

from aeorsync import __version__
from tests.support.checkout import PACKAGE, PACKAGES, ROOT, repository_files

# Written in parts, so that this file passes its own test.
REGISTRY_HOSTS = tuple(
    ".".join(parts)
    for parts in (
        ("pypi", "org"),
        ("pythonhosted", "org"),
        ("npmjs", "org"),
        ("npmjs", "com"),
        ("yarnpkg", "com"),
        ("crates", "io"),
        ("rubygems", "org"),
        ("proxy", "golang", "org"),
        ("anaconda", "org"),
    )
)


def test_no_module_has_outgrown_one_idea() -> None:
    sizes = {path: len(path.read_text().splitlines()) for path in PACKAGE}
    assert {str(path): size for path, size in sizes.items() if size > 700} == {}


def test_no_module_is_named_for_nothing() -> None:
    vague = {"utils", "helpers", "common", "misc", "manager", "handler"}
    assert [str(path) for path in PACKAGE if vague & set(path.stem.split("_"))] == []


def test_nothing_is_left_for_later() -> None:
    later = re.compile(r"\b(TO" + r"DO|FIX" + r"ME|XX" + r"X)\b")
    sources = [path for path in repository_files() if path.suffix in {".py", ".md", ".toml", ""}]
    assert [str(path) for path in sources if later.search(path.read_text())] == []


def test_no_file_names_the_host_of_a_package_registry() -> None:
    found = []
    for path in repository_files():
        text = path.read_bytes().decode(errors="replace").lower()
        found += [f"{path}: {host}" for host in REGISTRY_HOSTS if host in text]
    assert found == []


def test_the_lock_names_no_host_at_all() -> None:
    text = (ROOT / "requirements.lock").read_text()
    assert "://" not in text
    assert "index-url" not in text


def test_the_changelog_has_an_entry_for_the_current_version() -> None:
    assert f"## [{__version__}]" in (ROOT / "CHANGELOG.md").read_text()


def test_the_readme_of_the_tests_names_every_directory() -> None:
    # The subdirectories of the other directories mirror the package.
    listed = ("tests", "tests/nodes", "tests/promises", "tests/support", "tools")
    parents = {ROOT / name for name in listed}
    directories = {path for file in repository_files() for path in file.parents}
    names = {f"`{path.relative_to(ROOT)}/`" for path in directories if path.parent in parents}
    text = (ROOT / "tests/README.md").read_text()
    assert sorted(name for name in names if name not in text) == []


@pytest.mark.parametrize("page", ["docs/internals/where-things-go.md", "tests/README.md"])
def test_a_map_for_newcomers_names_files_that_exist(page: str) -> None:
    text = (ROOT / page).read_text()
    named = set(re.findall(r"`((?:aeorsync|benchmarks|docs|tests|tools)/[^`]+)`", text))
    assert len(named) > 20
    assert [path for path in named if not (ROOT / path).exists()] == []


@pytest.mark.parametrize("page", ["design.md", "formats.md"])
def test_the_docs_name_modules_that_exist(page: str) -> None:
    packages = "|".join(PACKAGES)
    named = re.findall(
        rf"`((?:{packages})\.[\w.]+)`", (ROOT / "docs/internals" / page).read_text()
    )
    assert len(named) > 5
    for name in named:
        if not name.endswith(".sqlite3"):
            package, _, rest = name.partition(".")
            pkgutil.resolve_name(f"{PACKAGES[package]}.{rest}")


def test_pages_that_the_program_names_exist() -> None:
    sources = [path for path in repository_files() if path.suffix in {".py", ".js", ".service"}]
    named = {
        page
        for path in sources
        if not path.name.startswith("test_")
        for page in re.findall(r"\bdocs/[\w/-]+\.md\b", path.read_text())
    }
    assert len(named) > 3
    assert [page for page in named if not (ROOT / page).exists()] == []
