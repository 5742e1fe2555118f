"""A computer has one key and one login for all its folders, and one command revokes them."""

import json
import subprocess
from pathlib import Path

import pytest

from aeorsync import Client
from aeorsync.config.settings import Exit
from tests.support.api.apps import DESKTOP, FILES
from tests.support.commands import machines
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.commands.device_keys import accept, add_folders, admin, nas, profile_names
from tests.support.commands.machines import Machine, Make, machine
from tests.support.commands.processes import COMMAND
from tests.support.commands.terminal import Terminal
from tests.support.nodes.processes import NodeProcess

__all__ = ["admin", "commands_in_one_process", "machine", "nas", "runner"]


def all_output(computer: Machine, *words: str) -> str:
    """Run a command that succeeds, and return its output together with its warnings."""
    return subprocess.check_output(
        [*COMMAND, *words], env=computer.environment, stderr=subprocess.STDOUT, text=True
    )


@pytest.mark.real_processes
def test_accepted_folders_share_one_key_and_one_profile(
    machine: Make, nas: NodeProcess, admin: Machine
) -> None:
    laptop, twin = machine("laptop"), machine("twin")
    first, second = accept(laptop, nas, "notes"), accept(laptop, nas, "photos", may_write=False)
    other = accept(twin, nas, "notes")  # the same host name
    assert first["key_id"] == second["key_id"] != other["key_id"]
    assert profile_names(laptop) == ["default"]
    laptop.run("history", "/photos/a.txt")
    listed = {
        one["id"]: [(folder["path"], folder["may_write"]) for folder in one["folders"]]
        for one in admin.ask("devices", "list")["items"]
    }
    assert listed == {
        first["key_id"]: [("/notes", True), ("/photos", False)],
        other["key_id"]: [("/notes", True)],
    }
    shown = laptop.run("devices", "list", COLUMNS="80")
    assert "(this one)" in shown
    assert "/photos (read-only)" in shown
    assert other["key_id"] not in shown
    assert admin.run("keys", "list").count("everything") == 1


def test_invitations_for_another_user_make_one_more_device(
    machine: Make, nas: NodeProcess, admin: Machine
) -> None:
    laptop = machine("laptop")
    nas.put("/music/a.txt", b"a")
    bo = admin.ask("users", "add", "bo", "--write", "photos", "--write", "music")["user_id"]
    own = accept(laptop, nas, "notes")["key_id"]
    [guest] = {accept(laptop, nas, name, user_id=bo)["key_id"] for name in ("photos", "music")}
    assert own != guest
    assert len(profile_names(laptop)) == 2


def test_login_works_at_another_address_of_its_cluster(machine: Make, nas: NodeProcess) -> None:
    laptop, alias = machine("laptop"), nas.url.replace("127.0.0.1", "localhost")
    first = accept(laptop, nas, "notes")
    config = laptop.home / ".config/aeorsync/aeorsync.toml"
    config.write_text(config.read_text().replace(nas.url, alias))
    nas.put("/notes/b.txt", b"b")
    laptop.run("sync", "--all")
    assert (laptop.home / "notes/b.txt").exists()
    assert accept(laptop, nas, "photos", alias)["key_id"] == first["key_id"]
    assert profile_names(laptop) == ["default"]
    assert laptop.run("cat", f"{alias}/photos/a.txt") == "a"


def test_folder_accepted_at_a_new_address_brings_the_other_folders_and_commands_along(
    machine: Make, nas: NodeProcess
) -> None:
    laptop = machine("laptop")
    first = accept(laptop, nas, "notes")
    nas.stop()
    with NodeProcess(nas.data, "--tls", "auto") as moved:
        moved.key, moved.fingerprint = nas.key, nas.fingerprint
        assert moved.port != nas.port
        moved.put("/notes/b.txt", b"b")
        assert accept(laptop, moved, "photos")["key_id"] == first["key_id"]
        laptop.run("sync", "--all")
        assert (laptop.home / "notes/b.txt").exists()
        for words in (("history", "/photos/a.txt"), ("devices", "list")):
            laptop.ask(*words)
    assert profile_names(laptop) == ["default"]


@pytest.mark.real_processes
def test_revoking_a_device_lists_and_ends_what_it_made_and_keeps_its_files(
    machine: Make, nas: NodeProcess, admin: Machine
) -> None:
    laptop = machine("laptop")
    name = accept(laptop, nas, "notes")["label"]
    accept(laptop, nas, "photos")
    laptop.ask("share", "/notes/a.txt")
    spare = laptop.ask("keys", "create", "spare", "--read", "notes")["key"]
    listed = admin.run("devices", "revoke", name, code=Exit.USAGE)
    for line in ("its key", "/notes (read-write)", "/photos", "link a.txt", "key spare"):
        assert line in listed
    with Terminal([*COMMAND, "keys", "revoke", name], admin.environment) as terminal:
        terminal.await_text("key spare")
        terminal.await_text("[y/N]")
        terminal.type("n\n")
        assert terminal.await_end() == Exit.FAILED
    laptop.run("ls", "/notes")
    result = admin.ask("keys", "revoke", name, "--yes")
    assert (result["revoked"], result["key_id"], result["others"]) == (True, result["id"], 2)
    laptop.run("ls", "/notes", "--key", spare, code=Exit.NODE_REFUSED)
    assert "access was revoked" in laptop.run("sync", "--all", code=Exit.NODE_REFUSED)
    assert sorted(path.parent.name for path in laptop.home.glob("*/a.txt")) == ["notes", "photos"]
    assert "there is no device" in admin.run("devices", "revoke", name, code=Exit.NOT_FOUND)
    # The new key replaces the revoked one, and does not see the second folder yet.
    accept(laptop, nas, "notes")
    assert profile_names(laptop) == ["default"]
    subprocess.run([*COMMAND, "sync", "--all"], env=laptop.environment, check=False)
    assert (laptop.home / "photos/a.txt").exists()
    accept(laptop, nas, "photos")
    laptop.run("sync", "--all")


@pytest.mark.parametrize("may_write", [True, False])
def test_revoking_one_folder_keeps_its_local_files_and_the_other_folders(
    machine: Make, nas: NodeProcess, admin: Machine, *, may_write: bool
) -> None:
    laptop = machine("laptop")
    name = accept(laptop, nas, "notes")["label"]
    accept(laptop, nas, "photos", may_write=may_write)
    spare = laptop.ask("keys", "create", "spare", "--read", "photos")["key"]
    admin.run("devices", "revoke", name, "--folder", "", "--yes", code=Exit.USAGE)
    admin.run("devices", "revoke", name, "--folder", "/other", "--yes", code=Exit.NOT_FOUND)
    said = admin.run("devices", "revoke", name, "--folder", "photos", "--keep-made", "--yes")
    assert "What it made stays valid" in said
    for folder in ("notes", "photos"):
        nas.put(f"/{folder}/b.txt", b"b")
    assert "you no longer have access" in laptop.run("sync", "--all", code=Exit.PROBLEMS)
    assert [path.parent.name for path in laptop.home.glob("*/b.txt")] == ["notes"]
    assert (laptop.home / "photos/a.txt").exists()
    assert laptop.run("cat", "/photos/b.txt", "--key", spare) == "b"
    accept(laptop, nas, "photos", may_write=may_write)
    laptop.run("sync", "--all")
    assert (laptop.home / "photos/b.txt").exists()


def test_without_tls_each_folder_has_a_key_and_commands_name_the_other_one(
    machine: Make, tmp_path: Path
) -> None:
    laptop, admin = machine("laptop"), machine("admin")
    with NodeProcess(tmp_path / "plain") as node:
        admin.run("login", add_folders(node).url, "--key", node.key or "")
        first, second = accept(laptop, node, "notes"), accept(laptop, node, "photos")
        assert first["key_id"] != second["key_id"]
        said = laptop.run("history", "/photos/a.txt", code=Exit.NOT_FOUND)
        laptop.run("history", "/photos/a.txt", *said.split()[-2:])
        said = all_output(admin, "keys", "revoke", first["label"])
        assert f'"{second["label"]}" still works' in said
        admin.run(*find_recommended_command(said, "keys revoke"))
        assert admin.ask("devices", "list")["items"] == []


@pytest.mark.real_processes
def test_devices_revoke_refuses_an_ambiguous_name_and_recommends_keys_revoke_for_a_key(
    machine: Make, nas: NodeProcess, admin: Machine
) -> None:
    for name in ("one", "two"):
        admin.run("keys", "rename", accept(machine(name), nas, "notes")["key_id"], "laptop")
    said = admin.run("devices", "revoke", "laptop", "--yes", code=Exit.FAILED)
    assert "matches 2 devices" in said
    key = admin.ask("keys", "create", "phone", "--read", "notes")["key"]
    said = admin.run("devices", "revoke", "phone", "--yes", code=Exit.NOT_FOUND)
    admin.run(*find_recommended_command(said, "keys revoke"))
    admin.run("ls", "/notes", "--key", key, code=Exit.NODE_REFUSED)
    assert len(admin.ask("devices", "list")["items"]) == 2


def test_invite_recommends_revoking_only_the_added_folder(
    machine: Make, nas: NodeProcess, admin: Machine
) -> None:
    laptop = machine("laptop")
    accept(laptop, nas, "notes")
    words = [*COMMAND, "invite", "/photos"]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True, env=admin.environment) as one:
        try:
            assert one.stdout is not None
            laptop.run(*find_recommended_command(one.stdout.readline(), "accept"))
            printed = one.stdout.read()
        finally:
            one.kill()
    admin.run(*find_recommended_command(printed, "devices revoke"), "--yes")
    [device] = admin.ask("devices", "list")["items"]
    assert [folder["path"] for folder in device["folders"]] == ["/notes"]


def test_invite_prints_a_second_command_with_the_outside_address(
    nas: NodeProcess, admin: Machine
) -> None:
    outside = nas.url.replace("127.0.0.1", "outside.invalid")
    nas.request_json("POST", "/addresses", json={"url": outside})
    words = [*COMMAND, "invite", "/notes"]
    with Terminal(words, admin.environment) as terminal:
        terminal.await_text("aeorsync accept 127.0.0.1:")
        terminal.await_text("aeorsync accept outside.invalid:")


def test_invited_computer_invites_only_to_its_own_folders_and_lists_no_other(
    machine: Make, nas: NodeProcess
) -> None:
    laptop = machine("laptop")
    accept(laptop, nas, "notes")
    config = laptop.home / ".config/aeorsync/aeorsync.toml"
    before = config.read_text()
    for name in ("plans", "photos"):
        (laptop.home / name).mkdir()
        said = laptop.run("invite", f"~/{name}", "--json", code=Exit.NODE_REFUSED)
        assert f"may not create /{name}" in said
    assert config.read_text() == before
    assert laptop.ask("invite", "~/notes")["path"] == "/notes"


def test_accept_into_an_impossible_folder_does_not_use_up_the_code(
    machine: Make, nas: NodeProcess
) -> None:
    laptop, code = machine("laptop"), nas.post("/invitations", path="/notes")["code"]
    (laptop.home / "file").write_text("x")
    (laptop.home / "link").symlink_to("nowhere")
    before = sorted(laptop.home.iterdir())
    for folder in ("~/file/notes", "~/link", f"~/new/{'x' * 300}"):
        assert "The code still works" in laptop.run(
            "accept", nas.url, code, folder, code=Exit.USAGE
        )
    unusable = str(laptop.home / "file")
    laptop.run("accept", nas.url, code, "~/notes", code=Exit.USAGE, XDG_STATE_HOME=unusable)
    assert sorted(laptop.home.iterdir()) == before
    laptop.run("accept", nas.url, code, "~/notes")


def test_library_lists_and_revokes_devices(machine: Make, nas: NodeProcess) -> None:
    laptop = machine("laptop")
    accept(laptop, nas, "notes")
    accept(laptop, nas, "photos")
    stored = json.loads((laptop.home / ".config/aeorsync/profiles.json").read_text())
    authorities = Path(stored["profiles"]["default"]["cluster_ca"])
    with Client(nas.url, nas.key, authorities=authorities) as client:
        [device] = client.devices().items
        assert [one.key_id for one in client.keys() if one.is_device] == [str(device.id)]  # noqa: SIM118
        assert not client.revoke_device(device.id, dry_run=True).revoked
        [kept] = client.revoke_device(device.id, folder="/photos").remaining
        assert kept.path == "/notes"
        assert client.revoke_device(str(device.id)).ends_key
        assert client.devices().items == []


def test_a_revocation_never_advises_revoking_the_login_of_another_person(tmp_path, machine):
    with NodeProcess(tmp_path / "data") as node:
        machines.accept(node, None, person="Flo", sign_in=True)
        machines.accept(node, None, person="Gil", sign_in=True, name="laptop 2")
        admin = machine("admin")
        admin.run("login", node.url, "--key", node.key)
        assert "laptop 2" not in all_output(admin, "devices", "revoke", "laptop", "--yes")


def test_the_files_that_are_held_for_a_desktop_app_are_listed_and_released(
    nas: NodeProcess, admin: Machine
) -> None:
    admin.run("devices", "release", code=Exit.NOT_FOUND)
    key = admin.ask("keys", "create", "office")["key"]
    headers = {"user-agent": DESKTOP, "x-oc-mtime": "1700000000"}

    def upload(path: str) -> int:
        return nas.request("PUT", FILES + path, key, content=b"a", headers=headers).status_code

    for path in ("/notes/old.txt", "/photos/old.jpg"):
        nas.put(path, b"a")
        nas.delete(path)
    nas.request("PROPFIND", FILES, key, headers=headers)
    assert [upload("/notes/old.txt"), upload("/photos/old.jpg")] == [412, 412]
    assert "/photos/old.jpg" in admin.run("devices", "release", code=Exit.USAGE)
    admin.run("devices", "release", "office", "--folder", "/notes", "--yes")
    admin.run("devices", "release", "--delete", "--yes")
    assert [upload("/notes/old.txt"), upload("/photos/old.jpg")] == [201, 412]
