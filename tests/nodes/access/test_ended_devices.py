"""What the commands say and do when a device has lost access, or is invited again."""

import subprocess

from aeorsync.config.settings import Exit
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.commands.device_keys import accept, admin, nas, profile_names
from tests.support.commands.machines import Machine, Make, machine
from tests.support.commands.processes import COMMAND
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess

__all__ = ["admin", "commands_in_one_process", "machine", "nas", "runner"]


def test_revoking_a_retired_device_again_lists_and_ends_what_was_spared(
    machine: Make, nas: NodeProcess, admin: Machine
) -> None:
    laptop = machine("laptop")
    name = accept(laptop, nas, "notes")["label"]
    for command in ("devices", "keys"):
        spare = laptop.ask("keys", "create", "spare", "--read", "notes")["key"]
        admin.run("devices", "revoke", name, "--keep-made", "--yes")
        assert nas.request("GET", "/files/notes/a.txt", spare).status_code == 200
        [*_, retired] = (one for one in nas.get("/auth/keys") if one.get("is_device"))
        said = admin.run(
            command, "revoke", retired["key_id"] if command == "keys" else name, "--yes"
        )
        assert "key spare" in said
        assert "its key" not in said
        assert nas.request("GET", "/files/notes/a.txt", spare).status_code == 401
        accept(laptop, nas, "notes")


def test_revoking_a_folder_twice_says_that_it_was_revoked_already(
    machine: Make, nas: NodeProcess, admin: Machine
) -> None:
    device = accept(machine("laptop"), nas, "notes")
    nas.request_json("DELETE", f"/devices/{device['key_id']}?folder=/notes")
    said = admin.run("devices", "revoke", device["label"], "--folder", "/notes", "--yes")
    assert "has already lost" in said
    assert f"/notes is revoked for {device['label']}" in said


def test_a_revoked_computer_that_accepts_another_folder_uses_the_new_key_for_commands(
    machine: Make, nas: NodeProcess
) -> None:
    laptop = machine("laptop")
    nas.request_json("DELETE", f"/devices/{accept(laptop, nas, 'notes')['key_id']}")
    accept(laptop, nas, "photos")
    assert profile_names(laptop) == ["default", "previous"]
    assert laptop.run("cat", "/photos/a.txt") == "a"
    assert "access was revoked" in laptop.run("sync", "--all", code=Exit.NODE_REFUSED)
    assert (laptop.home / "notes/a.txt").exists()
    accept(laptop, nas, "notes")
    laptop.run("sync", "--all")


def test_a_revoked_computer_that_is_invited_at_a_new_address_uses_the_new_key_for_the_old_url(
    machine: Make, nas: NodeProcess
) -> None:
    laptop = machine("laptop")
    nas.request_json("DELETE", f"/devices/{accept(laptop, nas, 'notes')['key_id']}")
    nas.stop()
    with NodeProcess(nas.data, "--tls", "auto") as moved:
        moved.key, moved.fingerprint = nas.key, nas.fingerprint
        for name in ("photos", "notes"):
            accept(laptop, moved, name)
        laptop.run("sync", "--all")
        laptop.run("sync", str(laptop.home / "copy"), f"{nas.url}/photos")
    assert (laptop.home / "copy/a.txt").exists()


def test_a_read_only_invitation_says_so_if_the_device_can_still_write(
    machine: Make, nas: NodeProcess, admin: Machine
) -> None:
    laptop = machine("laptop")
    accept(laptop, nas, "notes")
    words = [*COMMAND, "invite", "/notes", "--read"]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True, env=admin.environment) as one:
        try:
            assert one.stdout is not None
            laptop.run(*find_recommended_command(one.stdout.readline(), "accept"))
            printed = one.stdout.read()
        finally:
            one.kill()
    assert_mentions(printed, "read and change /notes", "earlier invitation")
