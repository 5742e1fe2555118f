"""The banner that is printed when a node is ready."""

import os
from pathlib import Path
from typing import Any

import pytest

from aeorsync.cli.output import banner
from aeorsync.core.internal_files import has_printed_root_key
from aeorsync.device.folder.disk import identity
from aeorsync.node.server.node import ReadyInfo
from tests.support.messages import assert_mentions

KEY = "aeor_k_" + "0" * 16 + "_" + "1" * 64


def render_banner(capsys: pytest.CaptureFixture[str], host: str, url: str, **facts: Any) -> str:
    usual = {"version": "1", "data": Path("/data"), "node_id": 1, "root_key": KEY, "joined": None}
    usual |= {"shares_keys": True, "is_open": False}
    banner.print_banner(ReadyInfo(url=url, host=host, **usual | facts), as_json=False)
    return capsys.readouterr().out


def test_the_banner_warns_about_reachability_and_missing_encryption(
    capsys: pytest.CaptureFixture[str],
) -> None:
    text = render_banner(capsys, "0.0.0.0", "http://localhost:6830")  # noqa: S104  # the default
    assert "Other machines can reach it" in text
    assert "Nothing is encrypted" in text
    text = render_banner(capsys, "0.0.0.0", "https://a.example:6830")  # noqa: S104
    assert "Other machines can reach it" in text
    assert "Nothing is encrypted" not in text
    assert "Other machines" not in render_banner(capsys, "127.0.0.1", "http://localhost:6830")


def test_the_banner_fits_80_columns_except_for_the_key_on_its_own_line(
    capsys: pytest.CaptureFixture[str],
) -> None:
    lines = render_banner(capsys, "0.0.0.0", "http://localhost:6830").splitlines()  # noqa: S104
    assert [line for line in lines if len(line) > 80] == [KEY]


def test_the_banner_says_whether_keys_are_shared_after_joining(
    capsys: pytest.CaptureFixture[str],
) -> None:
    where = "127.0.0.1", "http://localhost:6831"
    joined = "http://localhost:6830"
    assert "are valid here" in render_banner(capsys, *where, joined=joined)
    text = render_banner(capsys, *where, joined=joined, shares_keys=False)
    assert_mentions(text, "not valid here", "not valid there")


def test_a_second_node_is_recommended_only_in_a_way_that_can_start(
    capsys: pytest.CaptureFixture[str],
) -> None:
    where = "127.0.0.1", "http://localhost:6831"
    assert "invite --node" in render_banner(capsys, *where)
    assert "invite" not in render_banner(capsys, *where, is_open=True, root_key=None)


@pytest.mark.parametrize("as_json", [False, True])
@pytest.mark.parametrize("is_synced", [False, True])
def test_output_to_a_file_in_a_synced_folder_has_only_the_path_of_the_root_key(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], *, as_json: bool, is_synced: bool
) -> None:
    (tmp_path / "docs/sub").mkdir(parents=True)
    if is_synced:
        (tmp_path / "docs" / identity.ID_FILE).write_text("0" * 32)
    facts = {"version": "1", "data": tmp_path, "node_id": 1, "root_key": KEY, "joined": None}
    ready = ReadyInfo(url="http://a:1", host="127.0.0.1", shares_keys=True, is_open=False, **facts)
    before = os.dup(1)
    try:
        with (tmp_path / "docs/sub/nohup.out").open("w") as output:
            os.dup2(output.fileno(), 1)
        banner.print_banner(ready, as_json=as_json)
    finally:
        os.dup2(before, 1)
        os.close(before)
    text = capsys.readouterr().out
    assert (KEY not in text, str(tmp_path / "root.key") in text) == (is_synced, is_synced)
    assert has_printed_root_key(text.encode()) is not is_synced
