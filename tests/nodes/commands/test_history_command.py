"""A user finds an overwritten version of a file on a real node and restores it."""

import json
import re
import time
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

import pytest

from aeorsync.cli.files import get, target_folder
from aeorsync.client import Client
from aeorsync.config.settings import Exit
from aeorsync.errors import BadRequestError, NotFoundError
from tests.support.commands.processes import Done, Run, aeorsync, told
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess
from tests.support.timing.clock import skewed

DAY_S = 24 * 3600


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """A node on which files were saved yesterday, and again today."""
    data = tmp_path_factory.mktemp("past") / "data"
    with NodeProcess(data, **skewed(-DAY_S)) as node:
        for name in ("plan.txt", "tried/plan.txt", "tried/gone.txt", "tried/same.txt", "x"):
            node.put(f"/docs/{name}", b"first\nof yesterday\n")
        node.stop()
        node.environment = {}
        node.start()
        for name in ("plan.txt", "tried/plan.txt", "tried/new.txt"):
            node.put(f"/docs/{name}", b"first\nof this morning, longer\n")
        node.request("DELETE", "/files/docs/tried/gone.txt")
        node.request("DELETE", "/files/docs/x")
        time.sleep(1.1)  # a version that the same key replaces within a second is not kept
        node.put("/docs/plan.txt", b"first\nof now\n")
        yield node


def command_in(done: Done) -> list[str]:
    """Return the printed command that undoes a restore."""
    found = re.search(r"aeorsync (restore) (\S+) (--at) '([^']+)'", done.stdout.decode())
    assert found is not None
    return list(found.groups())


def test_version_from_yesterday_is_found_compared_and_restored(run: Run) -> None:
    path = "/docs/plan.txt"
    lines = run("history", path).stdout.decode().splitlines()
    assert [line.split()[0] for line in lines[1:6:2]] == ["today", "today", "yesterday"]
    assert max(map(len, lines)) <= 80
    old = lines[6].split()[0]
    done = run("cat", path, "--at", "yesterday")
    assert done.stdout == b"first\nof yesterday\n" == run("cat", path, "--version", old).stdout
    assert_mentions(done.stderr, "/docs/plan.txt", "written yesterday")
    run("get", path, "--at", "yesterday", "-o", "old.txt")
    changed = run("diff", path, "--at", "yesterday").stdout
    assert changed == run("diff", path, "--version", old).stdout
    assert changed.endswith(b" first\n-of yesterday\n+of now\n")
    assert b"-of this morning, longer\n+of now" in run("diff", path).stdout
    assert b"nothing changed" in run("diff", path, "--at", "0s").stdout
    back = run("restore", path, "--at", "yesterday")
    assert_mentions(back.stdout, "restored", "written yesterday")
    assert run("cat", path).stdout == b"first\nof yesterday\n"
    assert b"unchanged" in run("cat", path, "--at", "yesterday").stderr
    run(*command_in(back))
    assert run("cat", path).stdout == b"first\nof now\n"


def test_folder_restore_is_previewed_applied_and_undone(run: Run) -> None:
    folder = "/docs/tried"
    names = [one["name"] for one in told(run("ls", folder, "--json"))["items"]]
    assert names == ["new.txt", "plan.txt", "same.txt"]
    shown = run("restore", folder, "--at", "yesterday", "--dry-run").stdout.decode()
    assert "3 paths: 1 recovered, 1 deleted, 1 reverted" in shown
    assert names == [one["name"] for one in told(run("ls", folder, "--json"))["items"]]
    back = run("restore", folder, "--at", "yesterday", "--yes")
    assert b"3 paths changed" in back.stdout
    assert run("cat", f"{folder}/plan.txt").stdout == b"first\nof yesterday\n"
    assert run("cat", f"{folder}/gone.txt").stdout == b"first\nof yesterday\n"
    run("cat", f"{folder}/new.txt", code=Exit.NOT_FOUND)
    assert told(run(*command_in(back), "--json"))["changed"] == 3
    assert names == [one["name"] for one in told(run("ls", folder, "--json"))["items"]]


def test_past_state_of_a_folder_is_downloaded_even_after_a_rename(
    run: Run, tmp_path: Path
) -> None:
    run("mv", "/docs/tried", "/moved")
    run("put", "-", "/moved/plan.txt", give=b"edited\n")
    for folder in ("/moved", "/docs/tried"):
        place = tmp_path / folder[1:5]
        run("get", folder, "--at", "yesterday", "-o", str(place))
        found = {one.name: one.read_bytes() for one in place.iterdir()}
        names = ("gone.txt", "plan.txt", "same.txt")
        assert found == dict.fromkeys(names, b"first\nof yesterday\n")
    path = "/moved/plan.txt"
    assert run("cat", path, "--at", "yesterday").stdout == b"first\nof yesterday\n"
    assert b"+edited" in run("diff", path, "--at", "yesterday").stdout
    run("restore", path, "--at", "yesterday")
    assert run("cat", path).stdout == b"first\nof yesterday\n"


@pytest.mark.parametrize("step", ["list_remote_folder", "create_target_folder"])
def test_concurrent_writes_are_excluded_from_a_point_in_time_download(
    run: Run, node: NodeProcess, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    folder, real = f"/raced-{step}", getattr(get, step)
    run("put", "-", f"{folder}/a", give=b"then")
    time.sleep(1.1)
    moment = datetime.now().astimezone().isoformat(timespec="milliseconds")

    def after_writes(*given: object) -> object:
        for name in "ab":
            node.put(f"{folder}/{name}", b"later")
        return real(*given)

    monkeypatch.setattr(get, step, after_writes)
    monkeypatch.setattr(target_folder, "MAX_BATCHED_FILE_BYTES", 1)
    run("get", folder, "--at", moment, "-o", "then")
    assert {one.name: one.read_bytes() for one in Path("then").iterdir()} == {"a": b"then"}


def test_restoring_a_file_to_a_time_before_it_existed_does_not_delete_it(run: Run) -> None:
    run("put", "-", "/late", give=b"late")
    for words in (("restore",), ("cat",), ("diff",)):
        done = run(*words, "/late", "--at", "yesterday", code=Exit.NOT_FOUND)
        assert_mentions(done.stderr, "/late", "did not exist")
    assert run("cat", "/late").stdout == b"late"
    run("restore", "/none", "--at", "yesterday", code=Exit.NOT_FOUND)
    run("restore", "/late", "--snapshot", "s", "--dry-run", code=Exit.USAGE)
    run("cat", "/late", "--at", "yesterday", "--version", "1-1", code=Exit.USAGE)


def test_library_reads_and_restores_a_deleted_version(node: NodeProcess) -> None:
    path = "/docs/x"
    today = datetime.combine(datetime.now().date(), datetime.min.time())  # noqa: DTZ005
    with Client(node.url, node.key) as client:
        [gone] = client.history(path).versions
        assert (gone.end, gone.size) == ("deleted", 19)
        assert gone.written_at < today.timestamp() * 1000 <= gone.ended_at
        assert client.read(path, version=gone.id) == client.read(path, at=today)
        assert client.version_at(path, today).written_at == gone.written_at
        looked = client.restore(path, at=today, dry_run=True)
        assert [one.change for one in looked.changes] == ["back"]
        assert not client.exists(path)
        done = client.restore(path, at=today)
        assert client.exists(path)
        client.restore(path, at=done.before)
        assert not client.exists(path)
        with pytest.raises(NotFoundError, match="did not exist"):
            client.read(path, at=1)
        with pytest.raises(BadRequestError, match="only one of"):
            client.read(path, at=today, version=gone.id)
        with pytest.raises(BadRequestError, match="only files"):
            client.read("/docs", at=today)


# Snapshots, forks and deleted files


@pytest.fixture
def empty(run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[NodeProcess]:
    """A node without history, which the commands use instead of the shared one."""
    assert run
    with NodeProcess(tmp_path / "empty") as node:
        monkeypatch.setenv("AEORSYNC_URL", node.url)
        monkeypatch.setenv("AEORSYNC_KEY", node.key or "")
        yield node


def test_changes_are_tried_in_a_fork(run: Run) -> None:
    run("put", "-", "/fork/a", give=b"now")
    run("fork", "create", "trial")
    run("put", "-", "/fork/a", "--fork", "trial", give=b"maybe")
    assert run("cat", "/fork/a").stdout == b"now"
    assert run("cat", "/fork/a", "--fork", "trial").stdout == b"maybe"
    assert b"trial" in run("fork", "list").stdout
    assert told(run("fork", "promote", "trial", "--json"))["changed"] == 1
    assert run("cat", "/fork/a").stdout == b"maybe"
    run("fork", "create", "trial")
    run("fork", "abandon", "trial")
    assert told(run("fork", "list", "--json"))["items"] == []


def test_snapshot_version_is_read_and_restored(run: Run) -> None:
    run("put", "-", "/past/a", give=b"old")
    run("snapshots", "create", "then")
    run("put", "-", "/past/a", give=b"new")
    assert run("cat", "/past/a", "--snapshot", "then").stdout == b"old"
    assert [
        item["name"] for item in told(run("ls", "/past", "--snapshot=then", "--json"))["items"]
    ]
    rows = told(run("history", "/past/a", "--json"))["history"]
    run("restore", "/past/a", "--snapshot", "then")
    assert run("cat", "/past/a").stdout == b"old"
    run("restore", "/past/a", "--version", rows[0]["version"])
    assert run("cat", "/past/a").stdout == b"new"
    run("restore", "/past/a", "--version", "x", "--snapshot", "then", code=Exit.USAGE)


def test_deleted_folder_is_restored_by_one_command(run: Run) -> None:
    for name in ("a", "sub/b"):
        run("put", "-", f"/whole/{name}", give=name.encode())
    run("rm", "-r", "/whole", "--yes")
    assert b"/whole is restored, with 3 paths in it" in run("restore", "/whole").stdout
    assert run("cat", "/whole/sub/b").stdout == b"sub/b"
    run("rm", "-r", "/whole", "--yes")
    run("put", "-", "/whole/new", give=b"made since")
    assert b"restored in /whole: 3 paths" in run("restore", "/whole").stdout
    assert run("cat", "/whole/new").stdout == b"made since"


def test_the_history_of_a_deleted_folder_tells_how_to_get_it_back(
    run: Run, empty: NodeProcess
) -> None:
    empty.put("/recipes/soup")
    run("rm", "-r", "--yes", "/recipes")
    assert b"aeorsync restore /recipes" in run("history", "/recipes", code=Exit.NOT_FOUND).stderr
    assert b"no history" in run("history", "/never", code=Exit.NOT_FOUND).stderr


def test_snapshots_are_created_listed_restored_and_deleted(run: Run, empty: NodeProcess) -> None:
    def said(*words: str) -> str:
        return run("snapshots", *words).stdout.decode()

    assert said("list") == "no snapshots\n"
    empty.put("/a b.txt", b"one")
    assert "snapshot first one created" in said("create", "first one")
    assert "nothing has changed since" in said("create", "first one")
    empty.put("/a b.txt", b"three")
    assert re.search(r"(?s)first one.*manual|manual.*first one", said("list"))
    [shown] = json.loads(said("list", "--json"))["items"]
    assert shown["name"] == "first one"
    assert b"already" in run("snapshots", "create", "first one", code=Exit.FAILED).stderr
    for words in (b"current", b"replaced", b"snapshot first one"):
        assert words in run("history", "/a b.txt").stdout

    back = said("restore", "first one", "--path", "a b.txt")
    assert_mentions(back, "1 path restored", "snapshot auto-pre")
    assert empty.read("/a b.txt") == b"one"
    assert "nothing to do" in said("restore", "first one")
    empty.put("/a b.txt", b"x")
    assert json.loads(said("restore", shown["id"], "--json"))["changed"] == 1

    assert "deleted snapshot" in said("delete", "first one")
    gone = run("snapshots", "delete", "first one", code=Exit.NOT_FOUND)
    assert b"no snapshot first one" in gone.stderr
    run("snapshots", "list", "--key", "wrong", code=Exit.NODE_REFUSED)


@pytest.mark.parametrize(
    ("kind", "words"), [("snapshots", "snapshots delete"), ("forks", "fork abandon")]
)
def test_irreversible_deletions_ask_for_confirmation_on_a_terminal(
    node: NodeProcess, environment: dict[str, str], kind: str, words: str
) -> None:
    node.post(f"/versions/{kind}", name="final")
    for typed, code, stays in ((b"n\n", Exit.FAILED, True), (b"y\n", Exit.OK, False)):
        asked = aeorsync(*words.split(), "final", typed=typed, code=code, **environment)
        assert "cannot be restored" in asked.stderr
        assert (
            "final" in {one["name"] for one in node.get(f"/versions/{kind}")["items"]}
        ) is stays
