"""Runs a three-process node with its database, its bucket and an nginx load balancer."""

import os
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

import psycopg

from tests.support.loopback import proxies
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import NodeProcess
from tests.support.storage.buckets import S3Server
from tests.support.storage.postgres import running_postgres

SIZE: Final = 3
_DOCS: Final = Path(__file__).parents[2] / "docs/reference/shared-store.md"
KEYS: Final = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "secret"}


class Site:
    """A multi-process node and the services that it depends on.

    Attributes:
        nodes: The processes.
        doors: The addresses for clients: each process, then nginx if it is installed.
        database: PostgreSQL.
        bucket: S3.
    """

    def __init__(
        self,
        folder: Path,
        stack: ExitStack,
        fill: Callable[[Sequence[str]], str | None] = lambda _: None,
    ) -> None:
        """Start everything.

        Args:
            folder: Has room for all.
            stack: Ends it.
            fill: Called with the flags of the store, before any process uses it; may return the
                root key.
        """
        self.database = stack.enter_context(running_postgres(is_durable=True))
        self.bucket = stack.enter_context(S3Server(folder / "bucket"))
        flags = ["--postgres", self.database.conninfo, "--s3", self.bucket.url]
        flags += ["--auth", f"file://{folder / 'identity'}"]
        key = fill(flags)
        self.nodes: list[NodeProcess] = []
        for number in range(SIZE):
            node = NodeProcess(folder / f"process-{number}", "--store", "shared", *flags, **KEYS)
            self.nodes.append(stack.enter_context(node))
            node.key = key = node.key or key
        self.doors = [node.url for node in self.nodes]
        if (proxies._INSTALL_DIR / "usr/sbin/nginx").exists():
            self.doors.append(stack.enter_context(_nginx(folder / "nginx", self.nodes)))
        self._copy = self.database.folder / "copy"

    @property
    def key(self) -> str:
        """The root key."""
        return self.nodes[0].key or ""

    def caretaker(self) -> int:
        """Which process looks after the node."""
        query = "SELECT url FROM leases JOIN processes ON id = holder"
        with psycopg.connect(self.database.conninfo) as db:
            row = db.execute(query).fetchone()
        ports = [f":{node.port}" for node in self.nodes]
        return next((at for at, port in enumerate(ports) if row and row[0].endswith(port)), -1)

    def feed(self) -> tuple[int, int, int]:
        """How many changes the feed has, the first and the last number."""
        with psycopg.connect(self.database.conninfo) as db:
            row = db.execute("SELECT count(*), min(seq), max(seq) FROM feed").fetchone()
        assert row is not None
        return row

    def copy_database(self) -> None:
        """Keep its state, as a standby does that hears nothing from now on. It is stopped."""
        subprocess.run(["rm", "-rf", self._copy], check=True)
        subprocess.run(["cp", "-a", self.database.folder / "data", self._copy], check=True)

    def put_copy_back(self) -> None:
        """Have it go on from there. It is stopped."""
        data = self.database.folder / "data"
        subprocess.run(["rm", "-rf", data], check=True)
        self._copy.rename(data)


@contextmanager
def _nginx(folder: Path, nodes: list[NodeProcess]) -> Iterator[str]:
    """Run nginx as the docs say; gives its URL."""
    folder.mkdir()
    port, text = free_port(), _DOCS.read_text()
    site = text[text.index("upstream aeorsync") :].partition("```")[0]
    for letter, node in zip("abc", nodes, strict=True):
        site = site.replace(f"server {letter}:6830", f"server 127.0.0.1:{node.port}")
    site = site.replace("listen 443 ssl", f"listen 127.0.0.1:{port}")
    libraries = ":".join(map(str, proxies._INSTALL_DIR.glob("usr/lib/*-linux-*")))
    with (folder / "said").open("wb") as said:
        process = subprocess.Popen(
            [proxies._INSTALL_DIR / "usr/sbin/nginx", *proxies._nginx(folder, site)[1:]],
            stdout=said,
            stderr=said,
            env={**os.environ, "LD_LIBRARY_PATH": libraries},
        )
    try:
        proxies._wait_until_listening(port, process, folder)
        yield f"http://127.0.0.1:{port}"
    finally:
        process.kill()
        process.wait()
