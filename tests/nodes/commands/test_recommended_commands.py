"""A command that a message recommends does what the message says, when it is run as printed."""

import re
import shlex
from pathlib import Path
from urllib.parse import quote

import pytest

from aeorsync import Client
from aeorsync.config.settings import Exit
from tests.support.commands.processes import Run, absence, put_back_late, told
from tests.support.commands.recommended import advice, diary, make_conflict, there
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.private.fast_kdf import quick_stretch

__all__ = ["diary", "quick_stretch", "there"]


def test_a_deleted_private_folder_is_restored_by_the_recommended_command(
    run: Run, diary: str
) -> None:
    run("rm", "-ry", diary)
    run(*advice(run("put", "-", f"{diary}/new", code=Exit.FOLDER_GONE), "restore"))
    assert run("cat", f"{diary}/monday").stdout == b"rain"


def test_recommended_command_frees_the_name_of_a_deleted_private_folder(
    run: Run, node: NodeProcess, diary: str
) -> None:
    run("rm", "-ry", diary)
    run(*advice(run("put", "-", f"{diary}/new", code=Exit.FOLDER_GONE), "mkdir"))
    run("put", "-", f"{diary}/new", give=b"plain")
    assert node.read(f"{diary}/new") == b"plain"


def test_a_private_folder_gets_a_new_key_by_the_recommended_command(
    run: Run, diary: str, there: tuple[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AEORSYNC_NEW_PASSPHRASE", "sesame")
    before = run("private", "path", f"{diary}/monday", *there).stdout
    run("private", "invite", diary, "--name", "ada", *there)
    removed = run("private", "remove", diary, "ada", "--yes", *there)
    run(*advice(removed, "private renew"), "--yes")
    assert run("private", "path", f"{diary}/monday", *there).stdout != before
    assert run("cat", f"{diary}/monday", *there).stdout == b"rain"


def test_recommended_command_deletes_only_the_private_folder_with_conflicts(
    run: Run, node: NodeProcess, diary: str
) -> None:
    neighbour = diary.removesuffix(" diary") + "/file"
    node.put(neighbour, b"kept")
    with Client(node.url, node.key) as client:
        client.private(diary, passphrase="sesame").put(f"{diary}/monday", b"sun", base="")
    refused = run("rm", "-ry", diary, code=Exit.FAILED)
    assert b"monday" in run(*advice(refused, "conflicts list")).stdout
    run(*advice(refused, "rm"), "--yes")
    assert (node.read(diary), node.read(neighbour)) == (None, b"kept")


def test_recommended_command_restores_a_private_folder_skipped_by_a_snapshot_restore(
    run: Run, diary: str, there: tuple[str, str]
) -> None:
    run("snapshots", "create", "last week", *there)
    run("put", "-", f"{diary}/monday", *there, give=b"hail")
    partial = run("snapshots", "restore", "last week", *there, code=Exit.FAILED)
    run(*advice(partial, "restore", PATH=diary), "--yes")
    assert run("cat", f"{diary}/monday", *there).stdout == b"rain"


def test_recommended_command_creates_a_key_for_the_invitee_of_a_private_folder(
    run: Run, node: NodeProcess, diary: str
) -> None:
    node.put("/not-shared")
    printed = run("private", "invite", diary, "--name", "guest").stdout.decode()
    words = shlex.split(printed.rpartition("aeorsync ")[2].replace("\\\n", " "))
    key = told(run(*words, "--json"))["key"]
    assert run("cat", f"{diary}/monday", "--key", key).stdout == b"rain"
    assert not node.request("GET", "/files/not-shared", key).is_success


def test_recommended_commands_start_and_end_the_share_of_a_private_folder(
    run: Run, node: NodeProcess, diary: str, there: tuple[str, str]
) -> None:
    def roles() -> list[str]:
        return [one["role"] for one in node.get("/auth/shares")["items"] if one["path"] == diary]

    node.post("/invitations", person="Pen pal", sign_in=True)
    run(*advice(run("private", "invite", diary, "--name", "Pen pal", *there), "share"))
    assert roles() == ["edit"]
    run(*advice(run("private", "remove", diary, "Pen pal", "--yes", *there), "share"))
    assert roles() == []


def test_recommended_command_ends_a_sync_whose_private_folder_is_gone(
    run: Run, node: NodeProcess, diary: str
) -> None:
    run("sync", "my diary", node.url + quote(diary), "--private")
    run("rm", "-ry", diary)
    refused = run("put", "-", f"{diary}/new", code=Exit.FOLDER_GONE)
    run(*advice(refused, "sync forget"))
    assert b"my diary" not in run("sync", "status", "--json").stdout
    assert Path("my diary/monday").read_bytes() == b"rain"


def test_an_exposed_key_is_purged_on_the_server_that_reports_it(
    run: Run, node: NodeProcess, there: tuple[str, str]
) -> None:
    node.put("/old backup/signing.key", (node.data / "signing.key").read_bytes())
    wait_until(lambda: node.get("/sync/status")["exposed_keys"])
    run(*advice(run("status", *there), "purge"), "--yes")
    wait_until(lambda: not node.get("/sync/status")["exposed_keys"])


@pytest.mark.usefixtures("diary")
def test_remaining_plaintext_is_purged_on_the_server_that_has_it(
    run: Run, node: NodeProcess, there: tuple[str, str]
) -> None:
    node.put("/tax/return", b"a secret figure")
    node.put("/tax copy", b"a secret figure")
    done = run("private", "convert", "tax", "/tax", "--yes", *there, code=Exit.PROBLEMS)
    run(*advice(done, "purge"), "--yes")
    assert node.read("/tax copy") is None


def test_an_unintended_root_key_is_revoked_by_the_recommended_command(
    run: Run, node: NodeProcess, there: tuple[str, str]
) -> None:
    made = run("keys", "create", "unintended", "--json", *there)
    key = told(made)["key"]
    assert node.request("GET", "/files/", key).status_code == 200
    run(*advice(made, "keys revoke"))
    assert node.request("GET", "/files/", key).status_code == 401


def test_a_new_user_gets_a_key_and_rights_by_the_recommended_commands(
    run: Run, node: NodeProcess, there: tuple[str, str]
) -> None:
    node.put("/granted/file", b"1")
    added = run("users", "add", "bob", *there)
    keys = [told(run(*advice(added, "keys create", LABEL="phone"), "--json"))["key"]]
    assert not node.request("GET", "/files/granted/file", keys[0]).is_success
    added = run("users", "add", "eve", "--with-key", "laptop", *there)
    keys += re.findall(r"aeor_k_\w+", added.stdout.decode())
    run(*advice(added, "users set", PATH="granted"))
    assert node.request("GET", "/files/granted/file", keys[1]).content == b"1"


def test_a_discarded_deletion_is_applied_by_the_recommended_command(
    run: Run, node: NodeProcess, there: tuple[str, str]
) -> None:
    promoted = run("fork", "promote", make_conflict(node, "/discarded", deletes=True), *there)
    assert b"/discarded" in run(*advice(promoted, "conflicts list")).stdout
    run(*advice(run("conflicts", "resolve", "/discarded", "--pick", "winner", *there), "rm"))
    assert node.read("/discarded") is None


def test_a_conflict_is_inspected_resolved_and_reopened_by_the_recommended_commands(
    run: Run, node: NodeProcess
) -> None:
    run("fork", "promote", make_conflict(node, "/edited"))
    listed = run(*advice(run("status"), "conflicts list"))
    shown = run(*advice(listed, "conflicts show", PATH="/edited"))
    assert b"in the fork" in run(*advice(shown, "conflicts diff", PATH="/edited")).stdout
    before = node.read("/edited")
    resolved = run(*advice(shown, "conflicts resolve", PATH="/edited", NUMBER="2"))
    assert {before, node.read("/edited")} == {b"in the fork", b"outside"}
    run(*advice(resolved, "conflicts undo"))
    assert len(told(run("conflicts", "show", "/edited", "--json"))["versions"]) == 2


def test_a_deleted_file_is_restored_by_the_recommended_command(
    run: Run, node: NodeProcess
) -> None:
    node.put("/listed/file", b"first")
    node.put("/listed/file", b"second")
    node.delete("/listed/file")
    run(*advice(run("ls", "/listed", "--deleted"), "restore", PATH="/listed/file"))
    assert node.read("/listed/file") == b"second"


def test_a_second_profile_with_the_key_is_removed_by_the_recommended_command(
    run: Run, node: NodeProcess
) -> None:
    run("login", node.url, "--key", node.key or "")
    run("login", node.url, "--key", node.key or "", "--profile", "spare")
    run(*advice(run("logout"), "logout"))
    assert told(run("login", "--list", "--json"))["items"] == []


def test_removed_peer_is_added_again_on_the_node_that_had_it(
    run: Run, node: NodeProcess, there: tuple[str, str], tmp_path: Path
) -> None:
    with node.start_peer(tmp_path / "peer") as peer:
        await_idle(node, peer)
        run(*advice(run("peers", "remove", str(node.peers()[0]["node_id"]), *there), "peers add"))
        assert [one["node_id"] for one in node.peers()] == [peer.get("/sync/status")["node_id"]]


def test_a_node_that_left_gets_a_new_root_key_by_the_recommended_command(
    run: Run, tmp_path: Path
) -> None:
    with NodeProcess(tmp_path / "my data") as node:
        node.put("/kept", b"1")
        node.stop()
        left = run("leave", "-D", str(node.data), "--yes")
        reset = run(*advice(left, "emergency-reset"), "--yes", "--json")
        old, node.key = node.key, told(reset)["root_key"]
        node.start()
        assert node.read("/kept") == b"1"
        assert node.request("GET", "/files/kept", old).status_code == 401


@pytest.mark.parametrize("choice", ["keep", "delete"])
def test_recommended_command_keeps_or_deletes_files_deleted_during_an_absence(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, choice: str
) -> None:
    kept = {"/gone", "/docs/gone"} if choice == "keep" else set()
    with put_back_late(tmp_path) as (a, b):
        monkeypatch.setenv("AEORSYNC_URL", a.url)
        monkeypatch.setenv("AEORSYNC_KEY", a.key or "")
        wait_until(lambda: absence(b).get("files") == 2)
        run(*advice(run("status", "--url", b.url), f"peers decide {choice}"))
        await_idle(a, b)
        assert a.paths() == b.paths() == {"/kept", "/since", *kept}
