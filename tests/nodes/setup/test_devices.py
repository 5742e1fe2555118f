"""A second computer is paired by a short code and keeps syncing.

Each simulated machine is a separate home directory.
"""

import json
import re
import shlex
import signal
import subprocess
from pathlib import Path

from aeorsync.config.profiles import DEFAULT_PROFILE, Profile, Profiles
from aeorsync.config.settings import Exit
from tests.support.commands.machines import (
    CRONTAB,
    SYSTEMCTL,
    Make,
    invited,
    machine,
    nas,
)
from tests.support.commands.processes import COMMAND
from tests.support.commands.terminal import Terminal
from tests.support.loopback.ports import free_port
from tests.support.messages import assert_mentions
from tests.support.networks.namespaces import NamespacePair
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, is_active, wait_until

__all__ = ["machine", "nas"]


def test_invite_and_accept_sync_a_folder_between_two_fresh_machines(machine: Make) -> None:
    first = machine("nas", systemctl=SYSTEMCTL, loginctl="#!/bin/bash\n")
    second = machine("laptop", systemctl=SYSTEMCTL, loginctl="#!/bin/bash\nexit 1\n")
    notes, others = first.with_notes(), second.home / "notes"
    url = f"https://127.0.0.1:{free_port()}"
    said = first.run("invite", "~/ntoes", AEORSYNC_URL=url, code=Exit.NODE_UNREACHABLE)
    assert "specify a local folder" in said
    made = first.ask("invite", str(notes), AEORSYNC_URL=url)
    assert made["path"] == "/notes"
    assert set(made) == {
        "code",
        "command",
        "is_new",
        "outside_command",
        "path",
        "url",
        "expires_at",
        "link",
        "person",
    }
    assert (first.home / ".local/share/aeorsync/root.key").exists()
    said = second.run("accept", url, made["code"], str(others))
    assert_mentions(said, "1 file", "stays in sync")
    assert "sudo loginctl enable-linger" in said
    (others / "two.txt").write_text("two")
    wait_until((notes / "two.txt").exists)
    (notes / "three.txt").write_text("three")
    wait_until((others / "three.txt").exists)


def test_accept_reports_its_result_as_json_and_stores_the_login(
    machine: Make, nas: NodeProcess
) -> None:
    laptop, folder = machine("laptop"), "notes"
    place = laptop.home / folder
    got = laptop.ask("accept", nas.url, invited(nas, may_write=False), str(place))
    assert got["fingerprint"] == nas.fingerprint
    assert (got["url"], got["path"], got["folder"]) == (nas.url, "/notes", str(place))
    assert (got["stays"], (place / "a.txt").read_text()) == ("no", "a")
    config = laptop.home / ".config/aeorsync"
    assert 'direction = "pull"' in (config / "aeorsync.toml").read_text()
    assert (config / "profiles.json").stat().st_mode & 0o777 == 0o600
    # Accept again with only the host and port.
    again = laptop.ask("accept", nas.url.removeprefix("https://"), invited(nas), f"{place}2")
    assert (again["url"], again["fingerprint"]) == (nas.url, nas.fingerprint)
    assert len(json.loads((config / "profiles.json").read_text())["profiles"]) == 1
    nas.request_json("DELETE", f"/auth/keys/{got['key_id']}")
    words = ("sync", str(place), f"{nas.url}/notes", "--profile", "default")
    said = laptop.run(*words, code=Exit.NODE_REFUSED)
    assert "access was revoked" in said
    back = laptop.ask("accept", nas.url, invited(nas), str(place))
    assert back["label"] == got["label"]
    laptop.run(*words)


def test_a_server_that_has_lost_its_data_is_not_said_to_have_revoked_a_key(
    machine: Make, tmp_path: Path
) -> None:
    laptop = machine("laptop")
    with NodeProcess(tmp_path / "old") as old:
        laptop.run("login", old.url, "--key", old.key or "")
        words = ("sync", str(tmp_path / "notes"), f"{old.url}/notes")
        laptop.run(*words)
    with NodeProcess(tmp_path / "empty", port=old.port):
        said = " ".join(laptop.run(*words, code=Exit.NODE_REFUSED).split())
    assert "restore its backup" in said
    assert "revoked" not in said


def test_configured_folder_accepts_a_new_address_of_its_cluster_but_no_other_server(
    machine: Make, nas: NodeProcess, tmp_path: Path
) -> None:
    laptop = machine("laptop")
    place, config = laptop.home / "notes", laptop.home / ".config/aeorsync"
    laptop.ask("accept", nas.url, invited(nas), str(place))
    files = [config / "aeorsync.toml", config / "profiles.json"]
    before = [one.read_text() for one in files]
    with NodeProcess(tmp_path / "other") as other:
        other.put("/notes/b.txt")
        said = laptop.run("accept", other.url, invited(other), str(place), code=Exit.USAGE)
        assert f"is synced with {nas.url}/notes already" in said
        assert other.read("/notes/a.txt") is None
    assert [one.read_text() for one in files] == before
    assert not (place / "b.txt").exists()
    files[0].write_text(f'{before[0]}exclude = ["diary"]\n')
    (place / "diary").write_text("stays here")
    moved = nas.url.replace("127.0.0.1", "localhost")
    said = laptop.run("accept", moved, invited(nas), str(place))
    assert nas.read("/notes/diary") is None
    assert f"through {moved} instead of {nas.url}" in said
    assert f'remote = "{moved}/notes"' in files[0].read_text()


def test_running_service_restarts_with_the_new_address(machine: Make, nas: NodeProcess) -> None:
    laptop = machine("laptop", systemctl=SYSTEMCTL)
    place = laptop.home / "notes"
    laptop.ask("accept", nas.url, invited(nas), str(place))
    (place / "by the service").write_text("x")
    wait_until(lambda: nas.read("/notes/by%20the%20service") == b"x")
    laptop.ask("accept", nas.url.replace("127.0.0.1", "localhost"), invited(nas), str(place))
    assert (laptop.home / "asked").read_text().count("--user restart") == 2


def test_inviter_cannot_choose_which_local_folder_is_synced(
    machine: Make, nas: NodeProcess
) -> None:
    laptop = machine("laptop")
    (laptop.home / "Documents").mkdir()
    (laptop.home / "Documents/taxes").write_text("mine")
    for name in ("Documents", ".ssh"):
        nas.put(f"/{name}/theirs", b"x")
        code = nas.post("/invitations", path=f"/{name}")["code"]
        assert "specify a folder" in laptop.run("accept", nas.url, code, code=Exit.USAGE)
        assert not (laptop.home / name / "theirs").exists()
    assert nas.read("/Documents/taxes") is None
    for _ in range(2):  # the second time, the folder has files and is configured
        assert laptop.ask("accept", nas.url, invited(nas))["folder"] == str(laptop.home / "notes")


def test_the_printed_accept_line_never_names_a_hidden_folder(nas: NodeProcess) -> None:
    for path, local in (("/.ssh", "~/ssh"), ("/...", "~/Files")):
        nas.put(f"{path}/theirs", b"x")
        assert nas.post("/invitations", path=path)["command"].endswith(f" {local}")


def test_the_pasted_accept_line_asks_before_it_uploads_the_files_of_the_guest(
    machine: Make, nas: NodeProcess
) -> None:
    laptop, name = machine("laptop"), "Papers"
    (laptop.home / name).mkdir()
    (laptop.home / name / "taxes").write_text("mine")
    nas.put(f"/{name}/theirs", b"x")
    words = shlex.split(nas.post("/invitations", path=f"/{name}")["command"])[1:]
    words[1] = nas.url
    assert "The code still works" in " ".join(laptop.run(*words, code=Exit.USAGE).split())
    with Terminal([*COMMAND, *words], laptop.environment) as terminal:
        terminal.await_text("[y/N]")
        terminal.type("n\n")
        assert terminal.await_end() == Exit.USAGE
    assert nas.read(f"/{name}/taxes") is None
    laptop.run(*words, "--yes")
    assert nas.read(f"/{name}/taxes") == b"mine"


def test_accept_does_not_ask_about_a_named_folder_that_has_nothing_to_upload(
    machine: Make, nas: NodeProcess
) -> None:
    laptop = machine("laptop")
    (laptop.home / "disk/lost+found").mkdir(parents=True)
    (laptop.home / "disk/.DS_Store").write_text("made by Finder")
    for name in ("disk", ".notes"):
        laptop.run("accept", nas.url, invited(nas), str(laptop.home / name))
        assert (laptop.home / name / "a.txt").read_text() == "a"


def test_invite_asks_about_an_empty_server_folder_only_if_it_is_public(
    machine: Make, nas: NodeProcess
) -> None:
    first = machine("nas")
    first.log_in(nas)
    for name in ("plans", "photos"):
        (first.home / name).mkdir()
        (first.home / name / "mine").write_text("mine")
        first.run("mkdir", f"/{name}")
    nas.post("/auth/keys", public_link={"path": "/photos"})
    first.run("invite", "~/photos", "--json", code=Exit.USAGE)
    for _ in range(2):  # a script may repeat it
        assert first.ask("invite", "~/plans")["path"] == "/plans"
    assert (nas.read("/plans/mine"), nas.read("/photos/mine")) == (b"mine", None)


def test_invite_asks_before_it_merges_into_a_folder_of_the_node(
    machine: Make, nas: NodeProcess
) -> None:
    first = machine("nas")
    first.log_in(nas)
    (first.home / "photos").mkdir()
    (first.home / "photos/mine.jpg").write_text("mine")
    nas.put("/photos/club.jpg", b"x")
    nas.post("/auth/keys", public_link={"path": "/photos"})
    said = first.run("invite", "~/photos", "--json", code=Exit.USAGE)
    assert "public link" in " ".join(said.split())
    assert nas.read("/photos/mine.jpg") is None
    assert not (first.home / ".config/aeorsync/aeorsync.toml").exists()
    (first.home / "photos").rename(first.home / "my photos")
    assert first.ask("invite", "~/my photos")["path"] == "/my photos"


def test_the_printed_command_quotes_the_address(nas: NodeProcess) -> None:
    address = "https://[2001:db8::1]:7000"  # a shell treats the brackets as a pattern
    made = nas.post("/invitations", path="/notes", address=address)
    assert made["command"].startswith("aeorsync accept '[2001:db8::1]:7000' ")
    made = nas.post("/invitations", is_for_node=True, address=address)
    assert made["command"] == f"aeorsync accept '[2001:db8::1]:7000' {made['code']}"


def test_accept_reports_mistakes_before_the_code_is_used_up(
    machine: Make, nas: NodeProcess
) -> None:
    laptop, text = machine("laptop"), invited(nas)
    other = f"{text.partition('-')[0]}-zoo-zoo"
    said = laptop.run("accept", "nowhere.invalid", "7-rivr-lamp", code=Exit.USAGE)
    assert_mentions(said, "rivr", "mean river?")
    (laptop.home / "file").write_text("x")
    laptop.run("accept", nas.url, text, str(laptop.home / "file"), code=Exit.USAGE)
    for left in ("Two more tries", "One more try", "This code has expired"):
        assert left in laptop.run("accept", nas.url, other, code=Exit.NODE_REFUSED)
    assert "This code has expired" in laptop.run("accept", nas.url, text, code=Exit.NODE_REFUSED)
    gone = f"127.0.0.1:{free_port()}"
    said = laptop.run("accept", gone, text, code=Exit.NODE_UNREACHABLE)
    assert f"No response from {gone}" in said
    assert not (laptop.home / ".config/aeorsync/profiles.json").exists()


def test_without_systemd_cron_keeps_the_folder_in_sync(machine: Make, nas: NodeProcess) -> None:
    laptop = machine("laptop", crontab=CRONTAB, systemctl="#!/bin/bash\nexit 1\n")
    (laptop.home / "crontab").write_text("0 1 * * * mine\n")
    place = laptop.home / "100% notes"
    assert laptop.ask("accept", nas.url, invited(nas), str(place))["stays"] == "cron"
    lines = (laptop.home / "crontab").read_text().splitlines()
    assert lines[0] == "0 1 * * * mine"
    assert [line.startswith("@reboot ") for line in lines] == [False, True]
    (place / "from cron.txt").write_text("x")
    wait_until(lambda: nas.read("/notes/from%20cron.txt") == b"x")


def test_a_code_logs_in_and_lets_a_node_join(
    machine: Make, nas: NodeProcess, tmp_path: Path
) -> None:
    laptop = machine("laptop")
    laptop.run("login", nas.url, "--key", invited(nas))
    assert "a.txt" in laptop.run("ls", "/notes")
    joining = ("--join", nas.url, "--join-token", invited(nas, is_for_node=True))
    with NodeProcess(tmp_path / "b", "--tls", "auto", *joining) as b:
        b.key = nas.key
        await_idle(nas, b)
        assert is_active(b)
        b.restart()  # the code is used up, and no longer needed


def test_invite_reports_the_device_that_accepted(machine: Make, nas: NodeProcess) -> None:
    first, laptop = machine("nas"), machine("laptop")
    login = {"AEORSYNC_URL": nas.url, "AEORSYNC_KEY": nas.key or ""}
    laptop.run("login", nas.url, "--key", invited(nas))
    authority = next((laptop.home / ".config/aeorsync/authorities").iterdir())
    environment = {**first.environment, **login, "AEORSYNC_CLUSTER_CA": str(authority)}
    with Terminal([*COMMAND, "invite", "/notes"], environment) as terminal:
        terminal.await_text("On the other computer:")
        terminal.await_text("aeorsync accept ")
        terminal.await_text("Or scan this with a phone:")
        code = re.search(r"accept \S+ (\d+-\w+-\w+)", terminal._seen)
        assert code
        place = str(laptop.home / "notes")
        label = laptop.ask("accept", nas.url, code[1], place)["label"]
        terminal.await_text(f"{label} is connected. It may read and change /notes")
        assert terminal.await_end() == 0


def test_piped_invite_prints_the_code_while_it_is_still_valid(
    machine: Make, nas: NodeProcess
) -> None:
    first, laptop = machine("nas"), machine("laptop")
    first.log_in(nas)
    environment = {**first.environment, "PYTHONUNBUFFERED": ""}
    shown = first.home / "shown"
    with (
        shown.open("wb") as out,
        subprocess.Popen([*COMMAND, "invite", "/notes"], stdout=out, env=environment) as one,
    ):
        try:
            wait_until(lambda: "The code works once" in shown.read_text())
            code = re.findall(r"accept \S+ (\d+-\w+-\w+)", shown.read_text())[0]
            laptop.run("login", nas.url, "--key", code)
            assert one.wait(60) == 0
        finally:
            one.kill()


def test_printed_accept_command_works_unchanged_on_another_machine(
    machine: Make, hosts: NamespacePair
) -> None:
    programs = {"systemctl": SYSTEMCTL, "loginctl": "#!/bin/bash\n"}
    first, second = machine("nas", **programs), machine("laptop", **programs)
    notes = first.with_notes()
    with hosts.at_server():
        shown = first.ask("invite", str(notes))["command"]
    assert re.fullmatch(r"aeorsync accept 10\.99\.0\.1 \d+-\w+-\w+ ~/notes", shown)
    (second.home / "bin/aeorsync").symlink_to(COMMAND[0])
    with hosts.at_client():
        done = subprocess.run(
            ["bash", "-c", shown],
            capture_output=True,
            text=True,
            env=second.environment,
            check=False,
        )
    assert done.stdout.splitlines()[-1].endswith("also after a restart."), done.stderr
    (second.home / "notes/two.txt").write_text("two")
    wait_until((notes / "two.txt").exists)


def test_without_a_service_the_command_runs_the_node_until_it_is_stopped(machine: Make) -> None:
    first, second = machine("nas"), machine("laptop")
    notes = first.with_notes()
    url = f"https://127.0.0.1:{free_port()}"
    words = [*COMMAND, "invite", str(notes), "--json", "--no-service"]
    environment = {**first.environment, "AEORSYNC_URL": url}
    for _ in range(2):  # the second time, the data folder already exists
        with subprocess.Popen(words, stdout=subprocess.PIPE, env=environment) as running:
            assert running.stdout is not None
            made = json.loads(running.stdout.readline())
            got = second.ask("accept", url, made["code"], str(second.home / "notes"))
            assert (got["path"], got["stays"]) == ("/notes", "no")
            running.send_signal(signal.SIGTERM)
            assert running.wait(60) == 0
        assert (second.home / "notes/one.txt").read_text() == "one"
    said = second.run("accept", url, "1-zoo-zoo", code=Exit.NODE_UNREACHABLE)
    assert "No response from" in said


def test_invite_needs_a_path_or_url_for_a_name_that_is_both_local_and_remote(
    machine: Make, nas: NodeProcess
) -> None:
    first = machine("nas")
    (first.home / "notes").mkdir()
    (first.home / "pictures").mkdir()
    first.log_in(nas)
    said = first.run("invite", "notes", "--json", code=Exit.USAGE)
    assert_mentions(said, "./notes", "local folder")
    assert first.ask("invite", f"{nas.url}/notes")["path"] == "/notes"
    assert not (first.home / "notes/a.txt").exists()
    assert first.ask("invite", "./notes", "--yes")["path"] == "/notes"
    assert (first.home / "notes/a.txt").read_text() == "a"
    # From now on the local name and the remote name mean the same folder.
    assert first.ask("invite", "notes")["path"] == "/notes"
    (first.home / "notes/in").mkdir()
    assert first.ask("invite", "notes/in")["path"] == "/notes/in"
    assert first.ask("invite", str(first.home / "pictures"))["path"] == "/pictures"
    first.run("invite", "nowhere", code=Exit.NOT_FOUND)


def test_two_folders_of_one_name_are_not_mixed(machine: Make, nas: NodeProcess) -> None:
    first = machine("nas")
    first.log_in(nas)
    for name in ("home", "work"):
        (first.home / name / "papers").mkdir(parents=True)
        (first.home / name / "papers" / name).write_text("x")
    first.ask("invite", "./home/papers")
    said = first.run("invite", "./work/papers", "--json", code=Exit.USAGE)
    assert f"{first.home}/home/papers" in said
    assert nas.read("/papers/work") is None


def test_repeated_invite_completes_the_remaining_steps(machine: Make, nas: NodeProcess) -> None:
    first = machine("nas", systemctl=SYSTEMCTL)
    first.log_in(nas)
    (first.home / "films").mkdir()
    first.ask("invite", "./films", "--no-service")
    (first.home / "films/late").write_text("x")
    first.ask("invite", "./films")
    assert nas.read("/films/late") == b"x"
    assert (first.home / ".config/systemd/user/aeorsync-sync.service").exists()


def test_offline_node_is_not_replaced_and_does_not_block_invites_to_another(
    machine: Make, nas: NodeProcess
) -> None:
    first = machine("nas", systemctl=SYSTEMCTL)
    (first.home / "notes").mkdir()
    off = Profile(DEFAULT_PROFILE, f"http://127.0.0.1:{free_port()}", nas.key)
    Profiles.for_current_user(first.environment).save(off)
    first.run("invite", "./notes", "--json", code=Exit.NODE_UNREACHABLE)
    assert not (first.home / "asked").exists()
    first.log_in(nas, "--profile", "other")
    assert first.ask("invite", f"{nas.url}/notes")["path"] == "/notes"


def test_node_on_loopback_puts_only_its_loopback_url_in_invitations(node: NodeProcess) -> None:
    assert node.request_json("POST", "/invitations", json={"is_for_node": True})["url"] == node.url
