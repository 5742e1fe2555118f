"""The file commands of the real program, run against a node as a user would."""

import json
import signal
import subprocess
from contextlib import ExitStack
from pathlib import Path
from select import select

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.processes import COMMAND, Run, aeorsync, told
from tests.support.loopback.ports import REFUSING_URL
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.processes.patches import patched
from tests.support.seeded import seeded_bytes


def test_a_login_is_stored_once_it_works_and_used_from_then_on(
    run: Run, node: NodeProcess, tmp_path: Path
) -> None:
    nothing = {"AEORSYNC_URL": "", "AEORSYNC_KEY": ""}
    key = (node.key or "").encode()
    wrong = b"aeor_k_0123456789abcdef_" + b"0" * 64
    done = run("login", node.url, give=wrong, code=Exit.NODE_REFUSED, **nothing)
    assert not (tmp_path / "config").exists()
    done = run("login", node.url, give=key + b"\n", **nothing)
    assert key not in done.stdout + done.stderr
    run("login", node.url, "--profile", "other", give=key, **nothing)
    file = tmp_path / "config/aeorsync/profiles.json"
    assert file.stat().st_mode & 0o777 == 0o600
    assert told(run("login", "--list", "--json", **nothing))["items"] == [
        {"profile": "default", "url": node.url},
        {"profile": "other", "url": node.url},
    ]
    run("mkdir", "/login", **nothing)
    assert b"login" in run("ls", "/", **nothing).stdout
    run("logout", **nothing)
    run("ls", "/", "--url", node.url, "--profile", "other", **nothing)
    run("ls", "/", "--profile", "default", code=Exit.CONFIG, **nothing)
    run("logout", code=Exit.NOT_FOUND, **nothing)


def test_rejected_login_explains_why_and_what_to_do(run: Run, node: NodeProcess) -> None:
    nothing = {"AEORSYNC_URL": "", "AEORSYNC_KEY": ""}
    wrong = "aeor_k_0123456789abcdef_" + "0" * 64
    for words in (("login", node.url), ("ls",), ("put", "-", "/a")):
        done = run(*words, "--key", wrong, code=Exit.NODE_REFUSED)
        assert b"unknown to this node" in done.stderr
    run("login", node.url, give=(node.key or "").encode(), **nothing)
    other = node.url.replace("127.0.0.1", "localhost")
    assert other != node.url
    told_why = run("ls", "--url", other, code=Exit.NODE_REFUSED, **nothing).stderr.decode()
    assert f"logged in to {node.url}" in told_why
    assert f"aeorsync login {other}" in told_why
    assert b"no fork nope" in run("ls", "--fork", "nope", code=Exit.NOT_FOUND).stderr


def test_paths_are_made_moved_copied_linked_deleted_and_restored(
    run: Run, node: NodeProcess
) -> None:
    run("mkdir", "/ops/sub", "/ops/other")
    run("put", "-", "/ops/a", give=b"a")
    run("ln", "a", "/ops/l")
    run("mv", "/ops/a", "/ops/b")
    run("mv", "/ops/b", "/ops/l", "/ops/sub/")
    run("mv", "/ops/sub/b", f"{node.url}/ops/b")
    assert told(run("cp", "/ops/b", "/ops/copies/", "--json"))["copied"] == ["/ops/copies/b"]
    run("cp", "/ops/nope", "/ops/copies", code=Exit.NOT_FOUND)
    names = [item["name"] for item in told(run("ls", "/ops", "--json"))["items"]]
    assert names == ["copies", "other", "sub", "b"]
    assert b"1 byte" in run("ls", "-l", "/ops").stdout
    assert run("ls", "-R", "/ops", "--glob", "b").stdout.split() == [b"/ops/b", b"/ops/copies/b"]
    facts = told(run("stat", f"{node.url}/ops/sub/l", "--json"))
    assert (facts["kind"], facts["target"]) == ("symlink", "a")
    assert b"blake3" in run("stat", "/ops/b").stdout
    run("rm", "/ops/sub", code=Exit.FAILED)
    run("rm", "-ry", "/ops/b/", code=Exit.NOT_FOUND)
    run("rm", "-r", "/ops/sub", code=Exit.USAGE)
    run("rm", "-ry", "/ops/sub", "/ops/other")
    done = run("rm", "/ops/b", "/ops/nope", code=Exit.FAILED)
    assert b"/ops/nope" in done.stderr
    deleted = {item["path"] for item in told(run("ls", "/ops", "--deleted", "--json"))["items"]}
    assert {"/ops/b", "/ops/sub/l"} <= deleted
    run("restore", "/ops/b")
    assert run("cat", "/ops/b").stdout == b"a"


def test_long_folder_is_listed_in_pages(run: Run, node: NodeProcess) -> None:
    names = ["B", "a", "a-b", "c", "d"]
    for name in names:
        node.put(f"/parts/{name}", b"x")
    page = told(run("ls", "/parts", "--limit", "2", "--json"))
    assert ([item["name"] for item in page["items"]], page["more"]) == (["B", "a"], True)
    assert run("ls", "/parts", "--limit", "9", "--after", "a").stdout.split() == [
        b"a-b",
        b"c",
        b"d",
    ]
    assert run("ls", "/parts", "-r", "--limit", "1").stdout.split() == [b"d"]
    assert b"by name" in run("ls", "/parts", "-r", "--after", "a", code=Exit.FAILED).stderr


@pytest.mark.parametrize(
    "words",
    [
        *(
            f"{verb} /none"
            for verb in ("ls", "tree", "stat", "cat", "get", "rm", "restore", "history")
        ),
        "put none /there",
        "mv /none /there",
        "cp /none /there",
        "restore /none --snapshot none",
        "snapshots restore none",
        "snapshots delete none --yes",
        "conflicts show /none",
        "conflicts diff /none",
        "conflicts resolve /none --pick winner",
        "fork promote none",
        "keys revoke none --yes",
        "users remove none --yes",
    ],
)
def test_missing_target_exits_with_the_not_found_code(run: Run, words: str) -> None:
    done = run(*words.split(), code=Exit.NOT_FOUND)
    assert (done.stdout, len(done.stderr.splitlines())) == (b"", 1)
    if words.split(maxsplit=1)[0] != "cat" and "diff" not in words:
        run(*words.split(), "--json", code=Exit.NOT_FOUND)


@pytest.mark.parametrize("path", ["/a/../b", "/a//b", "/a\x1b[31m"])
def test_invalid_paths_are_refused_and_shown_escaped(run: Run, path: str) -> None:
    assert b"\x1b" not in run("ls", path, code=Exit.USAGE).stderr


def test_paths_on_two_servers_are_refused(run: Run) -> None:
    run("mv", "http://127.0.0.1:1/a", "http://127.0.0.1:2/b", code=Exit.USAGE)
    run("ls", "http://127.0.0.1:1/a", "--url", "http://127.0.0.1:2", code=Exit.USAGE)
    run("ls", f"{REFUSING_URL}/a", code=Exit.NODE_UNREACHABLE)


def in_conflict(run: Run, node: NodeProcess, path: str) -> None:
    run("put", "-", path, give=b"a\nb\nc\n")
    base = node.request("HEAD", f"/files{path}").headers["etag"]
    node.put(path, b"a\nB\nc\n")
    edit = {"X-AeorSync-Base": base}
    node.request_json("PUT", f"/files{path}", content=b"a\nb\nC\n", headers=edit)


def test_conflicts_are_listed_compared_and_resolved(run: Run, node: NodeProcess) -> None:
    in_conflict(run, node, "/con/x")
    in_conflict(run, node, "/con/y")
    assert told(run("conflicts", "list", "--json"))["count"] == 2
    assert told(run("conflicts", "list", "/con/y", "--json"))["count"] == 1
    assert b"both edited" in run("conflicts", "list", "/con").stdout
    assert b"2 unresolved conflicts" in run("status").stdout
    shown = run("conflicts", "show", "/con/x").stdout
    versions = told(run("conflicts", "show", "/con/x", "--json"))["versions"]
    for version in versions:
        assert version["id"].encode() in shown
    difference = run("conflicts", "diff", "/con/x").stdout.decode().splitlines()
    assert {"-C", "+B"} <= set(difference)
    since = run("conflicts", "diff", "/con/x", "--from", "base", "--to", "1").stdout.splitlines()
    assert {b"-c", b"+C"} <= set(since)
    run("conflicts", "resolve", "/con/x", "--pick", "3", code=Exit.USAGE)
    run("conflicts", "resolve", "/con/x", "/con/y", "--pick", "2", code=Exit.USAGE)
    run("conflicts", "resolve", "/con/x", "--pick", versions[1]["id"])
    assert run("cat", "/con/x").stdout == b"a\nB\nc\n"
    run("conflicts", "resolve", "--all", "/con/**", "--pick", "newest", "--dry-run")
    report = told(run("conflicts", "resolve", "--all", "/con/*", "--pick", "newest", "--json"))
    assert [one["path"] for one in report["resolved"]] == ["/con/y"]
    assert run("cat", "/con/y").stdout == b"a\nb\nC\n"
    assert told(run("conflicts", "list", "--json"))["count"] == 0


def test_both_sides_of_a_conflict_are_kept(run: Run, node: NodeProcess) -> None:
    for path in ("/both/x.txt", "/both/y.txt"):
        in_conflict(run, node, path)
    run("conflicts", "keep-both", "/both/x.txt", "/both/y.txt", "--name", "z", code=Exit.USAGE)
    told_so = run("conflicts", "keep-both", "/both/x.txt", "--name", "Bob's x.txt").stdout
    assert_mentions(told_so, "/both/x.txt", "/both/Bob's x.txt")
    assert {run("cat", f"/both/{name}").stdout for name in ("x.txt", "Bob's x.txt")} == {
        b"a\nB\nc\n",
        b"a\nb\nC\n",
    }
    assert b"aeorsync conflicts undo /both/x.txt" in told_so
    assert b"in conflict again" in run("conflicts", "undo", "/both/x.txt").stdout
    run("cat", "/both/Bob's x.txt", code=Exit.NOT_FOUND)
    run("conflicts", "undo", "/both/x.txt", code=Exit.NOT_FOUND)
    assert told(run("conflicts", "list", "/both", "--json"))["count"] == 2
    run("conflicts", "resolve", "/both/x.txt", "--pick", "2")
    [settled] = told(run("conflicts", "keep-both", "--all", "/both/*", "--json"))["resolved"]
    assert settled["copies"][0]["path"].startswith("/both/y (conflict ")
    assert told(run("conflicts", "list", "/both", "--json"))["count"] == 0


def test_a_merge_can_be_undone_and_overlapping_edits_stay_in_conflict(
    run: Run, node: NodeProcess
) -> None:
    note = "/merge/x.txt"
    in_conflict(run, node, note)
    assert b"aeorsync conflicts undo /merge/x.txt" in run("conflicts", "merge", note).stdout
    assert run("cat", note).stdout == b"a\nB\nC\n"
    run("conflicts", "undo", note)
    in_conflict(run, node, "/merge/y.txt")
    node.put("/merge/z", b"a\n")
    base = {"X-AeorSync-Base": node.request("HEAD", "/files/merge/z").headers["etag"]}
    for text in (b"one\n", b"two\n"):
        node.request_json("PUT", "/files/merge/z", content=text, headers=base)
    done = run("conflicts", "merge", "--all", "/merge/*", "--json", code=Exit.FAILED)
    assert [one["path"] for one in told(done)["resolved"]] == [note, "/merge/y.txt"]
    assert [one["path"] for one in told(done)["errors"]] == ["/merge/z"]
    assert told(run("conflicts", "list", "/merge", "--json"))["count"] == 1
    run("conflicts", "resolve", "/merge/z", "--pick", "winner")


def test_base_version_of_a_conflict_is_found_in_a_snapshot(run: Run, node: NodeProcess) -> None:
    run("put", "-", "/base/x", give=b"a\nb\nc\n")
    run("snapshots", "create", "begin")
    base = node.request("HEAD", "/files/base/x").headers["etag"]
    node.put("/base/x", b"a\nB\nc\n")
    node.request("PUT", "/files/base/x", content=b"C", headers={"X-AeorSync-Base": base})
    difference = run("conflicts", "diff", "/base/x", "--from", "base", "--to", "1").stdout
    assert b"snapshot begin" in difference
    assert b"+C" in difference
    run("conflicts", "resolve", "/base/x", "--pick", "winner")


def test_concurrently_created_files_have_no_base_version(run: Run, node: NodeProcess) -> None:
    for text in (b"one", b"two"):
        node.request("PUT", "/files/made/x", content=text, headers={"X-AeorSync-Base": '""'})
    told_why = run("conflicts", "diff", "/made/x", "--from", "base", code=Exit.NOT_FOUND).stderr
    assert b"base version of /made/x is not kept" in told_why
    run("conflicts", "resolve", "/made/x", "--pick", "winner")


def test_printed_undo_command_targets_the_server_that_was_changed(
    run: Run, node: NodeProcess
) -> None:
    profile = {"AEORSYNC_URL": "", "AEORSYNC_KEY": ""}
    run("login", node.url, "--profile", "other", give=(node.key or "").encode(), **profile)
    for text in (b"one", b"two"):
        node.request("PUT", "/files/undone/x", content=text, headers={"X-AeorSync-Base": '""'})
    words = ("conflicts", "resolve", "/undone/x", "--pick", "winner", "--profile", "other")
    undo = f"aeorsync conflicts undo /undone/x --url {node.url}"
    assert undo.encode() in run(*words, **profile).stdout


def test_events_are_shown_as_they_happen(node: NodeProcess, environment: dict[str, str]) -> None:
    command = [*COMMAND, "events", "--prefix", "/live", "--kind", "entries_created"]
    process, plain = (
        subprocess.Popen([*command, *flags], stdout=subprocess.PIPE, env=environment)
        for flags in (("--json",), ())
    )
    assert process.stdout is not None
    assert plain.stdout is not None
    # The commands do not report events from before they connected.
    heard = [process.stdout, plain.stdout]
    wait_until(
        lambda: node.put("/live/a", seeded_bytes(8)) or select(heard, [], [], 0.1)[0] == heard
    )
    event = json.loads(process.stdout.readline())
    assert event["kind"] == "entries_created"
    assert "/live/a" in [entry["path"] for entry in event["payload"]["entries"]]
    assert b" + /live" in plain.stdout.readline()
    for one in (process, plain):
        one.send_signal(signal.SIGINT)
        assert one.wait(20) == Exit.OK
    process.stdout.close()
    plain.stdout.close()


def test_trigger_requests_a_sync(run: Run) -> None:
    assert told(run("trigger", "--json"))["peers_synced"] == 0
    run("trigger", "--direction", "sideways", code=Exit.USAGE)


def test_shell_completion_omits_paths_with_shell_metacharacters(
    run: Run, environment: dict[str, str]
) -> None:
    for end in ("ple", ";reboot", "$(reboot)", "`reboot`", " ple", "*", "'", "\\"):
        run("put", "-", f"/complete/ap{end}", give=b"x")
    run("mkdir", "/complete/april")
    asked = {
        "_AEORSYNC_COMPLETE": "complete_bash",
        "COMP_WORDS": "aeorsync ls /complete/ap",
        "COMP_CWORD": "2",
    }

    def completed() -> list[str]:
        return aeorsync(**environment, **asked).stdout.splitlines()

    # On a busy machine, completion may time out and print nothing.
    wait_until(lambda: completed() == ["/complete/april/", "/complete/apple"])


def test_ls_lists_a_file_before_its_numbered_copy(run: Run) -> None:
    for name in "scan (2).pdf", "scan.pdf":
        run("put", "-", f"/copies/{name}", give=b"x")
    assert run("ls", "/copies").stdout.splitlines() == [b"scan.pdf", b"scan (2).pdf"]


def test_ls_finds_a_name_whose_accents_are_stored_in_another_unicode_form(run: Run) -> None:
    def listed(*words: str) -> list[str]:
        return [item["path"] for item in told(run("ls", *words, "--json"))["items"]]

    from_mac = "/accents/Bu\u0308ro/\u00e9t\u00e9/cafe\u0301.txt"
    run("put", "-", from_mac, give=b"x")
    assert listed("/accents/B\u00fcro/\u00e9t\u00e9") == [from_mac]
    assert listed("/accents/B\u00fcro/e\u0301te\u0301/caf\u00e9.txt") == [from_mac]
    assert listed("/accents", "-R", "--glob", "caf\u00e9*") == [from_mac]
    run("ls", "/accents/B\u00fcros", code=Exit.NOT_FOUND)
    run("put", "-", "/accents/B\u00fcro/exact", give=b"x")
    assert listed("/accents/B\u00fcro") == ["/accents/B\u00fcro/exact"]


def test_du_shows_the_trash_apart_from_the_files(run: Run) -> None:
    for path, size in {"/trashed/kept": 5, "/trashed/gone": 700}.items():
        run("put", "-", path, give=b"x" * size)
    assert b"in the trash" not in run("du", "/trashed").stdout
    run("rm", "/trashed/gone")
    report = told(run("du", "/trashed", "--json"))
    assert (report["size"], report["trash_size"]) == (5, 700)
    assert_mentions(run("du", "/trashed").stdout.decode(), "in the trash", "700 bytes")


def test_status_of_a_full_node_shows_the_size_of_the_trash(run: Run, tmp_path: Path) -> None:
    always_full = patched(
        "from aeorsync.node.api.state import data_disk; data_disk.DEGRADED_USAGE = -1"
    )
    with NodeProcess(tmp_path / "full", **always_full) as full:
        login = {"AEORSYNC_URL": full.url, "AEORSYNC_KEY": full.key or ""}
        run("put", "-", "/gone", give=b"x" * 700, **login)
        assert b"trash" not in run("status", **login).stdout
        run("rm", "/gone", **login)
        assert_mentions(run("status", **login).stdout.decode(), "trash", "700 bytes")


def test_sizes_of_folders_and_changes_of_forks_are_shown(run: Run) -> None:
    for path, size in {"/du/a/1": 10, "/du/a/b/2": 20, "/du/c": 5}.items():
        run("put", "-", path, give=b"x" * size)
    report = told(run("du", "/du", "--json"))
    assert (report["size"], report["files"]) == (35, 3)
    assert report["items"] == [
        {"path": "/du/a/", "size": 30, "files": 2},
        {"path": "/du/c", "size": 5, "files": 1},
    ]
    assert b"35 bytes" in run("du", "/du").stdout
    run("du", "/nope", code=Exit.NOT_FOUND)
    run("fork", "create", "sizes")
    run("put", "-", "/du/new", "--fork", "sizes", give=b"new")
    assert run("fork", "changes", "sizes").stdout == b"+ /du/new\n"
    run("fork", "abandon", "sizes", "--yes")


def test_a_copy_gets_the_name_that_is_given_and_replaces_only_if_asked(run: Run) -> None:
    run("put", "-", "/cp/plan.txt", give=b"plan")
    run("put", "-", "/cp/other.txt", give=b"other")
    copied = told(run("cp", "/cp/plan.txt", "/cp/plan.txt.bak", "--json"))["copied"]
    assert copied == ["/cp/plan.txt.bak"]
    assert run("cat", "/cp/plan.txt.bak").stdout == b"plan"
    for command in ("cp", "mv"):
        refused = run(command, "/cp/other.txt", "/cp/plan.txt.bak", code=Exit.FAILED)
        assert b"--replace" in refused.stderr
        assert run("cat", "/cp/plan.txt.bak").stdout != b"other"
        run(command, "--replace", "/cp/other.txt", "/cp/plan.txt.bak")
        assert run("cat", "/cp/plan.txt.bak").stdout == b"other"
        run("cp", "--replace", "/cp/plan.txt", "/cp/plan.txt.bak")
    run("cp", "/cp", "/cp-2")
    run("cp", "/cp-2/plan.txt", "/cp")
    names = [item["name"] for item in told(run("ls", "/cp-2", "--json"))["items"]]
    assert names == ["plan.txt", "plan.txt.bak"]


def test_a_move_replaces_no_folder_and_nothing_that_it_moved_itself(run: Run) -> None:
    for path in ("/mv/a/d/1", "/mv/b/d/2", "/mv/to/d/3"):
        run("put", "-", path, give=path.encode())
    run("mv", "--replace", "/mv/a/d", "/mv/to", code=Exit.FAILED)
    run("mv", "--replace", "/mv/a/d", "/mv/b/d", "/mv/new/", code=Exit.USAGE)
    for path in ("/mv/a/d/1", "/mv/b/d/2", "/mv/to/d/3"):
        assert run("cat", path).stdout == path.encode()


def test_files_are_searched_by_names_and_contents(node: NodeProcess, run: Run) -> None:
    run("put", "-", "/searched/annual report.txt", give=b"nothing of it")
    run("put", "-", "/searched/notes.txt", give=b"where the annual report is")
    run("search", "annual")  # the first search creates the index
    await_idle(node)
    found = told(run("search", "annual", "report", "--in", "/searched", "--json"))
    assert [(item["entry"]["path"], item["found_in"]) for item in found["items"]] == [
        ("/searched/annual report.txt", "name"),
        ("/searched/notes.txt", "content"),
    ]
    lines = run("search", "annual", "--in", "/searched").stdout.decode().splitlines()
    assert lines == [
        "/searched/annual report.txt",
        "/searched/notes.txt",
        "    where the annual report is",
    ]
    run("search", "annual", "--kind", "else", code=Exit.USAGE)
    run("search", "?", code=Exit.FAILED)
    assert b"nothing was found" in run("search", "unheard").stderr


# aeorsync find


def test_files_are_found_by_size_time_type_and_name(run: Run) -> None:
    for name, size in (("a.txt", 5), ("in/b.jpg", 2000), ("in/c [x].txt", 3000)):
        run("put", "-", f"/find/{name}", give=b"x" * size)
    assert run("find", "/find", "--larger", "2k").stdout == b"/find/in/b.jpg\n/find/in/c [x].txt\n"
    assert run("find", "/find", "--glob", "*.txt", "--smaller", "1KiB").stdout == b"/find/a.txt\n"
    assert run("find", "/find", "--type", "image/*", "--newer", "1h").stdout == b"/find/in/b.jpg\n"
    assert run("find", "/find", "--older", "1h").stdout == b""
    sorted_ = ("--type", "file", "--sort", "size", "-r", "--limit", "2", "--json")
    report = told(run("find", "/find", *sorted_))
    assert [item["name"] for item in report["items"]] == ["c [x].txt", "b.jpg"]
    assert report["more"]
    assert b"3.0 kB" in run("find", "/find", "-l", "--larger", "3k").stdout


def test_a_long_name_stays_on_its_line_beside_its_size_and_time(run: Run) -> None:
    path = f"/long/{'a long folder/' * 5}{'name ' * 20}.txt"
    run("put", "-", path, give=b"x")
    run("put", "-", "/long/gone" + path, give=b"x")
    run("rm", "/long/gone" + path)
    for words in (("find", "/long", "-l", "--type", "file"), ("ls", "/long", "--deleted")):
        assert any(line.endswith(path.encode()) for line in run(*words).stdout.splitlines())


def test_invalid_find_options_are_refused(run: Run) -> None:
    run("find", "/nope", code=Exit.NOT_FOUND)
    run("find", "/", "--larger", "much", code=Exit.USAGE)
    run("find", "/", "--newer", "soon", code=Exit.USAGE)
    run("find", "/", "--sort", "colour", code=Exit.USAGE)
    run("find", "/", "--type", "dir", code=Exit.FAILED)
    assert (
        b"combined with --sort"
        in run("find", "/", "--watch", "--sort", "size", code=Exit.USAGE).stderr
    )


def test_find_watch_continues_until_it_is_interrupted(
    run: Run, environment: dict[str, str]
) -> None:
    run("put", "-", "/watched/old", give=b"1")
    command = [*COMMAND, "find", "/watched", "--type", "file", "--watch"]
    with ExitStack() as stack:
        plain, other = (
            stack.enter_context(
                subprocess.Popen([*command, *flags], stdout=subprocess.PIPE, env=environment)
            )
            for flags in ((), ("--json",))
        )
        stack.callback(plain.kill)
        stack.callback(other.kill)
        assert plain.stdout is not None
        assert other.stdout is not None
        assert plain.stdout.readline() == b"/watched/old\n"
        assert [json.loads(other.stdout.readline())["kind"] for _ in "12"] == ["enter", "ready"]
        run("put", "-", "/watched/new", give=b"2")
        assert plain.stdout.readline().endswith(b" + /watched/new\n")
        run("rm", "/watched/old")
        assert plain.stdout.readline().endswith(b" - /watched/old\n")
        paths = [json.loads(other.stdout.readline())["entry"]["path"] for _ in "12"]
        assert paths == ["/watched/new", "/watched/old"]
        for process in (plain, other):
            process.send_signal(signal.SIGINT)
            assert process.wait(30) == 0
