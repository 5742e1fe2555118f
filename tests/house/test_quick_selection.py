"""The lists in `tests.support.plugins.quick` name existing paths, and cover every package."""

from tests.support.checkout import PACKAGES
from tests.support.plugins.quick import EXCLUDED, INCLUDED, TESTS, is_collected


def test_every_path_of_the_quick_run_exists() -> None:
    assert [name for name in (*INCLUDED, *EXCLUDED) if not (TESTS / name).exists()] == []


def test_the_quick_run_has_tests_of_every_python_package() -> None:
    packages = set(PACKAGES) - {"system"}  # tests/runtime has the quick ones
    files = filter(is_collected, TESTS.rglob("test_*.py"))
    assert len(packages) > 10
    assert packages - {path.relative_to(TESTS).parts[0] for path in files} == set()
