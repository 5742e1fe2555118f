"""`aeorsync sync` as a user runs it, against a real server."""

import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote

import pytest

from aeorsync.cli.sync import screen
from aeorsync.config.settings import Exit
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.commands.processes import Run, aeorsync
from tests.support.disks.small_disk import fill_disk, tmpfs
from tests.support.loopback.ports import free_port
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.seeded import seeded_bytes
from tools.folders.clients import FolderProcess
from tools.folders.trees import look

__all__ = ["commands_in_one_process", "runner"]

Two = tuple[FolderProcess, FolderProcess]


@pytest.fixture
def two(node: NodeProcess, tmp_path: Path) -> Iterator[Two]:
    url = f"{node.url}/{tmp_path.name}"
    with (
        FolderProcess(tmp_path, "one", url, node.key or "") as one,
        FolderProcess(tmp_path, "other", url, node.key or "") as other,
    ):
        yield one, other


def write_files(root: Path, count: int = 40) -> None:
    for number in range(count):
        path = root / f"d{number % 4}" / f"f{number}.txt"
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"file {number}")


@pytest.mark.real_processes
def test_two_sync_commands_bring_two_folders_in_sync(two: Two) -> None:
    one, other = two
    write_files(one.root)
    (one.root / "empty").mkdir()
    (one.root / "link").symlink_to("d0/f0.txt")
    (one.root / "run.sh").write_text("#!/bin/sh\n")
    (one.root / "run.sh").chmod(0o755)
    done = one.once()
    assert done.returncode == 0, done.stderr
    assert "uploaded run.sh" in done.stdout
    done = other.once()
    assert done.returncode == 0, done.stderr
    assert look(one.root).tree == look(other.root).tree
    assert one.once().stdout.startswith("nothing to do")

    (one.root / "d0/f0.txt").unlink()
    assert "deleted on the server d0/f0.txt" in one.once().stdout
    assert "deleted locally d0/f0.txt" in other.once().stdout
    assert not (other.root / "d0/f0.txt").exists()


def test_out_of_range_mtime_is_clamped_and_reported_once(two: Two) -> None:
    one, other = two
    write_files(one.root, 3)
    late = datetime(2200, 1, 1, tzinfo=UTC).timestamp()
    os.utime(one.root / "d0/f0.txt", (late, late))
    done = one.once()
    assert (done.returncode, done.stderr) == (0, "")
    assert "uploaded d0/f0.txt" in done.stdout
    assert done.stdout.count("note d0/f0.txt: ") == 1
    for _ in range(2):
        assert one.once().stdout.startswith("nothing to do")
    assert (one.root / "d0/f0.txt").stat().st_mtime == late
    assert other.once().returncode == 0
    assert datetime.fromtimestamp((other.root / "d0/f0.txt").stat().st_mtime, UTC).year == 2116
    assert other.once().stdout.startswith("nothing to do")
    (other.root / "d0/f0.txt").write_text("edited")
    assert other.once().stdout.startswith("uploaded d0/f0.txt")
    assert "downloaded d0/f0.txt" in one.once().stdout
    assert (one.root / "d0/f0.txt").read_text() == "edited"


def test_dry_run_reports_the_plan_and_changes_nothing(two: Two) -> None:
    one, other = two
    write_files(one.root, 3)
    done = one.once("--dry-run")
    assert done.returncode == 0, done.stderr
    assert "would upload d0/f0.txt" in done.stdout
    assert not one.state.exists()
    assert other.once().stdout.startswith("nothing to do")
    assert look(other.root).tree == {}


def test_conflict_is_reported_and_resolved_by_deleting_the_conflict_copy(two: Two) -> None:
    one, other = two
    (one.root / "a.txt").write_text("base")
    one.once()
    other.once()
    (one.root / "a.txt").write_text("ada")
    (other.root / "a.txt").write_text("bob")
    assert one.once().returncode == 0
    done = other.once()
    assert done.returncode == 30, done.stdout + done.stderr
    assert "conflict a.txt" in done.stdout
    assert one.once().returncode == 30
    for folder in two:
        status = folder.status()
        assert (status["state"], status["conflict_count"]) == ("conflicts", 1)
        (copy,) = folder.root.glob("a (conflict *).txt")
        texts = {copy.read_text(), (folder.root / "a.txt").read_text()}
        assert texts == {"ada", "bob"}
    kept = (one.root / "a.txt").read_text()
    next(one.root.glob("a (conflict *).txt")).unlink()
    assert one.once().returncode == 0
    done = other.once()
    assert (done.returncode, "resolved a.txt" in done.stdout) == (0, True), done.stdout
    assert [path.name for path in other.root.iterdir()] == ["a.txt"]
    assert (other.root / "a.txt").read_text() == kept


@pytest.mark.real_processes
def test_conflict_is_resolved_by_naming_the_file_to_keep(two: Two) -> None:
    one, other = two
    (one.root / "a.txt").write_text("ada")
    (other.root / "a.txt").write_text("bob")
    one.once()
    assert other.once().returncode == 30
    (copy,) = other.root.glob("a (conflict *).txt")
    kept = copy.read_text()
    done = other.aeorsync("conflicts", "diff", str(copy))
    assert {"-ada", "-bob"} & set(done.stdout.splitlines()), done.stdout
    done = other.aeorsync("conflicts", "resolve", str(copy))
    assert done.returncode == 0, done.stderr
    assert other.once().returncode == 0
    assert [path.name for path in other.root.iterdir()] == ["a.txt"]
    assert (other.root / "a.txt").read_text() == kept


@pytest.mark.real_processes
def test_a_mass_deletion_stops_without_a_terminal(two: Two) -> None:
    one, other = two
    write_files(one.root)
    one.once()
    other.once()
    for path in sorted(one.root.rglob("*.txt"))[:30]:
        path.unlink()
    done = one.once()
    assert done.returncode == 32, done.stdout
    assert one.status()["state"] == "stopped"
    assert other.once().stdout.startswith("nothing to do")
    assert one.once("--max-delete", "100%").returncode == 0
    assert other.once().returncode == 0
    assert look(one.root).tree == look(other.root).tree


def test_confirmation_covers_only_the_deletions_that_were_listed(
    run: Run, node: NodeProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    words, asked = ("sync", ".", f"{node.url}/{tmp_path.name}"), []
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    write_files(Path())
    run(*words)

    def answer(question: str) -> bool:
        asked.append(re.findall(r"\d+ of 40", question)[0])
        shutil.rmtree("d3", ignore_errors=True)  # while the user reads the prompt
        return len(asked) != 2

    monkeypatch.setattr(screen, "is_interactive", lambda: True)
    monkeypatch.setattr("aeorsync.cli.output.confirm.ask_yes_no", answer)
    for name in ("d0", "d1", "d2"):
        shutil.rmtree(name)
    output = run(*words, code=Exit.MASS_DELETION).stdout
    assert not any(line.startswith(b"deleted on the server") for line in output.splitlines())
    assert run(*words).stdout.count(b".txt") == 40
    assert asked == ["30 of 40", "40 of 40", "40 of 40"]


def test_a_folder_that_is_gone_stops_and_deletes_nothing(two: Two) -> None:
    one, other = two
    write_files(one.root)
    one.once()
    one.root.rename(one.root.with_name("unmounted"))
    assert one.once().returncode == 33
    assert not one.root.exists()
    other.once()
    assert len(list(other.root.rglob("*.txt"))) == 40


def test_rejected_key_and_unreachable_server_have_their_own_exit_codes(
    node: NodeProcess, tmp_path: Path
) -> None:
    wrong = f"aeor_k_{'0' * 16}_{'0' * 64}"
    stranger = FolderProcess(tmp_path, "stranger", f"{node.url}/x", wrong)
    done = stranger.once()
    assert done.returncode == 11, done.stdout + done.stderr
    away = FolderProcess(tmp_path, "away", f"http://127.0.0.1:{free_port()}/x", node.key or "")
    (away.root / "a").write_text("a")
    done = away.once()
    assert done.returncode == 10, done.stdout + done.stderr
    status = away.status()
    assert (status["state"], status["offline_since"] > 0) == ("offline", True)


def test_special_file_is_reported_and_other_files_still_sync(two: Two) -> None:
    one, other = two
    os.mkfifo(one.root / "pipe")
    (one.root / "a.txt").write_text("a")
    done = one.once()
    assert done.returncode == 31, done.stdout
    assert "problem pipe" in done.stdout
    (problem,) = one.status()["problems"]
    assert (problem["path"], problem["why"]) == ("pipe", "special")
    other.once()
    assert [path.name for path in other.root.iterdir()] == ["a.txt"]


@pytest.mark.real_processes
def test_watched_folders_stay_in_sync_across_a_server_restart(tmp_path: Path) -> None:
    with (
        NodeProcess(tmp_path / "node") as node,
        FolderProcess(tmp_path, "one", f"{node.url}/w", node.key or "") as one,
        FolderProcess(tmp_path, "other", f"{node.url}/w", node.key or "") as other,
    ):
        one.start()
        other.start()
        (one.root / "a.txt").write_text("one")
        await_idle(node, one, other)
        assert (other.root / "a.txt").exists()
        (other.root / "a.txt").write_text("two")
        await_idle(node, one, other)
        assert (one.root / "a.txt").read_text() == "two"
        assert one.status()["is_running"]
        node.kill()
        (one.root / "b.txt").write_text("while it was away")
        wait_until(lambda: any(event["event"] == "offline" for event in one.events()))
        node.start()
        await_idle(node, one, other)
        assert (other.root / "b.txt").exists()
        assert one.stop() == 0
        assert other.interrupt() == 130
        assert not one.status()["is_running"]


def test_sync_resumes_after_ctrl_c(node: NodeProcess, two: Two) -> None:
    one, other = two
    for number in range(3):
        (one.root / f"big{number}").write_bytes(seeded_bytes(4 << 20))
    with Relay(node.port, 1_000_000) as line:
        url, one.url = one.url, one.url.replace(node.url, line.url)
        process = subprocess.Popen(
            one.command("--json"), stdout=subprocess.PIPE, env=one.environment, text=True
        )
        wait_until(lambda: line.bytes_forwarded > 200_000)
        process.send_signal(signal.SIGINT)
        out, _ = process.communicate(timeout=60)
    one.url = url
    assert process.returncode == 130
    ended = json.loads(out.splitlines()[-1])
    assert (ended["event"], ended["exit_code"]) == ("ended", 130)
    assert "resumes" in ended["reason"]
    assert one.once().returncode == 0
    assert other.once().returncode == 0
    assert look(one.root).tree == look(other.root).tree


@pytest.mark.real_processes
def test_sync_all_syncs_every_folder_in_the_config_file(node: NodeProcess, tmp_path: Path) -> None:
    config = tmp_path / "aeorsync.toml"
    tables = [
        f'[[sync]]\nlocal = "{tmp_path}/{name}"\nremote = "{node.url}/{tmp_path.name}/{name}"\n'
        for name in ("x", "y")
    ]
    config.write_text("".join(tables))
    (tmp_path / "x").mkdir()
    (tmp_path / "x/a.txt").write_text("a")
    variables = {
        "AEORSYNC_KEY": node.key or "",
        "AEORSYNC_CONFIG": str(config),
        "XDG_STATE_HOME": str(tmp_path / "state"),
    }

    done = aeorsync("sync", "--all", **variables)
    assert f"{tmp_path}/x: uploaded a.txt" in done.stdout
    status = json.loads(aeorsync("sync", "status", "--json", **variables).stdout)
    assert [folder["state"] for folder in status["folders"]] == ["in-sync", "in-sync"]


def test_blocked_download_proceeds_as_soon_as_its_name_is_free(two: Two) -> None:
    one, other = two
    (one.root / "d").mkdir()
    (one.root / "d/x").write_text("x")
    one.once()
    other.once()
    (other.root / "d/x").unlink()
    (other.root / "d").rmdir()
    (other.root / "d").write_text("a file now")
    (one.root / "d/new").write_text("came meanwhile")
    one.once()
    other.start()
    wait_until(lambda: any(event["event"] == "pass-ended" for event in other.events()), 60)
    other.await_state("problems")  # the status is written after the event
    assert other.status()["state"] == "problems"
    (other.root / "d").rename(other.root / "e")
    wait_until((other.root / "d/new").exists)
    other.await_in_sync()
    one.once()
    assert (one.root / "e").read_text() == "a file now"
    assert not (one.root / "d/x").exists()


# Events in the life of a long-running sync


@pytest.fixture
def kept(node: NodeProcess, tmp_path: Path) -> Iterator[FolderProcess]:
    with FolderProcess(tmp_path, "kept", f"{node.url}/{tmp_path.name}", node.key or "") as one:
        yield one


def arrives(node: NodeProcess, kept: FolderProcess, name: str) -> None:
    """Save a file, and wait until the server has it and the pass has ended."""
    (kept.root / name).write_text(name)
    path = f"/files/{kept.root.parent.name}/{name}"
    wait_until(lambda: node.request("GET", path).text == name)
    await_idle(kept)


def test_deleted_client_state_is_recreated(node: NodeProcess, kept: FolderProcess) -> None:
    kept.start()
    arrives(node, kept, "one")
    # Renamed first, because the client may be replacing its status file in there.
    shutil.rmtree(kept.state.rename(kept.state.with_name("deleted")))
    kept.await_in_sync()
    arrives(node, kept, "two")
    assert "were deleted" in kept.log_file.read_text()
    assert sorted(path.name for path in kept.root.iterdir()) == ["one", "two"]


def test_full_state_disk_is_reported_and_waited_for(
    node: NodeProcess, kept: FolderProcess
) -> None:
    with tmpfs(kept.state, "2m") as small:
        kept.start()
        arrives(node, kept, "one")
        fill_disk(small / "others")
        for number in range(300):
            (kept.root / f"{number:0200}").write_text(str(number))
        wait_until(lambda: "aeorsync's state database" in kept.log_file.read_text())
        assert '"offline"' not in kept.log_file.read_text()
        (small / "others").unlink()
        arrives(node, kept, "two")
        kept.await_in_sync()
        kept.stop()


@pytest.mark.real_processes
def test_a_new_login_is_all_that_a_revoked_key_needs(
    node: NodeProcess, kept: FolderProcess
) -> None:
    del kept.environment["AEORSYNC_KEY"]

    def login() -> str:
        made = node.request("POST", "/auth/keys", json={"label": "laptop"}).json()
        words = [*kept.command()[:3], "login", node.url]
        subprocess.run(
            words,
            input=made["key"].encode(),
            env=kept.environment,
            check=True,
            capture_output=True,
        )
        return str(made["key_id"])

    first = login()
    kept.start()
    arrives(node, kept, "one")
    assert node.request("DELETE", f"/auth/keys/{first}").status_code < 300
    (kept.root / "two").write_text("two")
    kept.await_state("offline")
    assert "aeorsync login" in kept.status()["reason"]
    login()
    arrives(node, kept, "three")
    kept.await_in_sync()


def test_symlink_to_an_unmounted_disk_is_reported_as_such(kept: FolderProcess) -> None:
    kept.root.rmdir()
    kept.root.symlink_to("/media/nobody/films")
    done = kept.once()
    assert done.returncode == Exit.FOLDER_GONE
    assert "is its disk mounted" in done.stdout


def test_client_output_files_inside_the_folder_are_not_uploaded(
    node: NodeProcess, kept: FolderProcess
) -> None:
    kept.log_file, kept.errors_file = kept.root / "nohup.out", kept.root / "errors [1] "
    kept.start()
    arrives(node, kept, "one")
    for name in (kept.log_file.name, kept.errors_file.name):
        assert (
            node.request("GET", f"/files/{kept.root.parent.name}/{quote(name)}").status_code == 404
        )
