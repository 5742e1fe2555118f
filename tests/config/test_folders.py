from pathlib import Path
from typing import Any

import pytest

from aeorsync.config import toml
from aeorsync.config.folders import (
    RemoteLocation,
    SyncFolder,
    find_config_file,
    load,
    parse_remote,
    require_no_overlap,
)
from aeorsync.config.settings import Exit
from aeorsync.config.settings import load as load_settings
from aeorsync.config.settings_file import add
from aeorsync.config.values import RawValue, parse_path
from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.core.paths import TreePath
from aeorsync.core.reconcile import Direction
from aeorsync.errors import StartupError

TWO = """
[server]
port = 6831

[[sync]]
local = "/home/ada/docs"
remote = "http://Files.example:6830/docs/"

[[sync]]
local = "~/photos"
remote = "https://files.example"
profile = "home"
direction = "push"
include = ["*.jpg"]
exclude = ["raw/"]
max_delete = 10
delete_local = false
delete_remote = false
"""


def write_config(folder: Path, text: str) -> Path:
    file = folder / "aeorsync.toml"
    file.write_text(text)
    return file


def sync_table(**other: str) -> str:
    fields = {"local": '"/a"', "remote": '"http://h"'} | other
    return "[[sync]]\n" + "".join(f"{key} = {value}\n" for key, value in fields.items())


def test_every_table_is_a_folder(tmp_path: Path) -> None:
    first, second = load(write_config(tmp_path, TWO))
    assert first == SyncFolder(
        local=Path("/home/ada/docs"),
        remote=RemoteLocation("http://files.example:6830", TreePath("/docs")),
    )
    assert second == SyncFolder(
        local=Path("~/photos").expanduser(),
        remote=RemoteLocation("https://files.example", TreePath("/")),
        profile="home",
        direction=Direction.PUSH,
        include=("*.jpg",),
        exclude=("raw/",),
        max_delete=DeleteLimit(10, is_percent=False),
        delete_local=False,
        delete_remote=False,
    )


def test_node_settings_and_synced_folders_share_one_config_file(tmp_path: Path) -> None:
    assert load_settings({"config": str(write_config(tmp_path, TWO))}, {}).port == 6831
    assert load(write_config(tmp_path, "[server]\nport = 1\n")) == ()


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("[[sync]]\nlocal = '/a'\n", "sync 1: remote is missing"),
        ("[[sync]]\nremote = 'http://h'\n", "sync 1: local is missing"),
        (sync_table(locl='"/b"'), "sync 1: there is no setting 'locl'; did you mean 'local'?"),
        (sync_table(direction='"up"'), "sync 1.direction: 'up'"),
        (sync_table(direction="1"), "sync 1.direction: must be a string, not 1"),
        (sync_table(include='"*.txt"'), "sync 1.include: must be a list of strings"),
        (sync_table(exclude="[1]"), "sync 1.exclude: must be a list of strings"),
        (sync_table(exclude='[""]'), "sync 1.exclude: ''"),
        (sync_table(max_delete='"101%"'), "sync 1.max_delete: '101%'"),
        (sync_table(max_delete="true"), "sync 1.max_delete: must be a whole number or a string"),
        (sync_table(max_delete="-1"), "sync 1.max_delete: '-1'"),
        (sync_table(delete_local='"no"'), "sync 1.delete_local: must be true or false"),
        (sync_table(local='"docs"'), "sync 1.local: 'docs'"),
        (sync_table(remote='"ftp://h/x"'), "sync 1.remote"),
        (sync_table(remote='"http://h/a/../b"'), "sync 1.remote"),
        (sync_table(remote='"http://h/a%FF"'), "not UTF-8"),
        (sync_table(remote='"docs"'), "http://host:6830/path"),
        ("sync = 1\n", "must be written as tables"),
        ("snyc = 1\n", "there is no setting 'snyc'; did you mean 'sync'?"),
        (sync_table() + sync_table(local='"/a/b"'), "sync 1 and 2 overlap: /a and /a/b"),
        (sync_table(local='"/a/b"') + sync_table(), "overlap"),
        (sync_table() + sync_table(), "overlap"),
        ("[[sync]\n", "not TOML"),
    ],
)
def test_invalid_folder_config_error_names_the_setting(
    tmp_path: Path, text: str, words: str
) -> None:
    with pytest.raises(StartupError) as caught:
        load(write_config(tmp_path, text))
    assert caught.value.exit_code == Exit.CONFIG
    assert words in caught.value.message


def test_a_remote_path_may_be_written_with_or_without_escapes() -> None:
    for text in ("http://h:1/my%20docs/%C3%A9", "http://h:1/my docs/é/"):
        remote = parse_remote(RawValue(text, "remote"))
        assert remote == RemoteLocation("http://h:1", TreePath("/my docs/é"))


def test_a_password_in_a_remote_is_refused_and_not_shown() -> None:
    with pytest.raises(StartupError) as caught:
        parse_remote(RawValue("http://ada:secret@h/x", "remote"))
    assert "secret" not in caught.value.message


def test_config_path_comes_from_the_flag_the_variable_or_the_user_default(tmp_path: Path) -> None:
    environment = {"AEORSYNC_CONFIG": "/b.toml", "XDG_CONFIG_HOME": str(tmp_path)}
    assert find_config_file("/a.toml", environment) == Path("/a.toml")
    assert find_config_file(None, environment) == Path("/b.toml")
    environment["AEORSYNC_CONFIG"] = ""
    assert find_config_file(None, environment) == tmp_path / "aeorsync/aeorsync.toml"
    assert find_config_file(None, {}) == Path("~/.config/aeorsync/aeorsync.toml").expanduser()


def add_folder(file: Path, local: str, url: str, **changes: Any) -> SyncFolder:
    """Add a folder to the config file and return it."""
    folder = SyncFolder(Path(local), parse_remote(RawValue(url, "x")), **changes)
    return add(file, folder)


def test_adding_a_folder_preserves_the_rest_of_the_file(tmp_path: Path) -> None:
    file = tmp_path / "new/aeorsync.toml"
    one = add_folder(
        file, '/home/a"b/ä notes', "http://nas:1/my%20notes/50%25 ", profile="default"
    )
    assert load(file) == (one,)
    file.write_text("# mine\n[server]\nport = 1\n" + file.read_text().rstrip())
    two = add_folder(file, "/home/photos", "http://nas:1/", direction=Direction.PULL)
    assert load(file) == (one, two)
    assert file.read_text().startswith("# mine\n[server]\nport = 1\n")
    before = file.read_text()
    assert add_folder(file, "/home/photos", "http://nas:1/", profile="other") == two
    assert file.read_text() == before


def test_a_folder_whose_server_moved_gets_the_new_address(tmp_path: Path) -> None:
    file = tmp_path / "aeorsync.toml"
    add_folder(file, "/a", "http://nas:1/a", profile="default")
    other = add_folder(file, "/b", "http://nas:1/b")
    moved = add_folder(file, "/a", "https://nas:2/a", profile="default")
    assert load(file) == (moved, other)
    with pytest.raises(StartupError, match="overlap"):
        add_folder(file, "/a/in", "http://nas:1/c")
    with pytest.raises(StartupError, match="overlap"):
        require_no_overlap(file, Path("/"))
    require_no_overlap(file, Path("/a"))


@pytest.mark.parametrize("end", ["\n", "\r\n"])
@pytest.mark.parametrize(("old", "new"), [("", 'profile = "new"\n'), ("profile='old'\n", "")])
def test_updating_a_handwritten_entry_changes_only_address_and_profile(
    tmp_path: Path, old: str, new: str, end: str
) -> None:
    text = (
        f"{sync_table()}\n[[sync]]  # mine\n  remote = 'http://nas:1/b'  # at home\n"
        f"  local = '~/b'\n  exclude = [\n    '[ab]',\n  ]\n{old}NEW[server]\nport = 1\n"
    )
    file = write_config(tmp_path, text.replace("NEW", "").replace("\n", end))
    moved = add_folder(file, str(Path("~/b").expanduser()), "https://nas:2/b", profile="new")
    assert (moved, moved.exclude) == (load(file)[1], ("[ab]",))
    text = text.replace("NEW", new).replace("\n", end)
    # From version 0.15.3, tomlkit keeps the kind of quotes around a value that it replaces.
    expected = [
        text.replace("'http://nas:1/b'", address).replace("'old'", profile)
        for address, profile in [("'https://nas:2/b'", "'new'"), ('"https://nas:2/b"', '"new"')]
    ]
    assert file.read_bytes().decode() in expected


def test_folders_in_inline_tables_can_be_changed_and_added(tmp_path: Path) -> None:
    file = write_config(tmp_path, "sync = [{local = '/a', remote = 'http://nas:1/a'}]\n")
    add_folder(file, "/a", "https://nas:2/a")
    add_folder(file, "/b", "https://nas:2/b")
    assert [str(folder.remote) for folder in load(file)] == ["https://nas:2/a", "https://nas:2/b"]


@pytest.mark.parametrize("name", ["仕事\u3000メモ", "my\xa0notes", "\U0001f469\u200d\U0001f52c"])
def test_folder_name_may_contain_unicode_spaces_and_joiners(tmp_path: Path, name: str) -> None:
    file = write_config(tmp_path, sync_table(exclude=f'["{name}"]'))
    one = add_folder(file, f"/{name}", f"http://nas:1/{name}")
    assert load(file)[1] == one


@pytest.mark.parametrize("name", ["a\tb", "caf\udce9"], ids=ascii)
def test_no_folder_is_added_that_would_make_the_file_unreadable(tmp_path: Path, name: str) -> None:
    file = write_config(tmp_path, sync_table())
    with pytest.raises(StartupError, match="not the name"):
        add_folder(file, f"/{name}/notes", "http://nas:1/notes")
    assert file.read_text() == sync_table()


def test_config_file_keeps_its_crlf_line_endings(tmp_path: Path) -> None:
    file = write_config(tmp_path, sync_table().replace("\n", "\r\n"))
    add_folder(file, "/b", "http://nas:1/b")
    assert file.read_bytes().count(b"\n") == file.read_bytes().count(b"\r\n")


@pytest.mark.parametrize("local", [r"C:\Users\ada", r"C:\notes"])
def test_a_windows_path_in_double_quotes_gets_advice_on_toml_quoting(
    tmp_path: Path, local: str
) -> None:
    file = write_config(tmp_path, f'[[sync]]\nlocal = "{local}"\n')
    with pytest.raises(StartupError, match="single quotes"):
        parse_path(RawValue(str(toml.read(file)["sync"][0]["local"]), "local"))
