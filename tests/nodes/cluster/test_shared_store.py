"""Processes that share PostgreSQL and a bucket lose no file when either one fails."""

import json
import shutil
import ssl
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.processes import aeorsync, refused_start
from tests.support.commands.shared_sites import KEYS, Site, database, site
from tests.support.loopback.certificates import CertificateAuthority
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import NodeFailedError, NodeProcess, have_same_tree, wait_until
from tests.support.seeded import seeded_bytes
from tests.support.storage.buckets import S3Server
from tests.support.storage.postgres import PostgresServer, running_postgres

__all__ = ["database", "site"]

FILM = seeded_bytes(5 << 20)


def test_restore_drill_on_the_real_bucket_deletes_nothing_from_the_real_node(site: Site) -> None:
    real = site.node("real")
    real.put("/film", FILM)
    real.stop()
    site.create("drill", "TEMPLATE own")
    real.start()
    copy = site.node("copy", "drill")
    said = copy.get("/sync/status")["held_back"]
    assert "another copy" in said
    assert copy.read("/film") == FILM
    copy.delete("/film")
    for age in ("made = now() - interval '2 hours'", "dead = now() - interval '8 days'"):
        said = copy.collect_garbage(deleted=True)
        assert "another copy" in said["held_back"]
        with psycopg.connect(site.conninfo("drill")) as db:
            db.execute(f"UPDATE packs SET {age}")  # noqa: S608
    assert real.read("/film") == FILM


def test_database_without_a_locale_works_for_all_processes(site: Site) -> None:
    site.create("plain", "TEMPLATE template0 ENCODING 'SQL_ASCII' LOCALE 'C'")
    first = site.node("first", "plain")
    other = site.node("other", "plain")
    for node in (first, other):
        for path in ("/sync/status", "/system/tasks", "/sync/peers"):
            assert node.request("GET", path).status_code == 200, path


def test_hanging_bucket_blocks_only_the_requests_that_need_it(site: Site) -> None:
    first = site.node("first")
    first.put("/film", FILM)
    first.put("/small", b"x")
    first.collect_garbage()  # which moves it into the bucket
    node = site.node("second")
    site.bucket.fault = "hangs"
    with ThreadPoolExecutor(40) as pool, node.client() as client:
        readers = [pool.submit(node.request, "GET", "/files/film") for _ in range(40)]
        time.sleep(2)
        for number in range(4):
            client.get("/system/health").raise_for_status()
            client.get("/files/").raise_for_status()
            client.put(f"/files/fresh/{number}", content=b"%d" % number).raise_for_status()
        # This content is already in the bucket, so the node briefly tries to confirm that.
        client.put("/files/same", content=b"x").raise_for_status()
        assert not any(reader.done() for reader in readers)
        site.bucket.fault = "none"
        assert {reader.result().status_code for reader in readers} <= {200, 503}
        assert client.get("/files/film").content == FILM


def test_objects_hidden_by_a_proxy_are_not_lost_and_lost_ones_can_be_uploaded_again(
    site: Site,
) -> None:
    first = site.node("first")
    first.put("/film", FILM)
    node = site.node("second")  # which has none of the file cached
    site.bucket.fault = "hides"
    assert node.request("GET", "/files/film").status_code == 503
    site.bucket.fault = "none"
    assert node.read("/film") == FILM
    for key in site.bucket.keys("packs"):
        site.bucket.file_of(key).unlink()
    node = site.node("third")
    with node.client() as client:
        assert client.get("/files/film").status_code == 500
        for _ in range(2):
            assert client.post("/system/repair").json()["unreadable_files"] == ["/film"]
        client.put("/files/film", content=FILM).raise_for_status()
        assert client.post("/system/repair").json()["unreadable_files"] == []
        assert client.get("/files/film").content == FILM


def test_second_machine_needs_the_identity_file_and_key_import_needs_a_stopped_node(
    site: Site, tmp_path: Path
) -> None:
    def refused() -> str:
        return refused_start(
            Exit.DATA_UNUSABLE, tmp_path / "b", *site.flags(identity="two"), **KEYS
        )

    first = site.node("a")
    assert "another machine" in refused()
    assert not (tmp_path / "two").exists()
    shutil.copy(tmp_path / "identity", tmp_path / "two")
    second = site.node("b", identity="two")
    token = first.post("/auth/token", api_key=first.key)["token"]
    assert second.request("GET", "/files/", token).status_code == 200
    second.stop()

    (tmp_path / "new.key").write_text("A" * 42 + "8=\n")
    words = ("key", "import", tmp_path / "new.key", "-D", first.data, "--yes", *site.flags())
    assert "the node is still running" in aeorsync(*words, code=Exit.DATA_LOCKED, **KEYS).stderr
    first.stop()
    aeorsync(*words, **KEYS)
    assert "invalidates the logins and peers" in refused()
    first.start()
    assert first.paths() == set()


def test_an_import_with_revoke_ends_the_root_keys_of_a_shared_store(
    site: Site, tmp_path: Path
) -> None:
    node = site.node("a")
    spare = aeorsync("keys", "create", "spare", "--root", "--json", *node.client_flags)
    old_keys = [node.key, json.loads(spare.stdout)["key"]]
    refused = aeorsync("key", "rotate", "-D", node.data, "--yes", code=Exit.DATA_UNUSABLE)
    assert "key import --revoke" in refused.stderr
    node.stop()
    (tmp_path / "new.key").write_text("A" * 42 + "8=\n")
    words = ("key", "import", tmp_path / "new.key", "-D", node.data, "--yes", *site.flags())
    new_key = json.loads(aeorsync(*words, "--revoke", "--json", **KEYS).stdout)["root_key"]
    node.start()
    statuses = [node.request("GET", "/files/", key).status_code for key in (*old_keys, new_key)]
    assert statuses == [401, 401, 200]


def test_database_and_bucket_use_tls_with_certificate_verification(
    tmp_path: Path,
) -> None:
    authority = CertificateAuthority(tmp_path, "ca")
    ca, stranger = authority.file, CertificateAuthority(tmp_path, "stranger").file
    _, cert, _, key = authority.issue("localhost")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert, key)
    with running_postgres() as database, S3Server(tmp_path / "bucket", context) as bucket:
        database.stop()
        owner = database.folder.stat()
        for name, file in (("server.crt", cert), ("server.key", key)):
            target = shutil.copyfile(file, database.folder / "data" / name)
            shutil.chown(target, owner.st_uid, owner.st_gid)
            target.chmod(0o600)
        port = free_port()
        database.start(listen_addresses="127.0.0.1", port=port, ssl="on")

        def start(for_database: Path, for_bucket: Path) -> NodeProcess:
            postgres = f"host=localhost port={port} user=aeorsync dbname=postgres"
            postgres += f" sslmode=verify-full sslrootcert={for_database}"
            flags = ("--store", "shared", "--postgres", postgres, "--s3", bucket.url)
            flags += ("--auth", f"file://{tmp_path}/identity")
            return NodeProcess(tmp_path / "node", *flags, **KEYS, SSL_CERT_FILE=str(for_bucket))

        for trusted in ((stranger, ca), (ca, stranger)):
            with pytest.raises(NodeFailedError, match="certificate"):
                start(*trusted)
            (tmp_path / "node.log").unlink()
            assert not bucket.keys()

        with start(ca, ca) as node:
            node.put("/film", FILM)
            assert node.read("/film") == FILM
        assert bucket.keys()


# Ceph's S3 gateway, as used in real deployments


GATEWAY = Path(__file__).parents[3] / "tests/support/programs/s3-gateway"
HOME = Path(__file__).parents[3] / ".venv/s3-gateway"
GATEWAY_KEYS = {"AWS_ACCESS_KEY_ID": "testkey", "AWS_SECRET_ACCESS_KEY": "testsecret12345"}


@pytest.fixture
def gateway(tmp_path: Path) -> Iterator[str]:
    if not HOME.exists():
        pytest.skip("needs Ceph's S3 gateway")
    folder = tmp_path / "gateway"
    folder.mkdir()
    (folder / "programs").symlink_to(HOME / "programs")
    words = [GATEWAY, "start", folder, str(free_port()), str(free_port())]
    try:
        started = subprocess.run(words, capture_output=True, text=True, timeout=180, check=True)
        yield started.stdout.split()[-1]
    finally:
        subprocess.run([GATEWAY, "stop", folder], capture_output=True, timeout=60, check=True)


def test_two_processes_keep_their_files_in_a_real_bucket(
    gateway: str, database: PostgresServer, tmp_path: Path
) -> None:
    flags = ["--store", "shared", "--postgres", database.conninfo]
    flags += ["--auth", f"file://{tmp_path / 'identity'}", "--s3"]
    # The second process requests bucket.localhost, using the gateway as its proxy to resolve it.
    in_host = {
        "AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "true",
        "http_proxy": gateway[: -len("/bucket")],
    }
    bodies = {f"/files/some/{number}": seeded_bytes(40_000) for number in range(20)}
    bodies["/files/large"] = seeded_bytes(24_000_000)
    with NodeProcess(tmp_path / "a", *flags, gateway, **GATEWAY_KEYS) as one:
        named = gateway.replace("127.0.0.1", "localhost")
        with NodeProcess(tmp_path / "b", *flags, named, **GATEWAY_KEYS, **in_host) as other:
            other.key = one.key
            with one.client() as writer, other.client() as reader:
                for path, body in bodies.items():
                    writer.put(path, content=body, timeout=120).raise_for_status()
                for path, body in bodies.items():
                    assert reader.get(path).content == body
                part = reader.get("/files/large", headers={"Range": "bytes=20000000-20000999"})
                assert part.content == bodies["/files/large"][20_000_000:20_001_000]
                for path in list(bodies)[:10]:
                    reader.delete(path).raise_for_status()
                    del bodies[path]
                wait_until(lambda: have_same_tree(one, other))
                one.collect_garbage(deleted=True)
        one.restart()
        for path, body in bodies.items():
            assert one.request("GET", path).content == body


def test_two_processes_merge_a_conflict_once_by_policy(site: Site) -> None:
    first, second = site.node("first"), site.node("second")
    first.request_json("PUT", "/sync/policies", json={"path": "/", "conflicts": "merge"})
    base = first.request_json("PUT", "/files/note", content=b"a\nb\nc\n")["etag"]
    for node, text in ((first, b"A\nb\nc\n"), (second, b"a\nb\nC\n")):
        node.request_json("PUT", "/files/note", content=text, headers={"X-AeorSync-Base": base})
    wait_until(lambda: first.read("/note") == second.read("/note") == b"A\nb\nC\n")
    wait_until(lambda: "conflict was merged" in first.log + second.log)
    assert first.get("/sync/conflicts")["items"] == []
    assert (first.log + second.log).count("conflict was merged") == 1
