"""Each command is registered, takes ``--json``, and is known to the tests of all commands."""

import pkgutil
import re
from importlib import import_module

import typer

from aeorsync import cli
from aeorsync.cli import main
from aeorsync.cli.files.events import EVENT_KINDS
from tests.support.checkout import ROOT
from tests.support.commands.catalog import COMMANDS, JSON_COMMANDS
from tests.support.commands.listings import EXPECTED, recommended_listings

NO_JSON = {"shell", "top", "start", "cat", "diff", "conflicts diff"}
"""Commands whose output is not structured data."""


def test_the_command_list_shows_the_summary_from_the_help_of_each_command() -> None:
    declared = {}
    for found in pkgutil.walk_packages(cli.__path__, "aeorsync.cli."):
        module = import_module(found.name)
        if module is not main and isinstance(getattr(module, "commands", None), typer.Typer):
            declared |= typer.main.get_group(module.commands).commands
    rows = typer.main.get_group(main.app).commands
    assert declared.keys() == rows.keys()
    for name, listed in rows.items():
        if not listed.hidden:
            assert listed.summary() == (declared[name].help or "").partition("\n\n")[0]
            assert listed.summary()


def test_all_reporting_commands_accept_json() -> None:
    assert COMMANDS.keys() - JSON_COMMANDS == NO_JSON


def test_each_recommended_command_is_classified_as_a_listing_or_not() -> None:
    listings = set(recommended_listings().values()) - {None}
    assert listings == EXPECTED.keys(), "update tests/support/commands/listings.py"


def test_the_windows_test_of_every_command_names_each_one() -> None:
    source = (ROOT / "tests/windows/test_every_command.py").read_text()
    assert [name for name in COMMANDS if not re.search(rf"[\"']{name}[\"' ]", source)] == []


def test_the_events_command_accepts_the_event_kinds_in_the_manual() -> None:
    manual = (ROOT / "docs/reference/protocol/events.md").read_text()
    table = manual[manual.index("| `server_ready`") :].partition("\n\n")[0]
    firsts = (line.split("|")[1] for line in table.splitlines())
    names = {name for first in firsts for name in re.findall(r"`(\w+)`", first)}
    assert set(EVENT_KINDS) == names
