"""``sync status`` shows what a node says needs attention, once for each login."""

import json
import sys
from pathlib import Path

import pytest

from aeorsync.cli.run import run
from aeorsync.config.profiles import Profile, Profiles
from aeorsync.device.folder.ledger.registry import FolderRecord, StatusRecord
from aeorsync.device.service import attention
from aeorsync.device.service.attention import identify_login, store_attention
from aeorsync.device.service.folder_status import ClientState, FolderStatus
from aeorsync.device.service.user_records import user_registry
from aeorsync.wire.attention import AttentionItem

URL = "http://127.0.0.1:1"
LOGIN_ID = identify_login(URL, "secret")
FAILED = AttentionItem(id="backup", kind="backup", text="It failed.", command="aeorsync status")


@pytest.fixture
def records(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[FolderRecord]:
    """Return the records of two folders that have the same login."""
    for name in ("XDG_STATE_HOME", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(name, str(tmp_path / name))
    created = []
    for name in ("notes", "photos"):
        local, path = tmp_path / name, f"/{name}"
        record = user_registry().find_or_new(local, URL, path)
        record.create_directory()
        record.write(StatusRecord(local=str(local), url=URL, path=path, login_id=LOGIN_ID))
        created.append(record)
    return created


def succeed(*words: str) -> None:
    with pytest.raises(SystemExit) as ended:
        sys.exit(run(list(words)))
    assert not ended.value.code


def status(capsys: pytest.CaptureFixture[str], *options: str) -> str:
    capsys.readouterr()
    succeed("sync", "status", *options)
    return capsys.readouterr().out


def test_an_entry_is_shown_once_with_its_age_until_any_folder_learns_of_the_fix(
    records: list[FolderRecord], capsys: pytest.CaptureFixture[str]
) -> None:
    for record in records:
        store_attention(LOGIN_ID, record, [FAILED], is_final=True)
    text = status(capsys)
    assert text.count(f"Needs attention on {URL} (as of ") == 1
    assert text.endswith(" ago):\n  It failed.\n    aeorsync status\n")
    [listed] = json.loads(status(capsys, "--json"))["attention"]
    assert [item["id"] for item in listed["items"]] == ["backup"]
    store_attention(LOGIN_ID, records[0], [], is_final=True)
    records[0].forget()
    assert "It failed" not in status(capsys)


def test_a_node_cannot_send_escape_sequences_to_the_terminal(
    records: list[FolderRecord], capsys: pytest.CaptureFixture[str]
) -> None:
    item = AttentionItem(id="a", kind="new", text="a\x1b[2J\nb", command="c\x9b\u202ed")
    store_attention(LOGIN_ID, records[0], [item], is_final=True)
    assert status(capsys).endswith("  a\\x1b[2J\\nb\n    c\\x9b\\u202ed\n")


def test_a_command_names_its_server_if_that_is_not_the_default(
    records: list[FolderRecord], capsys: pytest.CaptureFixture[str]
) -> None:
    item = AttentionItem(id="a", kind="suspension", text="", command="aeorsync keys resume 7")
    store_attention(LOGIN_ID, records[0], [item], is_final=True)
    assert status(capsys).endswith(f"    aeorsync keys resume 7 --url {URL}\n")


def test_entries_disappear_with_the_last_folder(
    records: list[FolderRecord], capsys: pytest.CaptureFixture[str]
) -> None:
    store_attention(LOGIN_ID, records[0], [FAILED], is_final=True)
    records[0].forget()
    assert "It failed" in status(capsys)
    records[1].forget()
    assert "It failed" not in status(capsys)


def test_entries_disappear_with_the_login(
    records: list[FolderRecord], capsys: pytest.CaptureFixture[str]
) -> None:
    Profiles.for_current_user().save(Profile("default", URL, "secret"))
    store_attention(LOGIN_ID, records[0], [FAILED], is_final=True)
    succeed("logout")
    assert "It failed" not in status(capsys)


def test_folders_on_different_nodes_do_not_keep_replacing_the_list(
    records: list[FolderRecord],
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(
        attention, "read_status", lambda record: FolderStatus(record.read(), ClientState.WATCHING)
    )
    store_attention(LOGIN_ID, records[0], [FAILED], is_final=False)
    store_attention(LOGIN_ID, records[1], [], is_final=False)
    assert "It failed" in status(capsys)
