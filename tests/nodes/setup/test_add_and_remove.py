"""`accept`, `add` and `remove` keep each of a person's files on a computer once."""

import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.commands.machines import SYSTEMCTL, Machine, Make, machine
from tests.support.commands.processes import COMMAND
from tests.support.commands.terminal import Terminal
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess, wait_until

__all__ = ["commands_in_one_process", "machine", "runner"]


@pytest.fixture
def server(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "data") as node:
        yield node


@pytest.fixture
def laptop(machine: Make, server: NodeProcess) -> Machine:
    """Bo's computer, which syncs nothing yet. Bo may view ``/Photos``."""
    computer = machine("laptop", systemctl=SYSTEMCTL)
    computer.run("login", server.url, "--key", code_for(server))
    server.put("/Bo/Work/plan.txt", b"plan")
    server.put("/Photos/cake.jpg", b"cake")
    server.post("/auth/shares", path="/Photos", person="Bo", role="view")
    return computer


def code_for(node: NodeProcess, **terms: bool) -> str:
    return str(node.post("/invitations", person="Bo", sign_in=True, **terms)["code"])


def add(laptop: Machine, *words: str, code: int = 0) -> str:
    for file in laptop.home.glob("All/Work/*.txt"):
        os.utime(file, (1e9, 1e9))  # a file that has just been written is never removed
    return " ".join(laptop.run("add", *words, "--no-service", code=code).split())


def places(laptop: Machine, name: str = "plan.txt") -> list[str]:
    return sorted(str(file.parent.relative_to(laptop.home)) for file in laptop.home.rglob(name))


@pytest.mark.parametrize("outer", ["--home", "/Bo"])
@pytest.mark.parametrize("order", [1, -1])
def test_nested_paths_are_synced_once_until_remove_also_after_a_rename(
    laptop: Machine, outer: str, order: int
) -> None:
    for words in [("~/All", outer), ("~/Work",)][::order]:
        add(laptop, *words)
    laptop.run("mv", "/Bo/Work", "/Bo/Job")
    assert "already synced" in add(laptop, "~/Job", code=Exit.USAGE)
    laptop.run("sync", "--all")
    assert "already synced" in add(laptop, "~/All/Job", code=Exit.USAGE)
    assert places(laptop) == ["Work"]
    laptop.run("remove", "~/Work")
    (laptop.home / "Work/plan.txt").unlink()
    laptop.run("sync", "--all")
    assert places(laptop) == ["All/Job"]


@pytest.mark.real_processes
@pytest.mark.parametrize("answer", ["upload", "delete", "later"])
def test_add_asks_about_files_that_the_server_has_deleted(
    laptop: Machine, server: NodeProcess, answer: str
) -> None:
    work = laptop.home / "Work"
    work.mkdir()
    (work / "plan.txt").write_bytes(b"plan")
    server.delete("/Bo/Work/plan.txt")
    with Terminal([*COMMAND, "add", str(work), "--no-service"], laptop.environment) as terminal:
        terminal.await_text("decide later?")
        terminal.type(f"{answer}\n")
        assert terminal.await_end() == 0
    assert (work / "plan.txt").exists() == (answer != "delete")
    assert (server.read("/Bo/Work/plan.txt") is not None) == (answer == "upload")
    laptop.run("sync", "status", code=Exit.PROBLEMS if answer == "later" else Exit.OK)


@pytest.mark.real_processes
def test_a_new_folder_that_is_renamed_at_once_stays_out_of_the_home(laptop: Machine) -> None:
    add(laptop, "~/All", "--home")
    laptop.with_notes()
    add(laptop, "~/notes")
    laptop.run("mv", "/Bo/notes", "/Bo/diary")
    laptop.run("sync", "--all")
    assert places(laptop, "one.txt") == ["notes"]


def test_remove_of_a_subfolder_keeps_unsent_files(laptop: Machine) -> None:
    add(laptop, "~/All", "--home")
    (laptop.home / "All/Work/draft.txt").write_text("draft")
    os.utime(laptop.home / "All/Work/plan.txt", (1e9, 1e9))
    laptop.run("remove", "~/All/Work")
    assert (places(laptop), places(laptop, "draft.txt")) == ([], ["All/Work"])
    add(laptop, "~/All/Work")
    assert places(laptop) == ["All/Work"]
    assert laptop.run("cat", "/Bo/Work/draft.txt") == "draft"


@pytest.mark.real_processes
def test_add_and_remove_work_while_the_service_runs(laptop: Machine) -> None:
    laptop.run("add", "~/All", "--home")
    laptop.run("add", "~/Work")
    assert places(laptop) == ["Work"]
    laptop.run("remove", "~/Work")
    wait_until(lambda: places(laptop) == ["All/Work", "Work"])


def test_a_folder_becomes_a_home_unless_it_has_the_reserved_name(laptop: Machine) -> None:
    add(laptop, "~/Bo")
    (laptop.home / "Bo/Shared with me").mkdir()
    assert "Rename" in add(laptop, "~/Bo", "--home", code=Exit.USAGE)
    (laptop.home / "Bo/Shared with me").rmdir()
    add(laptop, "~/Bo", "--home")
    assert places(laptop, "cake.jpg") == ["Bo/Shared with me/Photos"]


@pytest.mark.parametrize("role", ["view", "edit"])
def test_a_home_from_another_computer_is_connected_and_gives_nothing_away(
    laptop: Machine, machine: Make, server: NodeProcess, role: str
) -> None:
    for name in ("same", "old", "gone", "edited"):
        server.put(f"/Trip/{name}.txt", name.encode())
    server.post("/auth/shares", path="/Trip", person="Bo", role=role)
    add(laptop, "~/All", "--home")
    new = machine("new", systemctl=SYSTEMCTL)
    shutil.copytree(laptop.home / "All", new.home / "All")
    trip = new.home / "All/Shared with me/Trip"
    (trip / "edited.txt").write_text("mine")
    (trip / "diary").mkdir()
    (trip.parent / "Ada/empty").mkdir(parents=True)
    (trip / "diary/secret.txt").write_text("secret")
    server.put("/Trip/old.txt", b"newer")
    server.delete("/Trip/gone.txt")
    server.request_json("DELETE", "/auth/shares?path=/Photos&person=Bo")
    new.run("login", server.url, "--key", code_for(server))
    for words in [(), ("/Bo",)]:
        assert add(new, "~/All", *words, "--yes", code=Exit.USAGE).endswith("--home")
    add(new, "~/All", "--home", "--yes")
    assert "before this folder was connected" in " ".join(
        new.run("sync", "--all", code=Exit.PROBLEMS).split()
    )
    assert laptop.run("ls", "/Trip").split() == ["edited.txt", "old.txt", "same.txt"]
    assert (server.read("/Trip/edited.txt"), server.read("/Trip/old.txt")) == (b"edited", b"newer")
    assert laptop.run("ls", "/Bo").split() == ["Work/"]
    assert (trip / "edited.txt").read_text() == "mine"
    assert (trip / "old.txt").read_text() == "newer"
    (trip / "edited.txt").unlink()
    shutil.rmtree(trip.with_name("Photos"))
    if role == "edit":
        new.run("sync", "release", "--withheld", str(trip / "diary"))
        new.run("sync", "release", "--delete-withheld", str(trip / "gone.txt"))
        new.run("sync", "--all")
        assert server.read("/Trip/diary/secret.txt") == b"secret"
        assert (trip / "edited.txt").read_text() == "edited"


def test_a_linked_folder_is_named_and_can_be_added(laptop: Machine, server: NodeProcess) -> None:
    add(laptop, "~/All", "--home")
    (laptop.home / "Desktop").mkdir()
    (laptop.home / "Desktop/thesis.txt").write_text("thesis")
    (laptop.home / "All/Desktop").symlink_to(laptop.home / "Desktop")
    (laptop.home / "All/Job").symlink_to("Work")
    assert laptop.run("sync", "--all").count("only the link") == 1
    assert "only the link" not in laptop.run("sync", "--all")
    assert f"aeorsync add {laptop.home / 'Desktop'}" in laptop.run("sync", "status")
    assert "only the link" in add(laptop, "~/All/Desktop", code=Exit.USAGE)
    assert "is a symlink" in add(laptop, "~/Desktop", "/Bo/Job", code=Exit.USAGE)
    add(laptop, "~/Desktop")
    laptop.run("sync", "--all")
    assert server.read("/Bo/Desktop/thesis.txt") == b"thesis"
    assert places(laptop, "thesis.txt") == ["Desktop"]
    assert "only the link" not in laptop.run("sync", "status")


def test_a_refused_add_leaves_the_link_to_the_folder(laptop: Machine, server: NodeProcess) -> None:
    add(laptop, "~/All", "--home")
    (laptop.home / "Desktop").mkdir()
    (laptop.home / "Desktop/thesis.txt").write_text("thesis")
    link = laptop.home / "All/Desktop"
    link.symlink_to(laptop.home / "Desktop")
    server.put("/Bo/Desktop/other.txt", b"other")
    assert "Nothing was sent" in add(laptop, "~/Desktop", code=Exit.USAGE)
    assert link.is_symlink()


@pytest.mark.parametrize(
    ("folder", "code"), [("~/All/Desktop", Exit.CONFIG), ("~/Shortcut", Exit.USAGE)]
)
def test_add_keeps_a_link_through_which_it_reaches_the_folder(
    laptop: Machine, folder: str, code: Exit
) -> None:
    add(laptop, "~/All", "--home")
    (laptop.home / "Desktop").mkdir()
    link = laptop.home / "All/Desktop"
    link.symlink_to(laptop.home / "Desktop")
    (laptop.home / "Shortcut").symlink_to(link)
    add(laptop, folder, "/Bo/Desktop", code=code)
    assert link.is_symlink()


def test_a_new_folder_can_be_shared_at_once(laptop: Machine) -> None:
    laptop.run("add", "~/All", "--home")
    (laptop.home / "All/Trip").mkdir()
    assert "view and download" in laptop.run("share", "/Bo/Trip")


def test_a_refused_private_sync_leaves_no_stopped_folder(
    laptop: Machine, server: NodeProcess
) -> None:
    words = "sync", "~/Work", f"{server.url}/Bo/Work"
    laptop.run(*words, "--private", code=Exit.USAGE)
    assert "No synced folders" in laptop.run("sync", "status")
    laptop.run(*words)
    laptop.run(*words, "--private", code=Exit.USAGE)
    assert "in sync" in laptop.run("sync", "status")


@pytest.mark.parametrize("past", ["a forgotten home", "a plain folder that lost its ledger"])
def test_what_is_put_into_the_shares_of_a_folder_without_a_ledger_is_withheld(
    laptop: Machine, server: NodeProcess, past: str
) -> None:
    server.post("/auth/shares", path="/Photos", person="Bo", role="edit")
    if past == "a forgotten home":
        add(laptop, "~/All", "--home")
        laptop.run("remove", "~/All")
    else:
        (laptop.home / "All").mkdir()
        laptop.run("sync", "~/All", f"{server.url}/Bo")
        (note,) = laptop.home.rglob("note.json")
        for file in note.parent.glob("ledger*"):
            file.unlink()
    photos = laptop.home / "All/Shared with me/Photos"
    photos.mkdir(parents=True, exist_ok=True)
    (photos / "secret.txt").write_text("secret")
    add(laptop, "~/All", "--home", "--yes")
    assert server.read("/Photos/secret.txt") is None


def test_a_code_that_cannot_connect_a_former_home_names_the_folder_in_the_way(
    laptop: Machine, server: NodeProcess
) -> None:
    add(laptop, "~/Everything", "/")
    (laptop.home / "All/Shared with me").mkdir(parents=True)
    words = "~/All", "--yes", "--no-service"
    refusal = laptop.run("accept", server.url, code_for(server), *words, code=Exit.USAGE)
    assert "code is used" in " ".join(refusal.split())
    assert refusal.split()[-3:] == ["aeorsync", "remove", str(laptop.home / "Everything")]
    laptop.run("remove", "~/Everything")
    laptop.run("accept", server.url, code_for(server), *words)
    assert "All/Shared with me/Photos" in places(laptop, "cake.jpg")


def test_a_second_code_makes_no_second_home(laptop: Machine, server: NodeProcess) -> None:
    for folder in ("~/All", "~/aeorsync"):
        laptop.run("accept", server.url, code_for(server), folder, "--no-service")
    assert places(laptop, "cake.jpg") == ["All/Shared with me/Photos"]


@pytest.mark.real_processes
def test_a_person_without_any_folder_can_accept(machine: Make, server: NodeProcess) -> None:
    laptop = machine("laptop", systemctl=SYSTEMCTL)
    laptop.run("accept", server.url, code_for(server, has_folder=False), "~/All")
    wait_until(
        lambda: any(
            "Nothing is shared" in file.read_text() for file in laptop.home.rglob("note.json")
        )
    )
    server.put("/Photos/cake.jpg", b"cake")
    server.post("/auth/shares", path="/Photos", person="Bo", role="edit")
    wait_until(lambda: places(laptop, "cake.jpg"))
    (laptop.home / "All/Photos/cake.jpg").write_text("eaten")
    wait_until(lambda: laptop.run("cat", "/Photos/cake.jpg") == "eaten")


def test_add_names_a_share_of_the_same_name_and_stores_no_role(
    laptop: Machine, server: NodeProcess
) -> None:
    refusal = add(laptop, "~/Photos", code=Exit.USAGE)
    assert " /Photos --yes" in refusal
    assert " /Bo/Photos" in refusal
    add(laptop, "~/Photos", "/Photos")
    server.post("/auth/shares", path="/Photos", person="Bo", role="edit")
    (laptop.home / "Photos/cake.jpg").write_text("eaten")
    laptop.run("sync", "--all")
    assert laptop.run("cat", "/Photos/cake.jpg") == "eaten"


def test_an_edit_in_a_download_only_folder_names_the_command_that_sends_it(
    laptop: Machine,
) -> None:
    add(laptop, "~/Work")
    with (laptop.home / ".config/aeorsync/aeorsync.toml").open("a") as settings:
        settings.write('direction = "pull"\n')
    (laptop.home / "Work/plan.txt").write_text("edited")
    assert "--two-way" in laptop.run("sync", "--all", "--json")
    status = laptop.run("sync", "status", code=Exit.PROBLEMS)
    assert "not in sync" in status
    assert "--two-way" in status
    add(laptop, "~/Work", "--two-way")
    assert laptop.run("cat", "/Bo/Work/plan.txt") == "edited"


@pytest.mark.parametrize("flags", [(), ("--home",)])
def test_a_removed_home_is_added_again_as_a_home(
    laptop: Machine, server: NodeProcess, flags: tuple[str, ...]
) -> None:
    add(laptop, "~/All", "--home")
    laptop.run("remove", "~/All")
    server.put("/Photos/cake.jpg", b"eaten")
    add(laptop, "~/All", *flags, "--yes")
    laptop.run("sync", "--all")
    assert "All" not in laptop.run("ls", "/Bo")
    assert (laptop.home / "All/Shared with me/Photos/cake.jpg").read_text() == "eaten"


def test_a_deleted_share_is_not_restored_in_part(laptop: Machine, server: NodeProcess) -> None:
    for number in range(14):
        server.put(f"/Trip/{number}.jpg", b"photo")
    server.post("/auth/shares", path="/Trip", person="Bo", role="edit")
    add(laptop, "~/All", "--home")
    server.delete("/Trip?recursive=true")
    laptop.run("sync", "--all", code=32)
    share = laptop.home / "All/Shared with me/Trip"
    assert "14 paths not restored" in laptop.run("restore", str(share), "--held", "local", code=1)
    server.post("/files/restore", path="/Trip", recursive=True)
    laptop.run("sync", "--all")
    assert len(list(share.iterdir())) == 14


@pytest.mark.parametrize("words", [("~/Work",), ("~/All", "--home")])
def test_add_continues_the_sync_of_a_folder_that_was_renamed_here(
    laptop: Machine, words: tuple[str, ...]
) -> None:
    add(laptop, *words)
    renamed = (laptop.home / words[0][2:]).rename(laptop.home / "Job")
    next(renamed.rglob("plan.txt")).write_text("edited")
    laptop.run("add", "~/Job")
    wait_until(lambda: laptop.run("cat", "/Bo/Work/plan.txt") == "edited")
    assert laptop.run("ls", "/Bo").split() == ["Work/"]
    assert laptop.run("ls", "/Bo/Work").split() == ["plan.txt"]


def test_add_refuses_an_overlap_with_advice_also_through_a_symlink(laptop: Machine) -> None:
    add(laptop, "~/top/All", "--home")
    (laptop.home / "link").symlink_to("top/All/Work")
    for folder in ("~/link", "~/top"):
        assert "aeorsync remove" in add(laptop, folder, code=Exit.CONFIG)
    laptop.run("sync", "--all")
    assert laptop.run("ls", "/Bo").split() == ["Work/"]


def test_the_status_names_a_local_directory_that_is_left_out(laptop: Machine) -> None:
    add(laptop, "~/All", "--home")
    add(laptop, "~/Work")
    assert "not synced" not in laptop.run("sync", "status")
    (laptop.home / "All/Work").mkdir(exist_ok=True)
    (laptop.home / "All/Work/letter.txt").write_text("letter")
    assert "excluded Work: its files here are not synced" in laptop.run("sync", "status")


def test_remove_without_a_server_says_how_to_finish(laptop: Machine, server: NodeProcess) -> None:
    add(laptop, "~/All", "--home")
    server.stop()
    output = laptop.run("remove", "~/All/Work", code=Exit.NODE_UNREACHABLE)
    assert "run aeorsync remove" in " ".join(output.split())
    assert places(laptop) == ["All/Work"]


ALL_ON_SERVER = "The server has all"


def remove(laptop: Machine, folder: str) -> str:
    return " ".join(laptop.run_process("remove", folder, code=0).stderr.split())


@pytest.mark.parametrize("words", [("~/All", "/Bo"), ("~/All", "--home")])
def test_remove_confirms_that_the_server_has_a_synced_folder(
    laptop: Machine, words: tuple[str, ...]
) -> None:
    (laptop.home / "All/Empty").mkdir(parents=True)
    (laptop.home / "All/.aeorsyncignore").write_text("*.log\n")
    (laptop.home / "All/.DS_Store").write_text("view")
    (laptop.home / "All/link").symlink_to("Work")
    add(laptop, *words, "--yes")
    (laptop.home / "All/Work/plan.txt").touch()
    assert ALL_ON_SERVER in remove(laptop, "~/All")
    assert places(laptop) == ["All/Work"]


def test_remove_names_unsent_ignored_and_refused_files(
    laptop: Machine, server: NodeProcess
) -> None:
    server.put("/Bo/.aeorsyncignore", b"*.log\n")
    server.put("/Bo/deleted.txt", b"deleted")
    server.put("/Bo/same.txt", b"same")
    add(laptop, "~/All", "--home")
    home = laptop.home / "All"
    (home / "Shared with me/Photos/refused.jpg").write_text("Bo may only view")
    (home / "ignored.log").write_text("ignored")
    with (home / "huge.iso").open("wb") as huge:
        huge.truncate(200 << 30)
    laptop.run("sync", "--all", code=Exit.PROBLEMS)
    (home / "new.txt").write_text("new")
    (home / "Work/plan.txt").write_text("PLAN")
    server.delete("/Bo/deleted.txt")
    output = remove(laptop, "~/All")
    names = "refused.jpg", "ignored.log", "huge.iso", "new.txt", "Work/plan.txt", "deleted.txt"
    assert_mentions(output, "Do not delete", "6 paths", *names)
    assert ALL_ON_SERVER not in output
    assert (home / "same.txt").exists()


def test_remove_names_a_trash_directory_that_has_files(laptop: Machine) -> None:
    for name in (".stfolder", ".stversions"):
        (laptop.home / "Work" / name).mkdir(parents=True)
    (laptop.home / "Work/.Trash-1000/files").mkdir(parents=True)
    (laptop.home / "Work/.stversions/2026").mkdir()
    (laptop.home / "Work/.stversions/2026/thesis.txt").write_text("the only copy")
    add(laptop, "~/Work", "--yes")
    assert_mentions(remove(laptop, "~/Work"), "Do not delete", "1 path", ".stversions")


def test_remove_names_withheld_files(laptop: Machine, server: NodeProcess) -> None:
    server.post("/auth/shares", path="/Photos", person="Bo", role="edit")
    photos = laptop.home / "All/Shared with me/Photos"
    photos.mkdir(parents=True)
    (photos / "secret.txt").write_text("secret")
    add(laptop, "~/All", "--home", "--yes")
    assert_mentions(remove(laptop, "~/All"), "1 path", "secret.txt")


def test_remove_without_a_server_stops_the_sync_and_says_that_it_could_not_check(
    laptop: Machine, server: NodeProcess
) -> None:
    add(laptop, "~/Work")
    server.stop()
    output = remove(laptop, "~/Work")
    assert_mentions(output, "check failed", "Do not delete")
    assert ALL_ON_SERVER not in output
    assert "No synced folders" in laptop.run("sync", "status")


@pytest.mark.parametrize(("is_online", "expected"), [(True, ["new.txt"]), (False, None)])
def test_remove_gives_programs_the_result_of_its_check(
    laptop: Machine, server: NodeProcess, *, is_online: bool, expected: list[str] | None
) -> None:
    add(laptop, "~/Work")
    (laptop.home / "Work/new.txt").write_text("new")
    if not is_online:
        server.stop()
    output = laptop.run_process("remove", "~/Work", "--json", code=0).stdout
    assert json.loads(output)["local_only"] == expected


@pytest.mark.real_processes
def test_remove_checks_a_folder_that_the_service_syncs(laptop: Machine) -> None:
    laptop.run("add", "~/All", "--home")
    wait_until(lambda: places(laptop, "cake.jpg"))
    (laptop.home / "All/Shared with me/Photos/refused.jpg").write_text("Bo may only view")
    assert_mentions(remove(laptop, "~/All"), "1 path", "refused.jpg")


@pytest.mark.parametrize("is_sent", [True, False])
def test_remove_checks_a_private_folder(
    laptop: Machine, server: NodeProcess, *, is_sent: bool
) -> None:
    laptop.environment["AEORSYNC_PASSPHRASE"] = "correct horse battery staple"
    (laptop.home / "diary").mkdir()
    (laptop.home / "diary/monday.txt").write_text("monday")
    laptop.run("sync", "~/diary", f"{server.url}/Bo/diary", "--private")
    add(laptop, "~/Work")
    settings = laptop.home / ".config/aeorsync/aeorsync.toml"
    settings.write_text(settings.read_text().replace("Work", "diary") + "private = true\n")
    laptop.run("sync", "--all")
    if is_sent:
        assert ALL_ON_SERVER in remove(laptop, "~/diary")
    else:
        (laptop.home / "diary/tuesday.txt").write_text("tuesday")
        assert_mentions(remove(laptop, "~/diary"), "1 path", "tuesday.txt")


def test_sharing_a_private_folder_says_how_to_open_it(
    laptop: Machine, server: NodeProcess
) -> None:
    server.post("/invitations", person="Cy", sign_in=True)
    laptop.environment["AEORSYNC_PASSPHRASE"] = "correct horse battery staple"
    laptop.run("sync", "~/diary", f"{server.url}/Bo/diary", "--private")
    output = " ".join(laptop.run("share", "/Bo/diary", "--with", "Cy").split())
    assert f"aeorsync sync FOLDER {server.url}/Bo/diary --private" in output
    assert "Shared with me" not in output
