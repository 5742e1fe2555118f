"""A new user reads the help of each command on a terminal of 80 columns."""

import re

import pytest
from typer.testing import CliRunner

from aeorsync.cli.main import app
from tests.support.commands.catalog import COMMANDS

GROUPS = sorted({name.partition(" ")[0] for name in COMMANDS if " " in name})


@pytest.mark.parametrize("name", ["", *GROUPS, *COMMANDS])
def test_help_fits_80_columns_and_shows_every_flag_in_full(name: str) -> None:
    told = CliRunner().invoke(app, [*name.split(), "--help"], env={"COLUMNS": "80"})
    assert told.exit_code == 0
    assert [line for line in told.output.splitlines() if len(line) > 80] == []
    assert not re.search(r"<\w+(\[\w+\])?>", told.output), (
        "a type of Python says nothing to a person"
    )
    for parameter in getattr(COMMANDS.get(name), "params", ()):
        for flag in (*parameter.opts, *parameter.secondary_opts):
            assert not flag.startswith("-") or re.search(rf"(^|\s){flag}[,\s]", told.output)


def test_an_unknown_event_kind_is_rejected() -> None:
    done = CliRunner().invoke(app, ["events", "--kind", "entries_creatd"])
    assert "did you mean 'entries_created'?" in str(done.exception)


def test_an_unknown_option_prints_an_error_that_points_to_the_help() -> None:
    told = CliRunner().invoke(app, ["ls", "--nope"], env={"COLUMNS": "80"})
    assert "Error: No such option: --nope" in told.output
    assert "Try 'aeorsync ls --help'" in told.output.replace("root", "aeorsync")
