"""`aeorsync put`, `get` and `cat`: destinations, transfers and failures."""

import os
import signal
import subprocess
import time
from pathlib import Path
from random import Random

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.processes import COMMAND, Run, told
from tests.support.loopback.relay import Relay
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.seeded import seeded_bytes
from tools.folders.trees import look

FILM = 32_000_000


@pytest.fixture
def here(run, tmp_path):
    """The working directory of the commands that `run` runs."""
    assert run
    return tmp_path / "here"


@pytest.fixture
def base(tmp_path):
    """A server folder that no other test uses."""
    return f"/{tmp_path.name}"


@pytest.fixture
def wire(node, environment):
    """A relay between the node and the commands that `begin` starts."""
    with Relay(node.port) as relay:
        environment["AEORSYNC_URL"] = relay.url
        yield relay


def begin(environment, here, *arguments):
    return subprocess.Popen(
        [*COMMAND, *arguments], cwd=here, env=environment, stderr=subprocess.PIPE
    )


def fill(root, count=40):
    for number in range(count):
        path = root / f"d{number % 20}" / f"f{number}.txt"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{root.name} {number}")


def test_folder_contents_go_to_the_named_path_whether_or_not_it_exists(run, here, base):
    fill(here / "many")
    for goal in (f"{base}/m", f"{base}/m", f"{base}/m/"):
        run("put", "many", goal)
    for goal in ("back", "back", "back/"):
        run("get", f"{base}/m", "-o", goal)
    run("get", f"{base}/m")
    run("ln", "m", f"{base}/link")
    run("get", f"{base}/link")
    for goal in ("back", "m", "link"):
        assert look(here / goal).tree == look(here / "many").tree


def test_user_is_told_that_contents_went_directly_into_the_target_folder(run, here, base):
    fill(here / "many")
    run("put", "many", f"{base}/many")
    run("get", f"{base}/many", "-o", "back/many")
    for command in (("put", "many", f"{base}/"), ("get", f"{base}/many", "-o", "back/")):
        assert b"note: the contents of many went directly into " in run(*command).stderr
    assert b"note" not in run("put", "back", base).stderr


def test_several_sources_go_into_the_target_folder_under_their_names(run, here, base):
    fill(here / "one")
    fill(here / "two")
    (here / "a.txt").write_text("a")
    (here / "b.txt").write_text("b")
    (here / "to-b").symlink_to("b.txt")
    (here / "to-two").symlink_to("two")
    run("put", "one", "two", "a.txt", "to-b", "to-two", "one/d1/../../b.txt", base)
    run("get", f"{base}/one", f"{base}/a.txt", base, "-o", "back")
    whole = here / "back" / base[1:]
    assert look(here / "back/one").tree == look(whole / "one").tree == look(here / "one").tree
    assert look(whole / "two").tree == look(whole / "to-two").tree == look(here / "two").tree
    assert (here / "back/a.txt").read_text() == "a"
    assert (whole / "to-b").read_text() == (whole / "b.txt").read_text() == "b"


def test_two_sources_with_the_same_name_are_refused(run, here, base):
    for name in ("a", "b"):
        (here / name).mkdir()
        (here / name / "x").write_text(name)
    run("put", "a/x", "b/x", base, code=Exit.USAGE)
    run("stat", base, code=Exit.NOT_FOUND)
    run("put", "a/x", "b/../a/x", base)


def test_many_files_take_few_requests(run, here, node, base):
    fill(here / "many", 150)

    def requests():
        lines = node.request("GET", "/metrics").text.splitlines()
        return sum(float(line.split()[-1]) for line in lines if "http_requests_total{" in line)

    before = requests()
    assert len(told(run("put", "many", base, "--json"))["files"]) == 150
    assert len(told(run("get", base, "-o", "back", "--json"))["files"]) == 150
    assert requests() - before < 30
    assert look(here / "back").tree == look(here / "many").tree


def test_interrupted_no_clobber_upload_says_how_its_repetition_ends(here, environment, wire, base):
    (here / "film").write_bytes(Random(2).randbytes(FILM // 4))
    wire.rate = FILM / 32
    process = begin(environment, here, "put", "-n", "film", base)
    wait_until(lambda: wire.bytes_forwarded > 200_000)
    process.send_signal(signal.SIGINT)
    _, said = process.communicate(timeout=60)
    assert b"as existing, and exit with code 1" in b" ".join(said.split())


def test_large_transfer_resumes_after_ctrl_c(here, environment, wire, base):
    fill(here / "many")
    (here / "many/film").write_bytes(Random(1).randbytes(FILM))

    def travelled(*arguments, stops=False):
        before = wire.bytes_forwarded + wire.bytes_returned
        wire.rate = FILM / 4 if stops else 0
        process = begin(environment, here, *arguments)
        if stops:
            wait_until(lambda: wire.bytes_forwarded + wire.bytes_returned - before > FILM // 2)
            process.send_signal(signal.SIGINT)
        _, said = process.communicate(timeout=60)
        assert (process.returncode, b"same command to resume" in said) == (130 * stops, stops), (
            said
        )
        return wire.bytes_forwarded + wire.bytes_returned - before

    for command in (("put", "many", base), ("get", base, "-o", "back")):
        travelled(*command, stops=True)
        assert travelled(*command) < FILM * 3 // 4
    assert look(here / "back").tree == look(here / "many").tree


def test_transfer_waits_out_a_broken_connection(here, environment, wire, base):
    fill(here / "many", 1500)
    for command in (("put", "many", base), ("get", base, "-o", "back")):
        before = wire.bytes_forwarded + wire.bytes_returned
        process = begin(environment, here, *command)
        wait_until(
            lambda before=before: wire.bytes_forwarded + wire.bytes_returned > before + 100_000
        )
        wire.cut()
        time.sleep(1)
        wire.restore()
        _, said = process.communicate(timeout=60)
        assert process.returncode == 0, said
    assert look(here / "back").tree == look(here / "many").tree


@pytest.mark.parametrize("count", [4, 200])
def test_no_clobber_leaves_existing_files_alone(run, here, base, count):
    fill(here / "mine", count)
    run("put", "mine", base)
    fill(here / "mine", count + 3)
    (here / "mine/d1/f1.txt").write_text("an edit")
    report = told(run("put", "mine", base, "--no-clobber", "--json", code=Exit.FAILED))
    assert (len(report["files"]), len(report["problems"])) == (3, count)
    assert run("cat", f"{base}/d1/f1.txt").stdout == b"mine 1"


def test_get_replaces_local_files_only_with_force_and_never_replaces_folders(run, here, base):
    there, back = here / "there", here / "back"
    fill(there)
    (there / "link").symlink_to("new")
    (there / "file").write_text("theirs")
    (there / "folder").mkdir()
    (there / "folder/in").write_text("theirs")
    run("put", "there", base)
    (back / "d1/f1.txt").mkdir(parents=True)
    (back / "d2").mkdir()
    (back / "d2/f2.txt").write_text("mine")
    (back / "link").symlink_to("old")
    (back / "folder").write_text("mine")
    os.mkfifo(back / "file")
    kept = {f"{base}/{name}" for name in ("d1/f1.txt", "folder", "file")}
    for options, more in ((), {f"{base}/d2/f2.txt", f"{base}/link"}), (("-f",), set()):
        done = run("get", base, "-o", "back", "--json", *options, code=Exit.FAILED)
        assert {one["path"] for one in told(done)["problems"]} == kept | more
    assert (back / "d2/f2.txt").read_text() == "there 2"
    assert (back / "link").readlink() == Path("new")
    assert (back / "folder").read_text() == "mine"
    assert (back / "d1/f1.txt").is_dir()
    run("get", f"{base}/file", "-o", "back", "-f", code=Exit.FAILED)
    assert (back / "file").is_fifo()


def test_unsupported_files_are_listed_and_the_rest_is_uploaded(run, here, base):
    fill(here / "many")
    os.mkfifo(here / "many/pipe")
    (here / os.fsdecode(b"many/caf\xe9")).write_text("x")
    (here / "many/d1/.aeorsyncignore").write_text("*\n")
    printed = run("put", "many", base, code=Exit.FAILED).stderr
    assert [word in printed for word in (b"/pipe: ", b"not UTF-8", b"2 files not")] == [True] * 3
    assert len(told(run("get", base, "-o", "back", "--json"))["files"]) == 41
    run("put", "many", f"{base}/d1/f1.txt", code=Exit.FAILED)


def test_forks_and_snapshots_have_folders_too(run, here, base):
    fill(here / "many")
    run("put", "many", base)
    run("snapshots", "create", "folders")
    run("fork", "create", "folders")
    (here / "many/d1/f1.txt").write_text("an edit")
    run("put", "many", base, "--fork", "folders")
    for option, edited in (("--snapshot", False), ("--fork", True)):
        run("get", base, "-o", option[2:], option, "folders")
        back = here / option[2:]
        assert ((back / "d1/f1.txt").read_text() == "an edit") is edited
        assert len(look(back).tree) == 60
    run("fork", "abandon", "folders")


def test_restrictive_permissions_are_preserved_also_from_a_snapshot(run, here, base):
    modes = {"none": 0o600, "some": 0o640, "tool": 0o700, "open": 0o644}
    (here / "safe").mkdir(parents=True)
    for name, mode in modes.items():
        (here / "safe" / name).write_text("" if name == "none" else name)
        (here / "safe" / name).chmod(mode)
    (here / "safe").chmod(0o700)
    run("put", ".", base)
    run("snapshots", "create", "private")
    for option in ((), ("--snapshot", "private")):
        back = here / f"back{len(option)}"
        run("get", base, "-o", back.name, *option)
        found = {name: (back / "safe" / name).stat().st_mode & 0o777 for name in modes}
        assert found == modes
        assert (back / "safe").stat().st_mode & 0o777 == 0o700


def test_folder_round_trips_through_put_and_get(run: Run, tmp_path: Path) -> None:
    here = tmp_path / "here"
    (here / "src/a/b").mkdir(parents=True)
    (here / "src/empty").mkdir()
    for name in ("one.txt", "a/two.txt", "a/b/[red]three ü"):
        (here / "src" / name).write_bytes(name.encode() * 1000)
    (here / "src/one.txt").chmod(0o755)
    os.utime(here / "src/one.txt", ns=(0, 1_700_000_000_123_456_789))
    (here / "src/link").symlink_to("one.txt")
    (here / "src/dangling").symlink_to("../../nowhere")
    run("put", "src", "/there")
    tree = run("tree", "/there").stdout.decode()
    assert "one.txt" in tree
    assert "[red]three ü" in tree
    report = told(run("get", "/there", "--json"))
    assert (len(report["files"]), report["problems"]) == (5, [])
    compared = subprocess.run(
        ["diff", "-r", "--no-dereference", "src", "there"],
        cwd=here,
        capture_output=True,
        check=False,
    )
    assert compared.stdout == b""
    found = (here / "there/one.txt").stat()
    assert (found.st_mode & 0o111, found.st_mtime_ns) == (0o111, 1_700_000_000_123_456_789)
    report = told(run("get", "/there", "--json"))
    assert (report["files"], report["skipped"]) == ([], 5)


def test_existing_local_file_is_left_alone_unless_forced(run: Run, tmp_path: Path) -> None:
    run("put", "-", "/left/a", give=b"theirs")
    mine = tmp_path / "here/a"
    mine.write_bytes(b"mine")
    done = run("get", "/left/a", code=Exit.FAILED)
    assert b"--force" in done.stderr
    assert mine.read_bytes() == b"mine"
    run("get", "/left/a", "-f")
    assert mine.read_bytes() == b"theirs"
    run("put", "a", "/left/a", "--no-clobber", code=Exit.FAILED)


def test_pipes_carry_bytes_both_ways(run: Run) -> None:
    body = seeded_bytes(3_000_000)
    run("put", "-", "/pipe/a", give=body)
    assert run("cat", "/pipe/a").stdout == body
    assert run("get", "/pipe/a", "-o", "-").stdout == body
    assert run("cat", "/pipe/a", "--range", "5-9").stdout == body[5:10]
    assert run("cat", "/pipe/a", "--range", "-7").stdout == body[-7:]
    assert run("cat", "/pipe/a", "--range", "2999990-").stdout == body[-10:]
    run("cat", "/pipe/a", "--range", "x", code=Exit.USAGE)
    run("put", "-", "/pipe/", give=body, code=Exit.USAGE)


def test_closed_output_pipe_ends_cat_quietly(run: Run, environment: dict[str, str]) -> None:
    run("put", "-", "/broken", give=bytes(5_000_000))
    process = subprocess.Popen(
        [*COMMAND, "cat", "/broken"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        env=environment,
    )
    assert process.stdout is not None
    assert process.stderr is not None
    process.stdout.read(10)
    process.stdout.close()
    assert process.stderr.read() == b""
    assert process.wait(30) == Exit.FAILED
    process.stderr.close()


def test_killed_download_resumes(
    run: Run, node: NodeProcess, environment: dict[str, str], tmp_path: Path
) -> None:
    body = seeded_bytes(20_000_000)
    run("put", "-", "/killed", give=body)
    here = tmp_path / "here"

    def part() -> int:
        return sum(path.stat().st_size for path in here.iterdir())

    with Relay(node.port, 4_000_000) as line:
        process = begin({**environment, "AEORSYNC_URL": line.url}, here, "get", "/killed")
        wait_until(lambda: part() > 2_000_000 or process.poll() is not None)
        process.kill()
        process.communicate()
    run("get", "/killed")
    assert (here / "killed").read_bytes() == body
    assert [path.name for path in here.iterdir()] == ["killed"]


def test_ctrl_c_ends_put_without_a_traceback(environment: dict[str, str]) -> None:
    command = [*COMMAND, "put", "-", "/interrupted"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, env=environment
    ) as process:
        process.stdin.write(b"x" * 200_000)  # exceeds the pipe buffer, so put is reading
        process.stdin.flush()
        process.send_signal(signal.SIGINT)

        assert process.wait(20) == Exit.INTERRUPTED
        assert b"Traceback" not in process.stderr.read()
