"""The local directory of a private folder is recognized by every command and every other sync."""

import os
import shlex
import shutil
from unittest.mock import ANY

import pytest

from aeorsync.config.settings import Exit
from aeorsync.device.folder.disk import temp_names
from aeorsync.runtime import private_marker
from tests.support.commands.processes import told
from tests.support.loopback.relay import Relay
from tests.support.messages import assert_mentions

PAGE = "SECRET dir/SECRET page"


@pytest.fixture
def wire(node, run, root, monkeypatch):
    """Records all requests; no test may send the word SECRET unless it says so."""
    assert run
    assert root
    with Relay(node.port) as relay:
        relay.captured = bytearray()
        monkeypatch.setenv("AEORSYNC_URL", relay.url)
        yield relay
        assert b"SECRET" not in relay.captured


@pytest.fixture
def plain(wire, root):
    """The URL of an unencrypted path."""
    return wire.url + root.replace("/diary", "/docs")


@pytest.fixture
def local(run, wire, root, here):
    """A synced private folder inside ``docs``, which is not synced yet."""
    folder = here / "docs/diary"
    (folder / PAGE).parent.mkdir(parents=True)
    (folder / PAGE).write_text("SECRET text")
    (here / "docs/public").write_text("public")
    run("sync", str(folder), wire.url + root, "--private")
    return folder


def output(done):
    return (done.stdout + done.stderr).decode()


def remove_private_marker(folder):
    private_marker.unmark(folder)


def test_markers_have_names_that_clients_of_all_versions_ignore():
    for name in (private_marker.FILE, private_marker.EXEMPTION):
        assert temp_names.is_temp(name)
        assert temp_names.parse(name) is None


@pytest.mark.parametrize("marked", [True, False], ids=["marked", "set up by the release"])
@pytest.mark.parametrize("name", ["diary", "moved"])
def test_an_outer_sync_skips_a_private_folder_and_says_so(run, local, plain, marked, name):
    if not marked:
        remove_private_marker(local)
    local.rename(local.with_name(name))
    assert "SECRET" not in output(run("sync", "docs", plain, "--dry-run"))
    assert_mentions(output(run("sync", "docs", plain)), f"{name} is a private", "skips")
    assert [one["name"] for one in told(run("ls", plain, "--json"))["items"]] == ["public"]


@pytest.mark.parametrize("marked", [True, False], ids=["marked", "set up by the release"])
def test_a_forgotten_private_folder_stays_private_also_as_a_copy(run, here, local, plain, marked):
    if not marked:
        remove_private_marker(local)
    assert "It stays private" in output(run("sync", "forget", str(local)))
    (here / "docs/copy").mkdir()
    for file in (PAGE, private_marker.FILE):  # as ``cp -r``: without extended attributes
        (here / "docs/copy" / file).parent.mkdir(exist_ok=True)
        shutil.copyfile(local / file, here / "docs/copy" / file)
    for folder in ("docs/diary", "docs/copy", "docs/copy/SECRET dir"):
        assert "Nothing was sent" in output(run("sync", folder, plain, code=Exit.FOLDER_GONE))
    run("sync", "docs", plain)


def test_another_user_recognizes_a_private_folder(run, local, plain, tmp_path):
    other = {"XDG_STATE_HOME": str(tmp_path / "other user")}
    run("sync", "docs", plain, **other)
    run("sync", str(local), f"{plain}2", code=Exit.FOLDER_GONE, **other)
    run("put", str(local / PAGE), f"{plain}/", code=Exit.USAGE, **other)


def test_a_private_folder_whose_marker_file_was_deleted_is_still_private(run, local, plain):
    run("sync", "forget", str(local))
    try:
        os.getxattr(local, private_marker.ATTRIBUTE)
    except OSError:
        pytest.skip("needs a temporary directory with extended attributes")
    (local / private_marker.FILE).unlink()
    assert "skips it" in output(run("sync", "docs", plain))


def test_a_mistyped_path_is_refused_and_leaves_no_record(run, local, wire, root):
    run("sync", str(local), f"{wire.url}{root}y", code=Exit.FOLDER_GONE)
    assert len(told(run("sync", "status", "--json"))["folders"]) == 1


def test_a_private_folder_can_be_inside_a_synced_one_on_both_sides(run, here, plain):
    (here / "docs").mkdir()
    run("sync", "docs", plain)
    (here / "docs/inner").mkdir()
    (here / "docs/inner/SECRET").write_text("SECRET")
    for _ in range(2):
        run("sync", "docs/inner", f"{plain}/inner", "--private")
        run("sync", "docs", plain)
    assert run("cat", f"{plain}/inner/SECRET").stdout == b"SECRET"
    assert (here / "docs/inner/SECRET").exists()


@pytest.mark.parametrize("passphrase", ["sesame", ""], ids=["opened", "not opened"])
def test_a_listed_private_folder_is_skipped_from_the_first_pass(run, here, plain, passphrase):
    (here / "docs/inner").mkdir(parents=True)
    (here / "docs/inner/old").write_text("old")
    run("sync", "docs", plain)
    (here / "docs/inner/SECRET").write_text("SECRET")
    (here / "list.toml").write_text(
        f'[[sync]]\nlocal = "{here}/docs"\nremote = "{plain}"\n'
        f'[[sync]]\nlocal = "{here}/docs/inner"\nremote = "{plain}-inner"\nprivate = true\n'
    )
    words = "sync", "--all", "--config", "list.toml"
    assert "SECRET" not in output(run(*words, "--dry-run", code=Exit.USAGE))
    done = run(*words, code=0 if passphrase else Exit.USAGE, AEORSYNC_PASSPHRASE=passphrase)
    assert passphrase or "AEORSYNC_PASSPHRASE" in output(done)
    assert "uploaded unencrypted before" in output(done)
    assert_mentions(output(done), "inner is a private", "skips")


def test_earlier_plaintext_uploads_are_reported_and_purging_them_keeps_local_files(
    run, here, plain
):
    (here / "docs/inner").mkdir(parents=True)
    (here / "docs/inner/old").write_text("old")
    run("sync", "docs", plain)
    text = output(run("sync", "docs/inner", f"{plain}-inner", "--private"))
    (advice,) = (line for line in text.splitlines() if "uploaded unencrypted before" in line)
    run(*shlex.split(advice.partition(": aeorsync ")[2]), "--yes")
    run("sync", "docs", plain)
    assert (here / "docs/inner/old").read_text() == "old"


def test_put_sends_a_private_folder_only_encrypted(run, here, local, plain, root):
    (here / "link").symlink_to(local / PAGE)
    for sources in (["docs/diary"], [f"docs/diary/{PAGE}"], ["link"]):
        assert "Nothing was sent" in output(run("put", *sources, f"{plain}/", code=Exit.USAGE))
    run("stat", plain, code=Exit.NOT_FOUND)
    several = run("put", "docs/diary", "link", "docs/public", plain, code=Exit.FAILED)
    assert output(several).count("in a local private") == 2
    assert run("cat", f"{plain}/public").stdout == b"public"
    assert "is a local private" in output(run("put", "docs", plain, code=Exit.FAILED))
    run("put", "docs/diary", "docs/public", f"{root}/again")
    assert run("cat", f"{root}/again/diary/{PAGE}").stdout == b"SECRET text"


@pytest.mark.parametrize(
    "command", ["cat", "ls", "stat", "history", "restore", "rm", "share", "mkdir", "purge", "diff"]
)
def test_a_local_path_in_a_private_folder_is_not_sent_as_a_server_path(
    run, local, wire, root, command, monkeypatch
):
    refused = run(command, str(local / PAGE), "--url", wire.url, code=Exit.USAGE)
    assert f"On the node it is: {wire.url}{root}/{PAGE}" in output(refused)
    monkeypatch.chdir(local)
    run(command, "SECRET deleted", "--url", wire.url, code=Exit.USAGE)
    assert run("cat", f"{root}/{PAGE}").stdout == b"SECRET text"


@pytest.mark.parametrize(
    "command",
    [
        "cat",
        "ls",
        "tree",
        "stat",
        "du",
        "find",
        "history",
        "restore",
        "rm",
        "share",
        "mkdir",
        "purge",
        "diff",
        "get",
    ],
)
def test_a_local_path_in_a_private_folder_is_sent_only_encrypted(run, local, command, monkeypatch):
    monkeypatch.chdir(local)
    assert run("cat", PAGE).stdout == b"SECRET text"
    for path in (str(local / PAGE), "SECRET deleted", "./SECRET dir"):
        assert b"Traceback" not in run(command, path, code=ANY).stderr


def test_a_local_path_in_a_private_folder_is_not_sent_as_a_rule_or_policy(run, local):
    inside = str((local / PAGE).parent)
    for words in (
        ["keys", "create", "guest", "--read", inside],
        ["policies", "set", inside, "--conflicts", "newest"],
        ["policies", "remove", inside],
        ["snapshots", "restore", "before", "--path", inside],
    ):
        assert "inside the private folder" in output(run(*words, code=Exit.USAGE))


def test_a_relative_server_path_that_is_no_private_name_works(run, local, root, monkeypatch):
    monkeypatch.chdir(local)
    top = root.split("/")[1]
    run("put", PAGE, f"{root[1:]}/copy")
    assert run("cat", f"{root[1:]}/copy").stdout == b"SECRET text"
    run("keys", "create", "guest", "--read", top)
    (local / top).mkdir()
    run("cat", f"{top}/SECRET", code=Exit.NOT_FOUND)


def test_conflicts_does_not_map_a_private_path_through_an_outer_sync(run, local, plain):
    run("sync", "docs", plain)
    run("sync", "forget", str(local))
    run("conflicts", "diff", str(local / PAGE), code=Exit.USAGE)


def test_a_relative_path_that_means_the_same_file_on_the_node_works(run, here, wire, root):
    folder = here / root[1:]
    folder.mkdir(parents=True)
    (folder / "SECRET").write_text("SECRET")
    run("sync", str(folder), wire.url + root, "--private")
    assert run("cat", f"{root[1:]}/SECRET").stdout == b"SECRET"


def test_unmark_allows_unencrypted_uploads_once_the_private_sync_has_ended(
    run, local, plain, wire
):
    run("sync", "docs", plain)
    refused = run("private", "unmark", str(local), "--yes", code=Exit.USAGE)
    run(*shlex.split(output(refused).partition(": aeorsync ")[2]))
    run("private", "unmark", str(local), code=Exit.USAGE)  # there is no terminal to ask at
    assert b"SECRET" not in wire.captured
    run("private", "unmark", str(local), "--yes")
    run("sync", "docs", plain)
    assert run("cat", f"{plain}/diary/{PAGE}").stdout == b"SECRET text"
    wire.captured.clear()


def test_unmark_frees_one_directory_or_a_copy_and_not_the_original(run, here, local, plain):
    (local / "shared").mkdir()
    (local / "shared/file").write_text("shared")
    copy = shutil.copytree(local, here / "copy", ignore=shutil.ignore_patterns("SECRET*"))
    for folder in (local / "shared", copy):
        run("private", "unmark", str(folder), "--yes")
        run("sync", str(folder), f"{plain}-{folder.name}")
    assert run("cat", f"{plain}-shared/file").stdout == b"shared"
    run("sync", str(local), plain, code=Exit.FOLDER_GONE)


def test_another_directory_at_the_path_of_a_private_folder_is_not_marked(run, local, wire, root):
    local.rename(local.with_name("away"))
    local.mkdir()
    run("sync", str(local), wire.url + root, code=Exit.FOLDER_GONE)
    assert not private_marker.is_marked(local)


def test_an_invitation_is_refused_before_a_private_folder_is_listed(run, local, wire, tmp_path):
    run("sync", "forget", str(local))
    config = {"HOME": str(tmp_path), "XDG_CONFIG_HOME": str(tmp_path / "config")}
    for words in (["invite"], ["accept", wire.url, "7-river-lamp"]):
        refused = run(*words, "./docs/diary", "--no-service", code=Exit.USAGE, **config)
        assert "is a private folder" in output(refused)
    assert not list(tmp_path.rglob("aeorsync.toml"))
