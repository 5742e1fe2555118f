"""Node keys that are missing, changed, lost, or exposed among the stored files."""

import json
import subprocess
from pathlib import Path

import httpx
import pytest

from aeorsync.config.settings import Exit
from aeorsync.device.folder.ledger.registry import FolderRegistry, StatusRecord
from tests.support.commands.processes import Run, aeorsync, refused_start, told
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import (
    NO_TLS,
    NodeProcess,
    is_active,
    pair,
    service,
    wait_until,
)


def refused(data: Path, *flags: str) -> str:
    return refused_start(Exit.DATA_UNUSABLE, data, *flags).splitlines()[-1]


def import_key(file: Path, data: Path, *flags: str) -> None:
    aeorsync("key", "import", file, "-D", data, "--yes", *flags)


def new_key(folder: Path) -> Path:
    (folder / "new.key").write_text("A" * 42 + "8=\n")
    return folder / "new.key"


def test_unmounted_identity_volume_does_not_create_a_new_cluster(tmp_path: Path) -> None:
    data, volume = tmp_path / "data", tmp_path / "volume"
    volume.mkdir()
    auth = ("--auth", f"file://{volume / 'identity'}")
    with NodeProcess(data, *auth) as node:
        key = node.key
        node.put("/a", b"1")
    volume.rename(tmp_path / "elsewhere")
    volume.mkdir()
    assert "volume is mounted" in refused(data, *auth)
    assert "--auth file://PATH" in refused(data)  # the --auth setting was omitted
    assert list(volume.iterdir()) == []
    assert not (data / "signing.key").exists()
    volume.rmdir()
    (tmp_path / "elsewhere").rename(volume)
    with NodeProcess(data, *auth) as node, node.client(key) as client:
        assert client.get("/files/a").text == "1"


@pytest.mark.parametrize("late", ["keys", "data"])
def test_service_starts_once_its_volumes_are_mounted(tmp_path: Path, late: str) -> None:
    for name in ("keys", "data"):
        (tmp_path / name).mkdir()
    data, auth = tmp_path / "data" / "node", ("--auth", f"file://{tmp_path}/keys/identity")
    with NodeProcess(data, *auth) as node:
        node.stop()
    (tmp_path / late).rename(tmp_path / "elsewhere")
    log = tmp_path / "log"
    with service(data, *auth, log=log) as url:
        wait_until(lambda: "retrying" in log.read_text())
        (tmp_path / "elsewhere").rename(tmp_path / late)
        wait_until(lambda: _is_ready(url))


def _is_ready(url: str) -> bool:
    try:
        return httpx.get(f"{url}/system/ready", trust_env=False, verify=NO_TLS).is_success
    except httpx.TransportError:
        return False


def test_existing_signing_key_can_be_imported_into_an_identity_file(tmp_path: Path) -> None:
    data, auth = tmp_path / "data", ("--auth", f"file://{tmp_path / 'identity'}")
    with NodeProcess(data) as node:
        key = node.key
    with NodeProcess(tmp_path / "other", *auth) as other:
        pass
    assert "invalidates the logins and peers" in refused(data, *auth)
    import_key(data / "signing.key", data, *auth)
    with NodeProcess(data, *auth) as node, node.client(key) as client:
        assert client.get("/files/").status_code == 200
    assert "invalidates the logins and peers" in refused(other.data, *auth)


def test_node_with_an_imported_key_does_not_fetch_the_old_key_by_joining(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):  # the second node permanently has --join in its settings
        a.stop()
        b.stop()
        import_key(new_key(tmp_path), b.data)
        b.start()
        b.stop()
        import_key(new_key(tmp_path), a.data)
        a.start()
        b.start()
        await_idle(a, b)
        assert is_active(b)


# A lost root key


def reset(folder: Path, *flags: str, code: int = 0) -> subprocess.CompletedProcess[str]:
    return aeorsync("emergency-reset", "-D", folder, *flags, code=code)


def works(node: NodeProcess, key: str) -> bool:
    return node.request("GET", "/files/", key).status_code == 200


def test_the_old_keys_are_refused_and_the_new_one_works_on_every_node(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):
        old = a.key or ""
        await_idle(a, b)
        token = a.request("POST", "/auth/token", json={"api_key": old}).json()["token"]
        reset(a.data, "--yes", code=Exit.DATA_LOCKED)
        a.stop()
        done = reset(a.data, "--yes", "--json")
        new = json.loads(done.stdout)
        assert new["revoked"] == 1
        a.start()
        a.key = b.key = new["root_key"]
        await_idle(a, b)
        for node in (a, b):
            assert works(node, new["root_key"])
            assert not works(node, old)
            assert not works(node, token)
        await_idle(a, b)
        assert new["root_key"] not in a.log + b.log + done.stderr


def test_reset_updates_the_root_key_file_only_if_it_exists(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as node:
        node.stop()
        file = node.data / "root.key"
        reset(node.data, "--yes")
        assert not file.exists()
        file.write_text(node.key or "")
        new = json.loads(reset(node.data, "--yes", "--json").stdout)
        assert file.read_text() == new["root_key"] + "\n"
        assert file.stat().st_mode & 0o777 == 0o600


def test_reset_needs_confirmation_and_never_creates_a_data_folder(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as node:
        node.stop()
        for flags in ((), ("--json",)):
            assert "pass --yes" in reset(node.data, *flags, code=Exit.USAGE).stderr
        node.start()
        assert works(node, node.key or "")

    reset(tmp_path / "none", "--yes", code=Exit.DATA_UNUSABLE)
    assert not (tmp_path / "none").exists()


# Keys exposed among the stored files


@pytest.fixture
def node(tmp_path: Path):
    """A node whose data folder was uploaded into itself, as older clients did."""
    with NodeProcess(tmp_path / "data") as process:
        for name in ("signing.key", "lock", "meta.sqlite3"):
            content = (process.data / name).read_bytes()
            process.put(f"/notes/data/{name}", content)
        process.put("/work/signing.key", b"somebody else's")
        yield process


def exposed(node: NodeProcess) -> list[dict[str, object]]:
    return node.get("/sync/status")["exposed_keys"]


def health(node: NodeProcess) -> str:
    return node.get("/system/health")["status"]


def test_exposed_signing_key_is_reported_until_it_is_purged(node: NodeProcess, run: Run) -> None:
    key = {
        "path": "/notes/data/signing.key",
        "folder": "/notes/data",
        "is_valid": True,
        "is_deleted": False,
    }
    wait_until(lambda: exposed(node) == [key])
    node.restart()
    wait_until(lambda: exposed(node) == [key])
    assert health(node) == "degraded"
    assert "is exposed" in node.log
    status = run("status").stdout.decode()
    assert " ".join(status.split()).count("change everything") == 1
    assert "aeorsync purge /notes/data" in status

    # A deleted key can still be restored, so it is still reported.
    run("rm", "-ry", "/notes/data")
    wait_until(lambda: exposed(node) == [{**key, "folder": None, "is_deleted": True}])
    run("purge", "--yes", "/notes/data")
    wait_until(lambda: exposed(node) == [])
    assert health(node) == "healthy"
    run("restore", "/notes/data", code=Exit.NOT_FOUND)
    run("cat", "/notes/data/signing.key", code=Exit.NOT_FOUND)
    assert run("cat", "/work/signing.key").stdout == b"somebody else's"


def test_exposed_key_is_harmless_after_the_signing_key_is_replaced(
    node: NodeProcess, run: Run, tmp_path: Path
) -> None:
    wait_until(lambda: any(key["is_valid"] for key in exposed(node)))
    node.stop()
    run("key", "import", str(new_key(tmp_path)), "-D", str(node.data), "--yes")
    node.start()
    wait_until(lambda: exposed(node))
    [key] = exposed(node)
    assert not key["is_valid"]
    assert health(node) == "healthy"
    assert "not valid for" in run("status").stdout.decode()
    assert json.loads(run("status", "--json").stdout)["exposed_keys"] == [key]


def test_exposed_root_key_is_reported_as_valid_until_it_is_reset(
    node: NodeProcess, run: Run
) -> None:
    run("put", "-", "/elsewhere/root.key", give=f"{node.key}\n".encode())

    def is_told() -> list[bool]:
        return [key["is_valid"] for key in exposed(node) if key["path"] == "/elsewhere/root.key"]

    wait_until(lambda: is_told() == [True])
    node.stop()
    node.key = told(run("emergency-reset", "-D", str(node.data), "--yes", "--json"))["root_key"]
    node.start()
    wait_until(lambda: is_told() == [False])


def test_data_folder_inside_a_synced_folder_causes_a_warning(tmp_path: Path) -> None:
    notes = tmp_path / "notes"
    notes.mkdir()
    state = {"XDG_STATE_HOME": str(tmp_path / "state")}
    record = FolderRegistry(tmp_path / "state/aeorsync").new_record(notes, "cluster", "/notes")
    record.create_directory()
    record.write(StatusRecord(local=str(notes), url="http://a", path="/notes"))
    with NodeProcess(notes / "data.aeorsync", **state) as node:
        assert f"is inside the synced folder {notes}." in node.log
    with NodeProcess(tmp_path / "data.aeorsync", **state) as node:
        assert "is inside the synced folder" not in node.log
