"""The command that an error recommends removes the cause of that error."""

import shutil
from pathlib import Path
from urllib.parse import quote

import pytest

from aeorsync import Client, NotFoundError
from aeorsync.client.private.conversion import STAGING_SUFFIX
from aeorsync.client.private.renewal import _OLD_STORE_SUFFIX
from aeorsync.config.settings import Exit
from aeorsync.device.folder.ledger import private_key
from aeorsync.node.storage.data_folder import DataFolder
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.processes import Run, told
from tests.support.commands.recommended import advice, diary, plain, refusal, there
from tests.support.disks.mounts import mounted
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess
from tests.support.private.fast_kdf import quick_stretch

__all__ = ["diary", "plain", "quick_stretch", "there"]


@pytest.fixture
def synced(run: Run, node: NodeProcess, diary: str) -> tuple[str, ...]:
    """The command that has synced the private folder with ``my diary``."""
    words = "sync", "my diary", node.url + quote(diary), "--private"
    run(*words)
    return words


def test_the_copy_of_a_conversion_with_a_forgotten_passphrase_is_discarded(
    run: Run, node: NodeProcess, plain: str
) -> None:
    with Client(node.url, node.key) as client:
        client.make_private(plain + STAGING_SUFFIX, passphrase="forgotten")
    convert = "private", "convert", "my taxes", plain, "--yes"
    run(*advice(run(*convert, code=Exit.LOCKED), "rm"), "--yes")
    run(*convert)
    assert run("cat", f"{plain}/return").stdout == plain.encode()


def test_a_plain_folder_that_cannot_be_synced_as_private_is_converted_and_synced(
    run: Run, node: NodeProcess, plain: str
) -> None:
    refused = run("sync", "my taxes", node.url + quote(plain), "--private", code=Exit.USAGE)
    converted = run(*advice(refused, "private convert", FOLDER="my taxes"), "--yes")
    Path("my taxes/new").write_text("secret")
    run(*advice(converted, "sync"))
    assert run("cat", f"{plain}/new").stdout == b"secret"
    assert node.read(f"{plain}/new") is None


def test_leftovers_of_an_interrupted_key_renewal_are_moved_aside(
    run: Run, diary: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AEORSYNC_NEW_PASSPHRASE", "sesame")
    run("cp", diary, diary + _OLD_STORE_SUFFIX)
    run(*advice(run("private", "renew", diary, "--yes", code=Exit.FAILED), "mv"))
    run("private", "renew", diary, "--yes")
    for root in (diary, f"{diary}.before"):
        assert run("cat", f"{root}/monday").stdout == b"rain"


def test_a_plain_folder_in_the_place_of_a_private_one_is_moved_away(
    run: Run, node: NodeProcess, diary: str, synced: tuple[str, ...]
) -> None:
    node.delete(diary)
    node.put(f"{diary}/stray", b"plain")
    run(*advice(run(*synced, code=Exit.FOLDER_GONE), "mv"))
    run(*synced)
    assert node.read(f"{diary}.plain/stray") == b"plain"
    assert run("cat", f"{diary}/monday").stdout == b"rain"


def test_a_plain_file_that_replaced_the_marker_of_a_private_folder_is_purged(
    run: Run, node: NodeProcess, diary: str, synced: tuple[str, ...]
) -> None:
    node.put(diary, b"a plain secret")
    run(*advice(run(*synced), "purge"), "--yes")
    with Client(node.url, node.key) as client:
        assert len(client.history(diary).versions) == 1
    assert run("cat", f"{diary}/monday").stdout == b"rain"


def test_the_encrypted_files_of_a_deleted_private_folder_are_purged(
    run: Run, node: NodeProcess, diary: str
) -> None:
    run("rm", "-ry", diary)
    run(*advice(run("purge", diary, "--yes"), r"purge '[^']*\.private"), "--yes")
    with Client(node.url, node.key) as client, pytest.raises(NotFoundError):
        client.purge(f"{diary}.private", dry_run=True)


@pytest.mark.parametrize("cause", ["damaged key", "renewed key", "replaced folder"])
def test_a_sync_that_cannot_continue_starts_afresh_without_a_loss(
    run: Run, diary: str, synced: tuple[str, ...], tmp_path: Path, cause: str
) -> None:
    Path("my diary/tuesday").write_text("sun")
    if cause == "damaged key":
        next((tmp_path / "state").rglob(private_key.FILE)).write_text("{")
    elif cause == "renewed key":
        elsewhere = {"XDG_STATE_HOME": str(tmp_path / "another laptop")}
        run("private", "renew", diary, "--yes", AEORSYNC_NEW_PASSPHRASE="sesame", **elsewhere)
    else:
        shutil.copytree(Path("my diary").rename("old"), "my diary")
    code = Exit.DAMAGED if cause == "damaged key" else Exit.FOLDER_GONE
    run(*advice(run(*synced, code=code), "sync forget"))
    run(*synced)
    assert run("cat", f"{diary}/tuesday").stdout == b"sun"
    assert Path("my diary/monday").read_text() == "rain"


@pytest.mark.parametrize("adviser", ["forget", "put", "sync", "sync of the parent"])
def test_a_formerly_private_folder_is_uploaded_once_it_is_unmarked(
    run: Run, node: NodeProcess, plain: str, synced: tuple[str, ...], adviser: str
) -> None:
    done = run("sync", "forget", synced[1])
    upload = "sync", "my diary", node.url + quote(f"{plain}/my diary")
    if adviser == "put":
        done = run("put", "my diary", f"{plain}/my diary", code=Exit.USAGE)
    elif adviser == "sync":
        done = run(*upload, code=Exit.FOLDER_GONE)
    elif adviser == "sync of the parent":
        upload = "sync", ".", node.url + quote(plain)
        done = run(*upload)
    run(*advice(done, "private unmark"), "--yes")
    run(*upload)
    assert node.read(f"{plain}/my diary/monday") == b"rain"


def test_encrypted_files_that_the_server_dropped_are_put_back(
    run: Run, node: NodeProcess, diary: str, synced: tuple[str, ...]
) -> None:
    node.delete(run("private", "path", f"{diary}/monday").stdout.decode().strip())
    run(*advice(run(*synced, code=Exit.PROBLEMS), "sync release", FOLDER="my diary"))
    run(*synced)
    assert run("cat", f"{diary}/monday").stdout == b"rain"


def test_a_node_with_a_lost_or_replaced_signing_key_or_identity_file_starts_again(
    run: Run, tmp_path: Path
) -> None:
    with NodeProcess(tmp_path / "my data") as node:
        node.put("/kept", b"1")
        node.stop()
        saved = tmp_path / "saved.key"
        run("key", "export", "-D", str(node.data), "-o", str(saved))
        (node.data / "signing.key").unlink()
        assert "aeorsync key export there, aeorsync key import here" in refusal(node)
        run("key", "import", str(saved), "-D", str(node.data), "--yes")
        assert DataFolder(node.data).read_signing_key().to_text() == saved.read_text().strip()
        (node.data / "signing.key").write_text(DataFolder.generate_signing_key().to_file())
        run(*find_recommended_command(refusal(node), "key import"), "-D", str(node.data), "--yes")
        node.start()
        assert node.read("/kept") == b"1"
        node.stop()
        (node.data / "signing.key").replace(saved)
        node.flags = "--auth", f"file://{tmp_path}/identity"
        run(
            *find_recommended_command(refusal(node), "key import", FILE=saved, DATA=node.data),
            "--yes",
        )
        node.start()
        assert node.read("/kept") == b"1"


def test_a_folder_is_synced_again_with_a_node_that_left_its_cluster(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    with NodeProcess(tmp_path / "my data") as node:
        node.put("/docs/plan", b"1")
        syncs = [("sync", name, f"{node.url}/docs", "--key", node.key or "") for name in "ab"]
        for words in syncs:
            run(*words)
        node.stop()
        (node.data / "signing.key").unlink()
        left = run(*find_recommended_command(refusal(node), "leave", DATA=node.data), "--yes")
        node.start()
        run(*advice(left, "sync forget", FOLDER="a"))
        run(*advice(run(*syncs[1], code=Exit.FOLDER_GONE), "sync forget"))
        for words in syncs:
            Path(words[1], words[1]).touch()
            run(*words)
        assert node.paths() == {"/docs/plan", "/docs/a", "/docs/b"}


def test_recommended_leave_commands_target_the_named_node_not_the_default_server(
    run: Run, node: NodeProcess, tmp_path: Path
) -> None:
    with NodeProcess(tmp_path / "peer") as peer:
        run("cluster", "join", node.url, *peer.client_flags, AEORSYNC_JOIN_TOKEN=node.key or "")
        peer.key = node.key
        await_idle(node, peer)
        asked = run("cluster", "remove", str(peer.node_id), code=Exit.USAGE)
        assert "run this on it instead: aeorsync cluster leave --remove" in asked.stderr.decode()
        leave = "cluster", "leave", "--url", peer.url
        run(*leave)
        refused = peer.request("PUT", "/files/refused", content=b"1").json()["error"]
        run(*find_recommended_command(refused, "cluster leave"), "--url", peer.url)
        peer.put("/accepted")
        run(*advice(run(*leave), "cluster leave --remove"), "--yes")
        await_idle(node)
        assert node.members()[peer.node_id]["removed_at"]
        node.put("/still a member")


def test_a_withheld_file_is_uploaded_once_it_is_released(
    run: Run, node: NodeProcess, plain: str
) -> None:
    words = "sync", "my taxes", node.url + quote(plain)
    run(*words)
    Path("my taxes/.aeorsyncignore").write_text("my notes\n")
    Path("my taxes/my notes").write_text("1")
    run(*words)
    node.delete(f"{plain}/.aeorsyncignore")
    withheld = run(*words, code=Exit.PROBLEMS)
    assert node.read(f"{plain}/my notes") is None
    run(*advice(withheld, "sync release"))
    run(*words)
    assert node.read(f"{plain}/my notes") == b"1"


@pytest.mark.parametrize("cause", ["no key", "revoked key"])
def test_a_refused_command_works_after_the_recommended_login(
    run: Run, node: NodeProcess, monkeypatch: pytest.MonkeyPatch, cause: str
) -> None:
    listing = "ls", "/", "--url", node.url
    if cause == "revoked key":
        key = told(run("keys", "create", "old", "--root", "--json"))["key"]
        run("login", node.url, "--key", key, "--profile", "work")
        run("keys", "revoke", "old")
        monkeypatch.setenv("AEORSYNC_PROFILE", "work")
    monkeypatch.delenv("AEORSYNC_KEY")
    refused = run(*listing, code=Exit.NODE_REFUSED)
    run(*advice(refused, "login"), give=f"{node.key}\n".encode())
    run(*listing)


def test_directory_whose_disk_is_permanently_gone_is_synced_again(
    run: Run, node: NodeProcess, plain: str
) -> None:
    words = "sync", "my taxes", node.url + quote(plain)
    node.put(f"{plain}/scans/one", b"1")
    run(*words)
    with mounted(Path("my taxes/scans").absolute()):
        run(*words, code=Exit.PROBLEMS)
    Path("my taxes/scans/one").unlink()
    run(*advice(run(*words, code=Exit.PROBLEMS), "sync forget", FOLDER="my taxes"))
    run(*words)
    assert node.read(f"{plain}/scans/one") == b"1"
