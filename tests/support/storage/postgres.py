"""A temporary PostgreSQL server without a TCP port, with one schema for each test."""

import os
import pwd
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import count
from pathlib import Path

import psycopg
import pytest

_numbers = count()


def find_bin_directory() -> Path | None:
    """Return the folder with ``initdb`` and ``pg_ctl``, or None if PostgreSQL is not installed."""
    found = shutil.which("initdb")
    folders = sorted(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: path.parts[-2])
    return Path(found).parent if found else next(reversed(folders), None)


class PostgresServer:
    """A PostgreSQL server. If the tests run as root, the server runs as ``postgres``.

    Attributes:
        conninfo: The connection string.
    """

    def __init__(self, folder: Path, *, is_durable: bool = False) -> None:
        """Initialize the server in an empty folder, without starting it."""
        self.folder = folder
        self.conninfo = f"host={folder} user=aeorsync dbname=postgres"
        self._user = "postgres" if os.getuid() == 0 else None
        self._data = folder / "data"
        self._is_durable = is_durable
        if self._user:
            owner = pwd.getpwnam(self._user)
            os.chown(folder, owner.pw_uid, owner.pw_gid)
        folder.chmod(0o755)
        self._run(
            "initdb", "-U", "aeorsync", "-A", "trust", "-E", "UTF8", "--locale=C", "-N", "-k"
        )

    def start(self, **more: object) -> None:
        """Start the server with additional settings, and wait until it is ready."""
        settings = {
            "listen_addresses": "",
            "unix_socket_directories": self.folder,
            "unix_socket_permissions": "0777",
            "fsync": "on" if self._is_durable else "off",
            "shared_buffers": "32MB",
            **more,
        }
        options = " ".join(f"-c {name}='{value}'" for name, value in settings.items())
        self._run(
            "pg_ctl", "-l", str(self.folder / "log"), "-w", "-t", "60", "-o", options, "start"
        )

    def stop(self, how: str = "fast") -> None:
        """Stop the server in mode ``fast``, or in mode ``immediate`` to simulate a crash."""
        self._run("pg_ctl", "-m", how, "-w", "stop")

    def processes(self) -> list[int]:
        """Return the IDs of the server's processes."""
        with psycopg.connect(self.conninfo) as db:
            rows = db.execute("SELECT pid FROM pg_stat_activity").fetchall()
            return [pid for (pid,) in rows if pid != db.info.backend_pid]

    @contextmanager
    def schema(self) -> Iterator[str]:
        """Yield the connection string of an empty schema, which is dropped afterward."""
        name = f"test_{next(_numbers)}"
        with psycopg.connect(self.conninfo, autocommit=True) as db:
            db.execute(f"CREATE SCHEMA {name}")
            yield f"{self.conninfo} options='-c search_path={name}'"
            db.execute(f"DROP SCHEMA {name} CASCADE")

    @contextmanager
    def copy_schema(self, conninfo: str) -> Iterator[str]:
        """Yield the connection string of a copy of a schema, as if restored from a dump."""
        source = conninfo.rpartition("search_path=")[2].strip("'")
        with self.schema() as copy, psycopg.connect(copy, autocommit=True) as db:
            query = "SELECT tablename FROM pg_tables WHERE schemaname = %s"
            for (table,) in db.execute(query, (source,)).fetchall():
                db.execute(f"CREATE TABLE {table} (LIKE {source}.{table} INCLUDING ALL)")
                db.execute(f"INSERT INTO {table} SELECT * FROM {source}.{table}")  # noqa: S608
            yield copy

    def _run(self, program: str, *words: str) -> None:
        folder = find_bin_directory()
        assert folder is not None
        command: Sequence[str] = (str(folder / program), "-D", str(self._data), *words)
        subprocess.run(
            command, check=True, capture_output=True, user=self._user, cwd=self.folder, timeout=120
        )


@contextmanager
def running_postgres(*, is_durable: bool = False) -> Iterator[PostgresServer]:
    """Run a server during the block. Skip the test if PostgreSQL is not installed."""
    if find_bin_directory() is None:
        pytest.skip("needs PostgreSQL")
    # Socket paths have a length limit, which pytest's temporary folders can exceed.
    with tempfile.TemporaryDirectory(prefix="aeorsync-pg-") as folder:
        server = PostgresServer(Path(folder), is_durable=is_durable)
        server.start()
        try:
            yield server
        finally:
            server.stop("immediate")
