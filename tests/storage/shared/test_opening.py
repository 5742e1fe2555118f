"""Tests for connecting to the database and the bucket of a shared store."""

import threading
from pathlib import Path
from unittest.mock import patch

import psycopg
import pytest
from obstore.store import MemoryStore as Bucket

from aeorsync.config.settings import with_s3_environment
from aeorsync.errors import UnavailableError
from aeorsync.node.storage.shared import database, opening
from aeorsync.node.storage.shared.bucket import Bucket as Calls
from aeorsync.node.storage.shared.database import translate_database_error
from aeorsync.node.storage.shared.opening import _with_tls_verification, open_store
from aeorsync.runtime.shared_location import SharedStoreLocation
from tests.support.loopback.ports import REFUSING_URL
from tests.support.storage.buckets import S3Server
from tests.support.storage.postgres import PostgresServer

PROVEN = "sslmode=verify-full"


@pytest.fixture(autouse=True)
def _no_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("PGHOST", "PGSERVICE", "PGSSLMODE"):
        monkeypatch.delenv(name, raising=False)


def test_virtual_hosted_style_bucket_is_supported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    keys = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
    place = SharedStoreLocation("", "http://store.test", "pictures", "folder")
    with S3Server(tmp_path / "s3") as server:
        # The server acts as its own proxy, so the made-up host name needs no DNS lookup.
        monkeypatch.setenv("http_proxy", server.url.removesuffix("/bucket"))
        for style, names in (("true", ["folder/a"]), ("", ["folder/a", "pictures/folder/a"])):
            chosen = with_s3_environment(place, keys | {"AWS_VIRTUAL_HOSTED_STYLE_REQUEST": style})
            bucket = Calls(opening.create_bucket_client(chosen))
            bucket.put("a", b"12")
            assert bucket.read("a", 0, 2) == b"12"
            assert server.keys() == names


def test_tls_verification_is_required_only_for_remote_databases(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for conninfo in ("host=db.example", "postgresql://db.example/aeorsync", "service=files"):
        assert PROVEN in _with_tls_verification(conninfo)
    for conninfo in ("dbname=aeorsync", "host=localhost", "host=/run/postgresql"):
        assert _with_tls_verification(conninfo) == conninfo
    monkeypatch.setenv("PGHOST", "db.example")
    assert PROVEN in _with_tls_verification("dbname=aeorsync")


@pytest.mark.parametrize(
    "conninfo",
    [
        "host=127.0.0.1,db.example",
        "host=/run/postgresql,db.example",
        "host=localhost hostaddr=192.0.2.1",
        "hostaddr=192.0.2.1",
    ],
)
def test_tls_verification_applies_to_a_remote_standby_or_hostaddr(
    conninfo: str,
) -> None:
    assert PROVEN in _with_tls_verification(conninfo)


def test_system_cas_are_used_unless_configured_otherwise(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(opening, "_ROOTS", roots := tmp_path / "root.crt")
    assert "sslrootcert=system" in _with_tls_verification("host=db.example")
    assert "sslrootcert=/ca" in _with_tls_verification("host=db.example sslrootcert=/ca")
    assert "sslmode=require" in _with_tls_verification("host=db.example sslmode=require")
    assert "sslrootcert" not in _with_tls_verification("host=db.example sslmode=require")
    with patch.object(opening, "version", return_value=15_00_04):
        assert "sslrootcert" not in _with_tls_verification("host=db.example")
    roots.touch()
    assert "sslrootcert" not in _with_tls_verification("host=db.example")


def test_database_error_includes_the_libpq_hint_line() -> None:
    told = "root certificate file does not exist\nEither provide the file, or do that"
    assert (
        "; Either provide the file"
        in translate_database_error(psycopg.OperationalError(told)).message
    )


def test_a_process_waits_for_a_database_that_is_still_starting(postgres: PostgresServer) -> None:
    with (
        postgres.schema() as conninfo,
        patch.object(opening, "create_bucket_client", return_value=Bucket()),
    ):
        late = postgres.folder / "late"  # the folder of its socket appears a moment later
        starting = threading.Timer(0.5, late.symlink_to, [postgres.folder])
        starting.start()
        open_store(SharedStoreLocation(f"{conninfo} host={late}", "", "bucket"), None).close()
        starting.join()


def test_missing_database_raises_a_retryable_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(database, "RETRY_TIMEOUT_S", 0)
    place = SharedStoreLocation(f"host={tmp_path}", REFUSING_URL, "bucket", keys=("a", "b"))
    with pytest.raises(UnavailableError, match="the database does not respond") as failed:
        open_store(place, None)
    assert "\\n" not in failed.value.message
