"""`./scripts/test` installs the generators, browser and proxies only for tests that use them."""

import pytest

from tests.tools.install_options import ROOT, install_options


@pytest.fixture(autouse=True)
def _in_the_repository(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)


@pytest.mark.parametrize(
    "arguments",
    [
        "tests/core/test_merge.py",
        "./tests/core/test_merge.py::test_name[a] -x",
        "-k merge tests/wire/",
        "tests/wire --ignore tests/console",
        "tests/scripts/test_install_options.py",
        "tests/misspelled.py",
    ],
)
def test_most_selections_need_only_pip_packages(arguments: str) -> None:
    assert install_options(arguments.split()) == ["--pytest"]


@pytest.mark.parametrize(
    ("arguments", "options"),
    [
        ("tests/console/test_shell.py", "--pytest --browser"),
        ("tests/generated", "--pytest --generators"),
        ("tests/nodes/test_proxies.py", "--pytest --proxies"),
        ("tests/scripts/test_manual.py", "--pytest --proxies"),
        ("tests/promises/test_shared.py", "--pytest --proxies"),  # through two other modules
        (
            "tests/console/test_shell.py tests/generated tests/nodes/test_proxies.py",
            "--pytest --browser --generators --proxies",
        ),
        ("tests/wire .", "--pytest --browser --desktop --generators --proxies"),
    ],
)
def test_a_selection_gets_the_programs_that_it_uses(arguments: str, options: str) -> None:
    assert install_options(arguments.split()) == options.split()


@pytest.mark.parametrize("arguments", ["", "-k merge", "--lf", "--ignore tests/core"])
def test_a_run_that_names_no_path_installs_everything(arguments: str) -> None:
    assert install_options(arguments.split()) == ["--test"]
