"""File commands open a private folder automatically and send no plaintext to nodes."""

import shutil
from unittest.mock import patch

import pytest

from aeorsync.cli.files import target_folder
from aeorsync.config.settings import Exit
from aeorsync.core.private.layout import MARKER_CONTENT
from tests.support.commands.private_folders import fill
from tests.support.commands.processes import told
from tests.support.library.private_folders import chunks_of, contents, hidden, plant
from tests.support.loopback.relay import Relay
from tests.support.messages import assert_mentions
from tools.folders.trees import look


@pytest.fixture
def wire(node, run, monkeypatch):
    assert run
    with Relay(node.port) as relay:
        relay.captured = bytearray()
        monkeypatch.setenv("AEORSYNC_URL", relay.url)
        yield relay


def test_no_name_and_no_content_reaches_a_node(run, node, root, diary, here, wire):
    fill(here / "from", 4_500_000)  # more than is read at once
    text, copy = f"{root}/SECRET dir/SECRET.txt", f"{root}/SECRET copy"
    run("put", "from", root)
    with patch.object(target_folder, "MAX_BATCHED_FILE_BYTES", 1):  # each is read by its version
        run("get", root, "-o", "back", "--at", "0s")
    assert look(here / "back").tree == look(here / "from").tree
    run("snapshots", "create", "monday")
    run("put", "-", text, give=b"SECRET new")
    assert run("cat", f"{root}/SECRET link").stdout == b"SECRET new"
    assert run("cat", text, "--snapshot", "monday", "--range", "-4").stdout == b"text"
    assert b"+SECRET new" in run("diff", text).stdout
    assert told(run("history", text, "--json"))["history"][0]["size"] == 10
    assert told(run("stat", text, "--json"))["size"] == 10
    assert told(run("du", root, "--json"))["files"] == 4
    assert run("find", root, "--glob", "*.txt").stdout.decode() == f"{text}\n"
    assert b"SECRET empty/" in run("tree", root).stdout
    run("mkdir", f"{root}/SECRET made")
    run("ln", "SECRET target", f"{root}/SECRET made/SECRET ln")
    run("cp", text, copy)
    run("mv", copy, f"{root}/SECRET made")
    run("rm", "-ry", f"{root}/SECRET made")
    assert b"SECRET made/SECRET copy" in run("ls", "--deleted", root).stdout
    run("restore", f"{root}/SECRET made")
    assert run("cat", f"{root}/SECRET made/SECRET copy").stdout == b"SECRET new"
    diary.put(text, b"SECRET other", base="")
    assert b"SECRET.txt" in run("conflicts", "list", root).stdout
    outside = run("conflicts", "list")
    assert b"1 conflict in a private folder" in outside.stderr
    assert outside.stdout == b"no other conflicts\n"
    assert b"-SECRET other" in run("conflicts", "diff", text).stdout
    assert b"undo" not in run("conflicts", "keep-both", text, "--name", "SECRET both").stdout
    run("restore", root, "--snapshot", "monday")
    run("get", root, "-o", "then", "--snapshot", "monday")
    run("get", root, "-o", "now")
    assert look(here / "then").tree == look(here / "now").tree == look(here / "from").tree
    run("purge", text, "-y")
    run("history", text, code=Exit.NOT_FOUND)
    for refused in (("search", "SECRET", "--in"), ("share",), ("find", "--watch")):
        assert f"{root} is private: ".encode() in run(*refused, text, code=1).stderr
    run("mv", text, "/plain", code=Exit.USAGE)
    shutil.copytree(here / "from", here / "above/diary", symlinks=True)
    assert b"a private folder" in run("put", "above", root.removesuffix("/diary"), code=1).stderr
    assert len(wire.captured) > 4_500_000
    assert b"SECRET" not in wire.captured
    assert b"sesame" not in wire.captured
    files = [node.log_file, *(one for one in node.data.rglob("*") if one.is_file())]
    assert [one for one in files if b"SECRET" in one.read_bytes()] == []
    run("put", "-", "/plain", give=b"SECRET")
    assert b"SECRET" in wire.captured


def test_a_plain_path_costs_one_request_for_each_folder_above_it(run, client, wire):
    client.put("/plain-a/b/c", b"c")
    for words, requests in ((("stat", "/plain-a"), 1), (("cat", "/plain-a/b/c"), 3)):
        wire.captured.clear()
        run(*words)
        assert wire.captured.count(b" HTTP/1.1\r\n") == requests


def test_wrong_and_missing_passphrases_have_distinct_exit_codes(run, root):
    run("ls", root, code=Exit.LOCKED, AEORSYNC_PASSPHRASE="barley")
    done = run("ls", root, code=Exit.USAGE, AEORSYNC_PASSPHRASE="")
    assert b"Set AEORSYNC_PASSPHRASE" in done.stderr


@pytest.mark.parametrize("harm", ["none", "replaced", "deleted"])
def test_a_file_that_is_put_to_the_root_goes_into_the_folder(run, client, root, diary, here, harm):
    if harm == "replaced":
        client.put(root, b"plain", content_type="text/plain")
    elif harm == "deleted":
        client.delete(root)
    (here / "diary").write_text("text")
    assert (b"marker file" in run("put", "diary", root).stderr) == (harm != "none")
    run("put", "diary", root.removesuffix("diary"), code=1)
    assert (client.read(root), contents(diary)) == (MARKER_CONTENT, {"diary": b"text"})


def test_marker_and_store_are_moved_and_deleted_together_without_a_passphrase(
    run, client, root, diary
):
    diary.put(f"{root}/a", b"a")
    above, other = root.removesuffix("/diary"), f"{root}2"

    def names_after(*words, code=0):
        run(*words, code=code, AEORSYNC_PASSPHRASE="")
        return [one.name for one in client.list(above, after="")]

    assert names_after("mv", root, other) == ["diary2", "diary2.private"]
    assert names_after("put", "-", f"{root}/a", code=Exit.FOLDER_GONE) == names_after("ls", above)
    assert len(names_after("cp", other, root)) == len(names_after("rm", other, code=1)) == 4
    assert names_after("rm", "-ry", other, root) == []
    assert names_after("restore", other) == ["diary2", "diary2.private"]
    assert run("cat", f"{other}/a").stdout == b"a"


def test_purging_the_root_removes_only_the_history_of_the_marker(run, client, root, diary):
    diary.put(f"{root}/a", b"a")
    client.put(root, b"plain", content_type="text/plain")
    version = client.stat(root).version
    client.snapshot("before-the-purge")
    assert_mentions(run("purge", root, "-y").stdout, "history", "marker file")
    assert version not in {one.id for one in client.history(root).versions}
    assert (client.read(root), contents(diary)) == (MARKER_CONTENT, {"a": b"a"})


def test_a_forged_file_is_reported_and_the_other_files_are_processed(
    run, client, root, diary, here
):
    diary.put(f"{root}/a", b"a")
    plant(client, diary, f"{root}/b", chunks_of(client, diary, f"{root}/a"))
    assert run("ls", root, code=Exit.PROBLEMS).stdout == b"a\nb  forged\n"
    assert run("cat", f"{root}/b", code=Exit.PROBLEMS).stdout == b""
    run("get", root, code=Exit.PROBLEMS)
    assert [one.name for one in (here / "diary").iterdir()] == ["a"]
    run("rm", f"{root}/b")
    run("ls", root)


def test_commands_use_the_key_of_a_synced_folder_which_accepts_their_changes(
    run, node, client, root, diary, here
):
    home = here / "home"
    home.mkdir()
    for name in ("edited", "moved", "deleted", "purged", "both"):
        (home / name).write_text(name)
    run("sync", "home", f"{node.url}{root}")

    def command(*words, **how):
        return run(*words, **how, AEORSYNC_PASSPHRASE="")

    command("snapshots", "create", "home")
    command("put", "-", f"{root}/edited", give=b"new")
    command("mv", f"{root}/moved", f"{root}/there")
    command("rm", f"{root}/deleted")
    command("purge", f"{root}/purged", "-y")
    diary.put(f"{root}/both", b"theirs", base="")
    command("sync", "home", f"{node.url}{root}", code=Exit.CONFLICTS)
    (copy,) = home.glob("both (conflict*")
    stays = copy.read_text()
    command("conflicts", "resolve", str(copy))
    command("restore", f"{root}/deleted")
    command("restore", f"{root}/edited", "--snapshot", "home")
    command("sync", "home", f"{node.url}{root}")
    files = {one.name: one.read_text() for one in home.iterdir() if one.name[0] != "."}
    assert files == {"edited": "edited", "there": "moved", "deleted": "deleted", "both": stays}
    client.delete(root)
    client.delete(f"{root}.private", recursive=True)
    client.mkdir(root)
    for goal in (root, f"{root}/edited"):
        command("put", "home/edited", goal, code=Exit.FOLDER_GONE)
    assert list(client.list(root)) == []


@pytest.mark.parametrize("was_begun", [False, True])
def test_a_deleted_folder_comes_back_as_it_was_at_its_deletion(
    run, client, root, diary, was_begun
):
    eve = told(run("private", "invite", root, "--name", "Eve", "--json"))["passphrase"]
    for name in ("a", "old", "d/a", "d/old", "whole/e/a", "gone/a"):
        diary.put(f"{root}/{name}", b"a")
    diary.mkdir(f"{root}/empty")
    run("rm", "-ry", f"{root}/old", f"{root}/d/old", f"{root}/gone")
    run("private", "remove", root, "Eve", "-y")
    before = [one.path for one in client.walk(f"{root}.private")], contents(diary)
    run("rm", "-ry", root)
    if was_begun:  # by a restore that was interrupted
        client.undelete(f"{root}.private")
    run("restore", root)
    assert ([one.path for one in client.walk(f"{root}.private")], contents(diary)) == before
    run("ls", root, code=Exit.LOCKED, AEORSYNC_PASSPHRASE=eve)


def test_a_folder_with_conflicts_is_not_deleted(run, client, root, diary):
    for text in (b"1", b"2"):
        diary.put(f"{root}/a", text, base="")
    assert b"conflicts list" in run("rm", "-ry", root, code=1).stderr
    assert (client.read(root), len(diary.conflict(f"{root}/a").versions)) == (MARKER_CONTENT, 2)
    diary.resolve(f"{root}/a")
    run("rm", "-ry", root)


def test_no_plaintext_is_uploaded_to_the_old_path_of_a_moved_private_folder(run, client, root):
    above = root.removesuffix("/diary")
    run("mv", above, f"{above}2")
    run("put", "-", f"{root}/x", give=b"x", code=Exit.FOLDER_GONE)
    assert not client.exists(above)
    run("put", "-", f"{above}/plain/x", give=b"x")


def test_a_key_with_partial_access_cannot_renew_delete_or_move_the_folder(
    run, client, root, diary
):
    diary.put(f"{root}/sub/a", b"a")
    rules = ("--write", "/", "--deny", hidden(diary, f"{root}/sub"))
    key = told(run("keys", "create", "part", *rules, "--json"))["key"]
    how = {"code": Exit.NODE_REFUSED, "AEORSYNC_KEY": key, "AEORSYNC_NEW_PASSPHRASE": "x"}
    before = list(client.walk(root.removesuffix("/diary")))
    assert b"rules" in run("private", "renew", root, "-y", **how).stderr
    assert f"rm -r {root}.private {root}".encode() in run("rm", "-ry", root, **how).stderr
    above = root.removesuffix("/diary")
    for words in (("rm", "-ry", above), ("mv", above, f"{above}2")):
        assert f"contains the private folder {root},".encode() in run(*words, **how).stderr
    done = run("mv", root, f"{root}2", **how)
    assert list(client.walk(root.removesuffix("/diary"))) == before
    hides_nothing = told(run("keys", "create", "all", "--write", "/", "--json"))["key"]
    for step in done.stderr.decode().partition("in the folder: ")[2].split("&&"):
        run(*step.split()[1:], AEORSYNC_KEY=hides_nothing)
    assert (client.read(f"{root}2"), run("cat", f"{root}2/sub/a").stdout) == (MARKER_CONTENT, b"a")


@pytest.mark.parametrize("command", ["cp", "mv"])
def test_a_file_cannot_overwrite_the_marker(run, client, root, command):
    above = root.removesuffix("/diary")
    client.put(f"{above}/other/diary", b"plain")
    run(command, "--replace", f"{above}/other/diary", above, code=Exit.FAILED)
    assert (client.read(root), client.read(f"{above}/other/diary")) == (MARKER_CONTENT, b"plain")


@pytest.mark.parametrize("is_home", [False, True])
def test_put_from_a_parent_uploads_nothing_to_a_deleted_private_folder(
    run, node, client, root, here, is_home
):
    above = root.removesuffix("/diary")
    (here / "above/diary").mkdir(parents=True)
    (here / "above/diary/a").write_text("a")
    (here / "above/plain").write_text("plain")
    (here / "link").mkdir()
    (here / "link/diary").symlink_to("../above/diary")
    if is_home:
        run("sync", "above/diary", f"{node.url}{root}")
    run("rm", "-ry", root)
    if is_home:
        client.mkdir(root)
    for sources in (["above"], ["above/diary", "above/plain"], ["link/diary", "above/plain"]):
        assert b"private" in run("put", *sources, above, code=Exit.FAILED).stderr
        assert [one.name for one in client.list(above, depth=-1)] == ["plain"]
    if not is_home:
        run("mkdir", root)
        run("put", "above", above)


def test_the_marker_of_a_deleted_private_folder_is_not_treated_as_the_whole_folder(
    run, client, root
):
    client.snapshot("with-the-diary")
    run("rm", "-ry", root)
    done = run("restore", root, "--snapshot", "with-the-diary", code=Exit.FOLDER_GONE)
    assert f"aeorsync restore {root}.".encode() in done.stderr
    assert not client.exists(root)


def test_purging_a_deleted_private_folder_warns_that_it_can_be_restored(run, root):
    run("rm", "-ry", root)
    assert f"aeorsync purge {root}.private".encode() in run("purge", root, "-y").stderr


def test_new_private_notes_are_merged_if_one_only_adds_lines(run, root, diary):
    path = f"{root}/today.md"
    for text in (b"# Today\n- dig\n", b"# Today\n"):
        diary.put(path, text, base="")
    run("conflicts", "merge", path)
    assert (diary.read(path), diary.conflicts()) == (b"# Today\n- dig\n", [])


def test_a_private_merge_is_labeled(run, root, diary):
    path = f"{root}/list.txt"
    base = diary.put(path, b"a\nb\nc\n").etag
    for text in (b"A\nb\nc\n", b"a\nb\nC\n"):
        diary.put(path, text, base=base)
    run("conflicts", "merge", path)
    assert diary.read(path) == b"A\nb\nC\n"
    history = run("history", path).stdout
    counts = history.count(b"merged"), history.count(b"discarded")
    assert counts == (3, 0)


def test_a_private_conflict_is_merged_without_sending_its_text(run, root, diary, wire):
    path = f"{root}/SECRET.txt"
    diary.put(path, b"SECRET a\nb\nc\n")
    base = diary.stat(path).etag
    for text in (b"SECRET A\nb\nc\n", b"SECRET a\nb\nC\n"):
        diary.put(path, text, base=base)
    assert run("conflicts", "merge", path).stdout.decode() == f"{path}: merged\n"
    assert diary.read(path) == b"SECRET A\nb\nC\n"
    assert diary.conflicts() == []
    for text in (b"SECRET one\n", b"SECRET two\n"):
        diary.put(path, text, base=base)
    assert b"was not merged" in run("conflicts", "merge", path, code=Exit.FAILED).stderr
    assert len(diary.conflicts()) == 1
    assert wire.captured
    assert b"SECRET" not in wire.captured


def test_a_write_with_the_etag_of_a_private_read_keeps_the_unread_side(root, diary, tmp_path):
    path = f"{root}/plan.txt"
    base = diary.put(path, b"first").etag
    for text in (b"loser", b"winner"):
        diary.put(path, text, base=base)
    diary.get(path, tmp_path / "plan.txt")
    diary.put(path, (tmp_path / "plan.txt").read_bytes() + b", edited", base=diary.stat(path).etag)
    sides = {diary.read(path, version=one.id) for one in diary.conflict(path).versions}
    assert sides == {b"loser", b"winner, edited"}


def test_sync_says_merged_after_a_private_merge(run, root, diary, here, wire):
    path = f"{root}/list.txt"
    base = diary.put(path, b"a\nb\nc\n").etag
    run("sync", "synced", wire.url + root, "--private")
    for text in (b"A\nb\nc\n", b"a\nb\nC\n"):
        diary.put(path, text, base=base)
    assert [side.merged for side in diary.merge(path).kept] == [True, True]
    assert b"merged " in run("sync", "synced", wire.url + root).stdout
    assert (here / "synced/list.txt").read_bytes() == b"A\nb\nC\n"
