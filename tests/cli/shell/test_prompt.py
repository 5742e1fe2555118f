"""The shell history has a maximum size and never stores secrets."""

from pathlib import Path

import pytest

from aeorsync.cli.shell.prompt import MAX_HISTORY_LINES, ShellHistory


def test_history_is_loaded_newest_first_and_readable_only_by_its_owner(tmp_path: Path) -> None:
    file = tmp_path / "aeorsync" / "history"
    for line in ("ls /", "cluster status"):
        ShellHistory(file).store_string(line)
    assert list(ShellHistory(file).load_history_strings()) == ["cluster status", "ls /"]
    assert file.stat().st_mode & 0o777 == 0o600
    assert file.parent.stat().st_mode & 0o077 == 0


@pytest.mark.parametrize(
    "line",
    [
        "ls --key 0123",
        "ls --key=0123",
        "cluster join http://b:1 --join-token 0123",
        "put aeor_k_0123 /",
        " ls /",
        "ls /a\x1b[2J",
    ],
    ids=["flag", "flag-with-value", "token", "key-as-a-word", "blank", "escape"],
)
def test_secrets_are_not_remembered(tmp_path: Path, line: str) -> None:
    ShellHistory(tmp_path / "history").store_string(line)
    assert not (tmp_path / "history").exists()


def test_the_history_file_is_truncated_to_the_maximum(tmp_path: Path) -> None:
    file = tmp_path / "history"
    file.write_text("".join(f"ls /{n}\n" for n in range(2 * MAX_HISTORY_LINES + 1)))
    assert len(list(ShellHistory(file).load_history_strings())) == MAX_HISTORY_LINES
    assert file.read_text().splitlines()[-1] == f"ls /{2 * MAX_HISTORY_LINES}"
    assert len(file.read_text().splitlines()) == MAX_HISTORY_LINES


def test_an_unwritable_directory_only_disables_the_history(tmp_path: Path) -> None:
    (tmp_path / "taken").write_text("")
    history = ShellHistory(tmp_path / "taken" / "history")
    history.store_string("ls /")
    assert list(history.load_history_strings()) == []
