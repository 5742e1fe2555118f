"""The commands that messages recommend for keys, logins and private folders work as printed."""

import os
import re
import shutil
import subprocess
from pathlib import Path
from urllib.parse import quote

import httpx
import pytest

from aeorsync.client.private.conversion import Conversion
from aeorsync.config.settings import Exit
from aeorsync.errors import UnavailableError
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.processes import COMMAND, Run, aeorsync, told
from tests.support.commands.recommended import advice, diary, plain, there
from tests.support.nodes.processes import NodeProcess
from tests.support.private.fast_kdf import quick_stretch

__all__ = ["diary", "plain", "quick_stretch", "there"]


def test_recommended_revoke_affects_only_the_invited_computer_despite_equal_names(
    run: Run, node: NodeProcess, there: tuple[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    node.put("/shared/plan")
    invite = "invite", f"{node.url}/shared"
    run("login", node.url, "--key", told(run(*invite, "--json"))["code"], "--profile", "first")
    with subprocess.Popen([*COMMAND, *invite], stdout=subprocess.PIPE, text=True) as inviting:
        try:
            assert inviting.stdout is not None
            code = find_recommended_command(inviting.stdout.readline(), "accept")[2]
            run("login", node.url, "--key", code, "--profile", "second")
            printed = inviting.stdout.read()
        finally:
            inviting.kill()
    run(*find_recommended_command(printed, "keys revoke"))
    monkeypatch.delenv("AEORSYNC_KEY")
    run("cat", "/shared/plan", *there, "--profile", "first")
    run("cat", "/shared/plan", *there, "--profile", "second", code=Exit.NODE_REFUSED)


def test_recommended_login_trusts_an_unknown_or_replaced_certificate_authority(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("AEORSYNC_KEY")
    monkeypatch.delenv("AEORSYNC_URL")
    with NodeProcess(tmp_path / "data", "--tls", "auto") as node:
        listing = "ls", "/", "--url", node.url
        login = *advice(run(*listing, code=Exit.NODE_UNREACHABLE), "login"), "--key", node.key
        assert str(node.fingerprint) in aeorsync(*login, typed=b"y\n").stderr
        run(*listing)

        run("login", node.url, "--key", node.key or "", "--profile", "work")
        run("logout")
        node.stop()
        shutil.rmtree(node.data)
        node.start()
        listing = "ls", "/", "--profile", "work"
        again = advice(run(*listing, code=Exit.NODE_UNREACHABLE), "login")
        key = f"{node.key}\n".encode()
        unasked = run(*again, give=key, code=Exit.NODE_UNREACHABLE).stderr.decode()
        [option] = re.findall(r"pass it: (--fingerprint) (\S+)", unasked)
        run(*again, *option, give=key)
        run(*listing)


def test_an_interrupted_conversion_is_finished_by_the_recommended_command(
    run: Run, node: NodeProcess, plain: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def interrupt(*_: object) -> None:
        raise UnavailableError("the connection was lost")

    with monkeypatch.context() as patch:
        patch.setattr(Conversion, "verify_and_purge", interrupt)
        run("private", "convert", "my taxes", plain, "--yes", code=Exit.NODE_UNREACHABLE)
    sync = "sync", "my taxes", node.url + quote(plain), "--private"
    run(*advice(run(*sync, code=Exit.FOLDER_GONE), "private convert", FOLDER="my taxes"), "--yes")
    run(*sync)
    assert Path("my taxes/return").read_text() == plain
    assert node.read(f"{plain}/return") is None


def test_a_fork_that_blocks_a_conversion_is_promoted_by_the_recommended_command(
    run: Run, node: NodeProcess, plain: str
) -> None:
    run("fork", "create", "my draft")
    run("put", "-", f"{plain}/draft", "--fork", "my draft", give=b"draft")
    convert = "private", "convert", "my taxes", plain, "--yes"
    run(*advice(run(*convert, code=Exit.FAILED), "fork promote"))
    run(*convert)
    assert run("cat", f"{plain}/draft").stdout == b"draft"
    assert node.read(f"{plain}/draft") is None


def test_recommended_command_renews_the_key_after_a_passphrase_change(
    run: Run, diary: str, there: tuple[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    before = run("private", "path", f"{diary}/monday", *there).stdout
    monkeypatch.setenv("AEORSYNC_NEW_PASSPHRASE", "barley")
    changed = run("private", "passphrase", diary, *there)
    monkeypatch.setenv("AEORSYNC_PASSPHRASE", "barley")
    run(*advice(changed, "private renew"), "--yes")
    assert run("private", "path", f"{diary}/monday", *there).stdout != before
    assert run("cat", f"{diary}/monday", *there).stdout == b"rain"


def test_a_missing_private_folder_is_created_by_the_recommended_command(
    run: Run, node: NodeProcess, diary: str
) -> None:
    path = diary.replace("diary", "letters")
    Path("letters").mkdir()
    Path("letters/one").write_text("secret")
    missing = run("private", "list", path, code=Exit.NOT_FOUND)
    run(*advice(missing, "sync", FOLDER="letters", URL=node.url + quote(path)))
    assert run("cat", f"{path}/one").stdout == b"secret"
    assert node.read(f"{path}/one") is None


def test_the_first_user_and_a_limited_key_are_created_by_the_recommended_commands(
    run: Run, node: NodeProcess
) -> None:
    user = advice(run("users", "list"), "users add", NAME="ada", PATH="that/folder")
    for words in (user, advice(run("keys", "create"), "keys create NAME")):
        [key] = re.findall(r"aeor_k_\w+", run(*words).stdout.decode())
        assert node.request("PUT", "/files/that/folder/file", key, content=b"1").is_success
        assert not node.request("PUT", "/files/elsewhere", key, content=b"1").is_success


def test_the_first_folder_is_synced_by_the_command_in_the_empty_status(
    run: Run, node: NodeProcess
) -> None:
    Path("receipts").mkdir()
    Path("receipts/may").write_text("paid")
    run(*advice(run("sync", "status"), "add", FOLDER="receipts"), "--no-service")
    assert node.read("/receipts/may") == b"paid"


def test_a_restore_reaches_an_upload_only_folder_by_the_recommended_command(
    run: Run, node: NodeProcess, plain: str
) -> None:
    file = Path("my backup/letter")
    file.parent.mkdir()
    sync = "sync", "my backup", node.url + quote(plain), "--direction", "push"
    file.write_text("good")
    run(*sync)
    run("snapshots", "create", "good")
    file.write_text("encrypted by malware")
    run(*sync)
    restored = run("restore", "./my backup", "--snapshot", "good", "--yes", code=Exit.FAILED)
    run(*advice(restored, "get"))
    assert file.read_text() == "good"


def test_a_used_console_link_is_replaced_by_the_recommended_command(
    run: Run, node: NodeProcess
) -> None:
    def sign_in(*words: str) -> httpx.Response:
        code = told(run(*words, "--json"))["url"].partition("#sign-in=")[2]
        with httpx.Client(base_url=node.url, trust_env=False, verify=node.trust) as browser:
            first, second = (
                browser.post("/console/session", json={"link": code}, headers={"Origin": node.url})
                for _ in range(2)
            )
        assert (first.is_success, second.status_code) == (True, 401), first.text
        return second

    sign_in(*find_recommended_command(sign_in("console").json()["error"], "console"))


def test_an_unsent_edit_among_leftovers_is_deleted_only_by_its_own_name(
    run: Run, node: NodeProcess, plain: str
) -> None:
    sync = "sync", "my taxes", node.url + quote(plain)
    for name in ("copy", "edited", "renamed"):
        node.put(f"{plain}/d/{name}")
    run(*sync)
    run("sync", "forget", "my taxes")
    edited = Path("my taxes/d/edited")
    edited.write_text("only here")
    os.utime(edited, (0, 0))
    for name in ("copy", "edited", "renamed"):
        node.delete(f"{plain}/d/{name}")
    withheld = run(*sync, code=Exit.PROBLEMS)
    assert b"cannot restore" in b" ".join(withheld.stdout.split() + withheld.stderr.split())
    Path("my taxes/d/renamed").rename("renamed")
    delete = "sync", "release", "--delete-withheld"
    done = run(*delete, "my taxes", code=Exit.PROBLEMS)
    assert done.stdout.decode().splitlines() == [f"deleted {Path('my taxes/d/copy').absolute()}"]
    assert (b"d/edited" in done.stderr, edited.read_text()) == (True, "only here")
    run(*delete, str(edited))
    assert not edited.exists()


def test_leftovers_are_deleted_by_the_recommended_command(
    run: Run, node: NodeProcess, plain: str
) -> None:
    sync = "sync", "my taxes", node.url + quote(plain), "--max-delete", "1"
    for name in "abc":
        node.put(f"{plain}/{name}")
    run(*sync)
    run("sync", "forget", "my taxes")
    for name in "abc":
        node.delete(f"{plain}/{name}")
    run(*advice(run(*sync, code=Exit.PROBLEMS), "sync release --delete-withheld"))
    assert not Path("my taxes/a").exists()
    Path("my taxes/b").write_text("edited since")
    kept = run("sync", "release", "--delete-withheld", "my taxes", code=Exit.PROBLEMS)
    assert b"stays withheld" in b" ".join(kept.stderr.split())
    run("sync", "release", "--withheld", "my taxes")
    run(*sync)
    assert sorted(file.name for file in Path("my taxes").glob("[!.]*")) == ["b", "return"]
    assert node.read(f"{plain}/b") == b"edited since"
    run("sync", "release", "--delete-withheld", "my taxes", code=Exit.USAGE)


@pytest.mark.parametrize("answer", ["restore", "sync release"])
def test_a_deletion_from_before_forget_is_decided_by_the_recommended_commands(
    run: Run, node: NodeProcess, plain: str, answer: str
) -> None:
    sync = "sync", "my taxes", node.url + quote(plain)
    node.put(f"{plain}/old/a")
    run(*sync)
    shutil.rmtree("my taxes/old")
    run("sync", "forget", "my taxes")
    confirmation = ["--yes"] if answer == "restore" else []
    run(*advice(run(*sync, code=Exit.MASS_DELETION), answer), *confirmation)
    run(*sync)
    is_restored = answer == "restore"
    assert Path("my taxes/old/a").exists() == is_restored
    assert (node.read(f"{plain}/old/a") is not None) == is_restored


def test_a_file_is_copied_out_of_a_private_folder_by_the_recommended_commands(
    run: Run, node: NodeProcess, diary: str, plain: str
) -> None:
    refused = run("cp", f"{diary}/monday", f"{plain}/monday", code=Exit.USAGE)
    run(*advice(refused, "get"), f"{diary}/monday")
    run(*advice(refused, "put"), "monday", f"{plain}/monday")
    assert node.read(f"{plain}/monday") == b"rain"
