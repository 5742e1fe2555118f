"""``aeorsync history`` and ``restore`` at the edges of what a node answers."""

import json
import shlex
import time
from unittest.mock import Mock

import pytest

from aeorsync.cli import undo_commands
from aeorsync.cli.amounts import parse_moment
from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.files import past
from aeorsync.client.model import Restored, Undeleted
from aeorsync.core.paths import parse
from tests.support.ports import NOBODY

DOCS = ServerPath(Mock(url="http://127.0.0.1:1"), parse("/docs"), is_folder=True)


def test_a_folder_is_restored_though_its_first_page_has_only_paths_that_stay(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    answer = Restored(changed=2, unknown=[f"/docs/{n}" for n in range(1000)], next="/docs/999")
    asked = Mock(return_value=answer)
    monkeypatch.setattr(past, "on_paths", asked)
    past._restore_moment(DOCS, 1, is_dry=False, is_agreed=True, as_json=True)
    assert asked.call_count == 2  # to look, and to do it


def test_the_command_that_undoes_names_its_moment_also_when_clocks_are_put_back() -> None:
    half_past_two = 1_761_438_600_123  # on 2025-10-26, for the first time
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
            time.tzset()
            for moment in (half_past_two, half_past_two + 3_600_000):
                words = shlex.split(undo_commands.undo_moment_command(DOCS.node, "/docs", moment))
                assert parse_moment(words[4], "--at", is_last=True) == moment
    finally:
        time.tzset()


def test_a_folder_in_which_nothing_came_back_is_not_said_to_be_back(aeorsync, monkeypatch) -> None:
    answer = Undeleted(path="/docs", changed=0, missing=["/docs/a"])
    monkeypatch.setattr(past, "on_paths", Mock(return_value=answer))
    done = aeorsync("restore", f"{NOBODY}/docs", code=1)
    assert (done.out, "/docs/a" in done.err) == ("", True)


def test_a_restore_of_a_part_prints_one_object(aeorsync, monkeypatch) -> None:
    answer = Undeleted(path="/docs", paths=["/docs"], missing=["/docs/a"])
    monkeypatch.setattr(past, "on_paths", Mock(return_value=answer))
    done = aeorsync("restore", f"{NOBODY}/docs", "--json", code=1)
    assert json.loads(done.out)["missing"] == ["/docs/a"]
