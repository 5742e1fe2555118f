"""File commands accept a path in a synced folder, and ``ls`` shows an earlier time."""

import json
import socket
import time

import pytest

from aeorsync import Client
from aeorsync.cli import local_paths
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.server_options import ServerOptions
from aeorsync.config.settings import Exit
from aeorsync.config.target import resolve_folder_target
from aeorsync.runtime.clock import format_exact_time
from tests.support.commands.processes import environment, node, run

__all__ = ["environment", "node", "run"]


@pytest.fixture
def client(node):
    with Client(node.url, node.key) as made:
        yield made


@pytest.fixture
def root(tmp_path):
    return f"/{tmp_path.name}/team"


@pytest.fixture
def docs(run, node, root, tmp_path, monkeypatch):
    """A synced folder, which is the working directory."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    folder = tmp_path / "here/docs"
    (folder / "sub").mkdir(parents=True)
    (folder / "a.txt").write_text("a")
    (folder / "sub/b.txt").write_text("b")
    run("sync", str(folder), node.url + root)
    monkeypatch.chdir(folder)
    return folder


def output(done):
    return " ".join((done.stdout + done.stderr).decode().split())


def checkpoint_time():
    time.sleep(0.005)
    moment = format_exact_time(int(time.time() * 1000))
    time.sleep(0.005)
    return moment


def test_every_spelling_of_a_local_path_means_the_synced_file(run, docs, tmp_path, monkeypatch):
    (tmp_path / "link").symlink_to(docs)
    monkeypatch.setenv("HOME", str(docs.parent))
    spellings = "a.txt", "./a.txt", "sub/../a.txt", "../docs/a.txt", "~/docs/a.txt"
    for path in (*spellings, str(docs / "a.txt"), str(tmp_path / "link/a.txt")):
        assert run("cat", path).stdout == b"a"
    monkeypatch.chdir(docs.parent)
    assert run("cat", "docs/sub/b.txt").stdout == b"b"


def test_a_folder_that_is_synced_through_a_symlink_is_found_from_inside(
    run, node, docs, root, monkeypatch
):
    real = docs.parent / "real"
    real.mkdir()
    (real / "c.txt").write_text("c")
    (docs.parent / "link").symlink_to(real)
    run("sync", str(docs.parent / "link"), f"{node.url}{root}-other")
    monkeypatch.chdir(real)
    assert run("ls", ".").stdout.split() == [b"c.txt"]


@pytest.mark.usefixtures("docs")
@pytest.mark.parametrize("command", ["ls", "tree", "stat", "du", "find", "history", "share"])
def test_reading_commands_accept_a_local_folder(run, command):
    assert run(command, "sub").stdout


def test_changing_commands_say_that_the_disk_waits_for_a_sync(run, client, docs, root):
    for words in (
        ["mkdir", "new"],
        ["cp", "a.txt", "new"],
        ["mv", "new/a.txt", "c.txt"],
        ["ln", "a.txt", "link"],
        ["put", "a.txt", "./d.txt"],
        ["rm", "sub/b.txt"],
    ):
        assert f"No client is syncing {docs} now" in output(run(*words))
    names = [one.name for one in client.list(root)]
    assert names == ["new", "sub", "a.txt", "c.txt", "d.txt", "link"]
    assert "No client" not in output(run("mkdir", f"{root}/by-server-path"))


def test_a_name_in_the_folder_never_means_the_same_name_in_the_root(run, client, docs, root):
    name = f"{docs.parts[-3]}.txt"
    client.put(f"/{name}", b"in the root")
    client.put(f"{root}/{name}", b"in the folder")
    assert run("cat", name).stdout == b"in the folder"
    client.delete(f"{root}/{name}")
    run("rm", name, code=Exit.NOT_FOUND)
    assert client.read(f"/{name}") == b"in the root"


def test_a_relative_server_path_keeps_its_meaning_in_a_synced_folder(run, node, docs, root):
    done = run("cat", f"{root[1:]}/a.txt")
    assert (done.stdout, "as a path on the server" in output(done)) == (b"a", True)
    assert (docs / "a.txt").exists()
    run("cat", "a.txt", "--url", node.url, code=Exit.NOT_FOUND)
    assert run("cat", "./a.txt", "--url", node.url).stdout == b"a"


def test_an_absolute_path_that_the_server_has_keeps_its_meaning(run, client, docs):
    client.put(f"{docs}/a.txt", b"a backup")
    done = run("cat", str(docs / "a.txt"))
    assert done.stdout == b"a backup"
    assert run("cat", output(done).rpartition("write ")[2]).stdout == b"a"


def test_removing_a_conflict_copy_does_not_remove_its_file(run, client, docs, root):
    copy = docs / "a (conflict ab12 2026-11-21 10-00-00).txt"
    copy.write_text("the other side")
    run("rm", copy.name, code=Exit.NOT_FOUND)
    assert client.read(f"{root}/a.txt") == b"a"


@pytest.mark.parametrize("command", ["cat", "share"])
def test_a_file_that_is_not_uploaded_yet_is_explained(run, docs, command):
    (docs / "new.txt").write_text("new")
    assert "has to be synced first" in output(run(command, "new.txt", code=Exit.NOT_FOUND))


def test_a_dot_outside_a_synced_folder_is_explained(run, docs):
    assert docs
    assert "this machine syncs" in output(run("ls", "..", code=Exit.USAGE))


def test_the_key_of_another_server_is_not_sent_to_that_of_a_folder(node, tmp_path):
    variables = {"AEORSYNC_URL": node.url, "AEORSYNC_KEY": node.key, "HOME": str(tmp_path)}
    assert resolve_folder_target(["http://other:1"], None, None, variables).key is None
    assert (
        resolve_folder_target(["http://other:1", node.url], None, None, variables).key == node.key
    )


def test_ls_at_shows_the_folder_as_it_was(run, client, docs, root):
    client.link(f"{root}/link", "a.txt")
    client.put(f"{root}/implied/c.txt", b"c")

    def listing(*options):
        items = json.loads(run("ls", *options, "--json").stdout)["items"]
        return [(one["path"], one["kind"], one["size"], one.get("target")) for one in items]

    forms = ["."], ["-R", "."], ["./sub"], ["./implied"], ["a.txt"], [".", "--sort", "size", "-r"]
    before, then = [listing(*form) for form in forms], checkpoint_time()
    client.put(f"{root}/a.txt", b"longer")
    client.move(f"{root}/sub", f"{root}/moved")
    client.delete(f"{root}/link")
    client.delete(f"{root}/implied/c.txt")
    client.put(f"{root}/later/d.txt", b"d")
    assert [listing(*form, "--at", then) for form in forms] == before
    run("ls", "./later", "--at", then, code=Exit.NOT_FOUND)
    assert listing(".", "--at", "now") == listing(".")
    assert (docs / "sub").exists()


def test_removing_a_symlink_to_another_synced_folder_removes_only_the_link(
    run, node, client, docs, root
):
    other = docs.parent / "other"
    other.mkdir()
    (other / "c.txt").write_text("c")
    run("sync", str(other), f"{node.url}{root}-other")
    (docs / "link").symlink_to(other)
    client.link(f"{root}/link", "../other")
    assert run("cat", "./link/c.txt").stdout == b"c"
    run("rm", "-r", "--yes", "./link")
    assert client.exists(f"{root}-other/c.txt")
    assert not client.exists(f"{root}/link")


@pytest.mark.usefixtures("docs")
def test_a_local_name_may_contain_unusual_spaces(run, client, root):
    name = "Screenshot 9.41\u202fAM.png"
    client.put(f"{root}/{name}", b"picture")
    assert run("cat", name).stdout == run("cat", f"./{name}").stdout == b"picture"


@pytest.mark.usefixtures("docs")
def test_a_script_is_told_that_a_relative_path_no_longer_means_the_root(run, root):
    assert f"as {root}/reports" in output(run("mkdir", "reports"))
    assert not run("cat", "./a.txt").stderr


@pytest.mark.usefixtures("docs")
def test_a_path_with_dots_is_not_looked_up_on_the_server(monkeypatch, node, root):
    monkeypatch.setenv("AEORSYNC_URL", node.url)
    monkeypatch.setattr(local_paths, "run_with_client", lambda *_: pytest.fail("a name was sent"))
    assert resolve_path("sub/../a.txt", ServerOptions()).path == f"{root}/a.txt"


@pytest.mark.usefixtures("docs")
def test_a_relative_path_does_not_take_a_given_key_to_another_server(monkeypatch):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        usual = f"http://127.0.0.1:{unused.getsockname()[1]}"
        monkeypatch.setenv("AEORSYNC_URL", usual)
        assert resolve_path("a.txt", ServerOptions(key="aeor_k_1")).node.url == usual


@pytest.mark.usefixtures("docs")
@pytest.mark.parametrize(
    "words", [("snapshots", "restore", "monday", "--path"), ("policies", "set", "--copies", "1")]
)
def test_commands_that_take_only_server_paths_refuse_a_local_one(run, words):
    assert "is a local path" in output(run(*words, "./sub", code=Exit.USAGE))


def test_advice_to_sync_a_new_file_is_given_once(run, docs):
    (docs / "new.txt").write_text("new")
    assert output(run("history", "./new.txt", code=Exit.NOT_FOUND)).count("synced first") == 1
