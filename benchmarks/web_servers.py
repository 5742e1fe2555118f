"""HTTP file servers for the comparison: aeorsync, nginx and rclone.

All servers listen on loopback and use temporary folders. A server that is not installed, or that
lacks a required feature, is skipped and reported.
"""

import contextlib
import os
import re
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from benchmarks import programs
from benchmarks.measuring import Figures, NodeProcess, process_seconds
from benchmarks.other_tools import QUIET, RCLONE, wait_for
from tests.support.loopback.ports import free_port

NGINX = """
daemon off;
pid {work}/nginx.pid;
error_log {work}/error.log;
worker_processes {workers};
{user}
events {{ worker_connections 4096; }}
http {{
  access_log off;
  sendfile on;
  keepalive_requests 10000000;
  client_max_body_size 0;
  client_body_temp_path {work}/body;
  proxy_temp_path {work}/proxy;
  fastcgi_temp_path {work}/fastcgi;
  uwsgi_temp_path {work}/uwsgi;
  scgi_temp_path {work}/scgi;
  server {{
    listen 127.0.0.1:{port};
    root {root};
    autoindex on;
    autoindex_format json;
    {dav}
  }}
}}
"""


TAGS = ("nginx1worker", "nginx2workers", "rclonewebdav")
"""Of those that take writes."""


@dataclass(frozen=True)
class Site:
    """A running HTTP server.

    Attributes:
        name: The name shown in the table.
        url: The base URL, without a trailing slash.
        prefix: The prefix of every path.
        key: The bearer token to send, or empty.
        writes: Whether the server accepts PUT.
        pid: The ID of its process, if it has only one.
    """

    name: str
    url: str
    prefix: str = ""
    key: str = ""
    writes: bool = True
    pid: int = 0

    @property
    def tag(self) -> str:
        """Its name as a name of a folder."""
        return re.sub(r"\W", "", self.name)


def ours(node: NodeProcess) -> Site:
    """A node of ours."""
    return Site("aeorsync", node.url, "/files", node.key or "", pid=node.process.pid)


def bare_starlette(stack: contextlib.ExitStack) -> Site:
    """Start `benchmarks.bare_starlette` with the same server and event loop as a node."""
    port = free_port()
    options = ("--port", str(port), "--no-access-log", "--no-proxy-headers", "--no-server-header")
    app = "benchmarks.bare_starlette:app"
    pid = _serve(stack, sys.executable, "-m", "uvicorn", app, *options)
    wait_for(port)
    return Site("Starlette", f"http://127.0.0.1:{port}", "/files", pid=pid)


def await_idle(site: Site) -> None:
    """Wait until a server has finished its background work."""
    while True:
        before = process_seconds(site.pid)
        time.sleep(0.5)
        if process_seconds(site.pid) - before < 0.03:
            return


def nginx(stack: contextlib.ExitStack, work: Path, root: Path, workers: int) -> Site:
    """An nginx with so many workers; PUT where its module is there."""
    port = free_port()
    work.mkdir()
    has_dav = "http_dav_module" in _said("nginx", "-V")
    text = NGINX.format(
        work=work,
        workers=workers,
        port=port,
        root=root,
        user="user root;" if os.getuid() == 0 else "",
        dav="dav_methods PUT; create_full_put_path on;" if has_dav else "",
    )
    config = work / "nginx.conf"
    config.write_text(text)
    _serve(stack, "nginx", "-p", str(work), "-c", str(config), "-e", str(work / "error.log"))
    wait_for(port)
    name = f"nginx, {workers} worker{'s' if workers > 1 else ''}"
    return Site(name, f"http://127.0.0.1:{port}", writes=has_dav)


def rclone(stack: contextlib.ExitStack, root: Path, kind: str) -> Site:
    """`rclone serve http` or `webdav`."""
    port = free_port()
    pid = _serve(stack, str(RCLONE), "serve", kind, "--addr", f"127.0.0.1:{port}", str(root))
    wait_for(port)
    return Site(f"rclone {kind}", f"http://127.0.0.1:{port}", writes=kind == "webdav", pid=pid)


def others(stack: contextlib.ExitStack, work: Path, root: Path, figures: Figures) -> list[Site]:
    """Start all other servers that are installed."""
    sites = []
    if programs.prepare("nginx", figures):
        sites += [nginx(stack, work / f"nginx{count}", root, count) for count in (1, 2)]
        if not sites[0].writes:
            figures.note("nginx has no module for PUT: its writes are not measured")
    if programs.prepare("rclone", figures):
        sites += [rclone(stack, root, kind) for kind in ("http", "webdav")]
    return sites


def _said(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


def _serve(stack: contextlib.ExitStack, *command: str) -> int:
    process = subprocess.Popen(command, **QUIET)

    def end() -> None:
        process.terminate()
        try:
            process.wait(15)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    stack.callback(end)
    return process.pid
