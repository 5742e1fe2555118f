"""Directories, secrets, PowerShell quoting and path arguments on Windows."""

import json
import sys
from datetime import UTC, datetime
from pathlib import Path

import pytest

from aeorsync.cli.amounts import parse_moment
from aeorsync.cli.output.text import local_datetime
from aeorsync.cli.path_syntax import is_local_spelling, is_server_spelling
from aeorsync.cli.shell.session import split_partial_line
from aeorsync.config import folders, settings_file
from aeorsync.config.profiles import Profile, Profiles
from aeorsync.config.target import resolve_target
from aeorsync.config.values import RawValue, parse_auth
from aeorsync.config.xdg import app_directory
from aeorsync.errors import StartupError
from aeorsync.system import user


def test_settings_are_in_local_app_data_unless_an_absolute_xdg_variable_is_set(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("LOCALAPPDATA", r"C:\local")
    assert app_directory("XDG_STATE_HOME", {}) == Path(r"C:\local\aeorsync")
    assert app_directory("XDG_DATA_HOME", {}) == Path(r"C:\local\aeorsync\data")
    assert app_directory("XDG_STATE_HOME", {"XDG_STATE_HOME": r"D:\x"}) == Path(r"D:\x\aeorsync")
    assert app_directory("XDG_STATE_HOME", {"XDG_STATE_HOME": "/x"}) == Path(r"C:\local\aeorsync")


def test_a_key_that_cannot_be_decrypted_is_kept_and_blocks_only_its_own_profile(
    tmp_path: Path,
) -> None:
    environment = {"XDG_CONFIG_HOME": str(tmp_path)}
    profiles = Profiles.for_current_user(environment)
    file = profiles.save(Profile("a", "http://nas", "secret"))
    damaged = {"url": "http://nas", "key": "dpapi:AAAA"}
    file.write_text(json.dumps({"profiles": {"a": damaged}}))
    profiles.save(Profile("b", "http://nas", "other"))
    assert json.loads(file.read_text())["profiles"]["a"] == damaged
    assert resolve_target("http://nas", None, environment).key == "other"
    with pytest.raises(StartupError, match=r"another account.*login http://nas --profile a"):
        resolve_target(None, None, environment, profile="a")


def test_logins_copied_from_another_system_are_read_and_then_sealed(tmp_path: Path) -> None:
    file = tmp_path / "profiles.json"
    file.write_text(json.dumps({"profiles": {"a": {"url": "http://nas", "key": "secret"}}}))
    Profiles(file).save(Profile("b", "http://nas", None))
    assert Profiles(file).get("a").key == "secret"
    assert "secret" not in file.read_text()


@pytest.mark.parametrize(
    ("word", "quoted"),
    [
        (r"C:\Users\Zoë", r"C:\Users\Zoë"),
        ("--url", "--url"),
        (r"C:\My Files", r'"C:\My Files"'),
        ("it's", '"it\'s"'),
        ("a,b;c", '"a,b;c"'),
        ("-a.b", '"-a.b"'),
        ("@a", '"@a"'),
        ("$(calc)", "'$(calc)'"),
        ("`n", "'`n'"),
        ("$a'; calc \u2019", "'$a''; calc \u2019\u2019'"),
        ("\u201d; calc", "'\u201d; calc'"),
    ],
)
def test_recommended_commands_are_quoted_for_powershell(word: str, quoted: str) -> None:
    assert user.quote(word) == quoted


def test_recommended_commands_use_only_operators_of_windows_powershell() -> None:
    assert user.join([r"C:\a b\aeorsync", "ls"]) == r'& "C:\a b\aeorsync" ls'
    assert user.chain(["a", "b", "c"]) == "a; if ($?) { b; if ($?) { c } }"
    assert user.with_input("a", r"C:\k") == r"Get-Content -LiteralPath C:\k | a"


def test_wildcards_treat_brackets_and_office_lock_files_as_ordinary_names(tmp_path: Path) -> None:
    for name in ("[a]1.txt", "a1.txt"):
        (tmp_path / name).touch()
    assert user.expand_local_argument(rf"{tmp_path}\[a]?.TXT") == [str(tmp_path / "[a]1.txt")]
    for argument in ("~$report.docx", rf"\\?\{tmp_path}", rf"{tmp_path}\*.none", "%TEMP%"):
        assert user.expand_local_argument(argument) == [argument]


def test_the_python_of_the_microsoft_store_causes_a_warning(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert user.installation_warning() is None
    package = "PythonSoftwareFoundation.Python.3.13_3.13.496.0_x64__qbz5n2kfra8p0"
    monkeypatch.setattr(sys, "base_prefix", rf"C:\Program Files\WindowsApps\{package}")
    assert "Microsoft Store" in user.installation_warning()


def test_drives_and_backslashes_mean_local_paths_and_a_slash_means_the_server() -> None:
    assert all(map(is_local_spelling, (r"C:\x", "C:/x", r".\x", r"a\b", r"\\nas\x", r"~\x")))
    assert not any(map(is_local_spelling, ("a/b", "/a:b", r"/a\b", "//a/b", "http://nas/a")))
    assert all(map(is_server_spelling, ("/a", "//a/b", "http://nas/a")))


def test_a_backslash_is_not_an_escape_in_the_shell() -> None:
    assert user.split_words(r'put C:\a\ "C:\b c\" /') == ["put", "C:\\a\\", "C:\\b c\\", "/"]
    assert split_partial_line(r"put C:\Users\a").last == r"C:\Users\a"


@pytest.mark.parametrize("text", [r"file://C:\x\id", "file:///C:/x/id"])
def test_an_identity_file_may_be_on_a_drive(text: str) -> None:
    assert parse_auth(RawValue(text, "--auth"))[1] == Path(r"C:\x\id")


def test_a_folder_added_to_a_utf_16_settings_file_is_read_back(tmp_path: Path) -> None:
    file = tmp_path / "aeorsync.toml"
    file.write_bytes("# mine\r\n".encode("utf-16"))
    remote = folders.parse_remote(RawValue("http://nas/docs", "remote"))
    folder = folders.SyncFolder(Path(r"C:\Users\Zoë\new\temp"), remote)
    settings_file.add(file, folder)
    assert folders.load(file) == (folder,)
    assert file.read_bytes().count(b"\n") == file.read_bytes().count(b"\r\n")


def test_times_before_1970_are_shown_and_parsed() -> None:
    assert local_datetime(-365 * 86_400_000) == datetime(1969, 1, 1, tzinfo=UTC)
    assert local_datetime(parse_moment("1960-05-01 12:00", "--at", use_end=False)).hour == 12
