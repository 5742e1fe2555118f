"""Runs reverse proxies in front of a node, with the examples from `docs/reference/settings.md`.

`scripts/install --test` unpacks the proxies into the virtual environment. Only the addresses, host
names and file paths of an example are changed.
"""

import os
import re
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import pytest

from tests.support.loopback.certificates import CertificateAuthority
from tests.support.loopback.ports import free_port

_ROOT: Final = Path(__file__).parents[3]
_INSTALL_DIR: Final = _ROOT / ".venv/proxies"
_NAME: Final = "files.example"
_NGINX_MAIN_CONFIG: Final = """
daemon off; master_process off; worker_processes 1; pid {folder}/pid; error_log {folder}/log;
events {{}}
http {{
    access_log off;
    client_body_temp_path {folder}; proxy_temp_path {folder}; fastcgi_temp_path {folder};
    uwsgi_temp_path {folder}; scgi_temp_path {folder};
    {site}
}}
"""


def documented_config(kind: str) -> str:
    """Return a proxy's example configuration, selected by the language of its code block."""
    found = re.search(
        rf"```{kind}\n(.*?)```", (_ROOT / "docs/reference/settings.md").read_text(), re.DOTALL
    )
    assert found is not None
    return found[1]


def _nginx(folder: Path, site: str) -> list[str]:
    (folder / "conf").write_text(_NGINX_MAIN_CONFIG.format(folder=folder, site=site))
    return ["usr/sbin/nginx", "-e", str(folder / "log"), "-c", str(folder / "conf")]


def _haproxy(folder: Path, site: str) -> list[str]:
    (folder / "conf").write_text(site)
    return ["usr/sbin/haproxy", "-db", "-f", str(folder / "conf")]


def _caddy(folder: Path, site: str) -> list[str]:
    (folder / "conf").write_text(f"{{\n admin off\n auto_https disable_redirects\n}}\n{site}")
    return ["usr/bin/caddy", "run", "--adapter", "caddyfile", "--config", str(folder / "conf")]


_KINDS: Final[dict[str, Callable[[Path, str], list[str]]]] = {
    "nginx": _nginx,
    "haproxy": _haproxy,
    "caddyfile": _caddy,
}
KINDS: Final = tuple(_KINDS)


@contextmanager
def running_proxy(
    kind: str, site: str, folder: Path, target: int, authority: CertificateAuthority
) -> Iterator[str]:
    """Run a proxy during the block, and yield its URL.

    Args:
        kind: One of `KINDS`.
        site: The configuration, in the form of the examples.
        folder: The folder to create for the proxy's files.
        target: The port of the node behind the proxy.
        authority: The CA that signs the proxy's certificate.
    """
    folder.mkdir()
    port = free_port()
    _, cert, _, key = authority.issue("localhost")
    (folder / "both").write_text(Path(cert).read_text() + Path(key).read_text())
    for old, new in (
        (f"/etc/ssl/{_NAME}.crt", cert),
        (f"/etc/ssl/{_NAME}.key", key),
        (f"/etc/ssl/{_NAME}.pem", str(folder / "both")),
        (f"{_NAME} {{", f"localhost:{port} {{\n tls {cert} {key}"),
        (_NAME, "localhost"),
        ("127.0.0.1:6830", f"127.0.0.1:{target}"),
        ("listen 443", f"listen {port}"),
        ("bind :443", f"bind :{port}"),
    ):
        site = site.replace(old, new)
    command = _KINDS[kind](folder, site)
    if not (_INSTALL_DIR / command[0]).exists():
        pytest.skip(f"needs {Path(command[0]).name}")
    libraries = ":".join(map(str, _INSTALL_DIR.glob("usr/lib/*-linux-*")))
    with (folder / "output").open("wb") as output:
        process = subprocess.Popen(
            [_INSTALL_DIR / command[0], *command[1:]],
            stdout=output,
            stderr=output,
            env={**os.environ, "LD_LIBRARY_PATH": libraries, "HOME": str(folder)},
        )
    try:
        _wait_until_listening(port, process, folder)
        yield f"https://localhost:{port}"
    finally:
        process.kill()
        process.wait()


def _wait_until_listening(port: int, process: subprocess.Popen[bytes], folder: Path) -> None:
    for _ in range(1000):
        assert process.poll() is None, (folder / "output").read_text()
        try:
            socket.create_connection(("127.0.0.1", port)).close()
        except OSError:
            time.sleep(0.02)
        else:
            return
    raise TimeoutError((folder / "output").read_text())
