"""What a new user reads when a node is ready."""

from pathlib import Path
from typing import Any

import pytest

from aeorsync.cli.output import banner
from aeorsync.server.node import Ready

KEY = "aeor_k_" + "0" * 16 + "_" + "1" * 64


def shown(capsys: pytest.CaptureFixture[str], host: str, url: str, **facts: Any) -> str:
    usual = {"version": "1", "data": Path("/data"), "node_id": 1, "root_key": KEY, "joined": None}
    usual |= {"shares_keys": True, "is_open": False}
    banner.show(Ready(url=url, host=host, **usual | facts), as_json=False)
    return capsys.readouterr().out


def test_who_can_reach_a_node_and_read_along_is_said(capsys: pytest.CaptureFixture[str]) -> None:
    text = shown(capsys, "0.0.0.0", "http://localhost:6830")  # noqa: S104  # the default
    assert "Other machines reach it" in text
    assert "Nothing is encrypted" in text
    text = shown(capsys, "0.0.0.0", "https://a.example:6830")  # noqa: S104
    assert "Other machines reach it" in text
    assert "Nothing is encrypted" not in text
    assert "Other machines" not in shown(capsys, "127.0.0.1", "http://localhost:6830")


def test_all_but_the_key_fits_and_the_key_is_alone_on_its_line(
    capsys: pytest.CaptureFixture[str],
) -> None:
    lines = shown(capsys, "0.0.0.0", "http://localhost:6830").splitlines()  # noqa: S104
    assert [line for line in lines if len(line) > 80] == [KEY]


def test_whose_keys_are_valid_after_joining_is_said(capsys: pytest.CaptureFixture[str]) -> None:
    where = "127.0.0.1", "http://localhost:6831"
    joined = "http://localhost:6830"
    assert "its keys are valid here too" in shown(capsys, *where, joined=joined)
    text = shown(capsys, *where, joined=joined, shares_keys=False)
    assert "its keys are not valid here, nor ours there" in text
