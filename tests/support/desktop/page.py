"""A simulated computer whose desktop page is served by the test's own process."""

import os
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Any
from urllib.parse import quote

import httpx
import pytest

from aeorsync.device.desktop.page import links
from aeorsync.device.desktop.page.server import PageServer
from tests.support.nodes.processes import NodeProcess

_NUMBERS = count()


class Folder:
    """A folder that the computer syncs."""

    def __init__(self, node: NodeProcess, path: str, local: Path) -> None:
        self.node, self.path, self.local = node, path, local

    def put(self, name: str, content: bytes) -> None:
        """Write a file on the server."""
        url = f"/files{quote(f'{self.path}/{name}')}"
        self.node.request("PUT", url, content=content).raise_for_status()

    def read(self, name: str) -> bytes | None:
        """Read a file on the server."""
        response = self.node.request("GET", f"/files{quote(f'{self.path}/{name}')}")
        return None if response.status_code == 404 else response.raise_for_status().content

    def invite(self) -> str:
        """Return a new invitation code."""
        return self.node.post("/invitations", path=self.path)["code"]


class Computer:
    """A home directory, and a client that is not signed in to its page."""

    def __init__(self, home: Path, server: PageServer, client: httpx.Client) -> None:
        self.home, self.server, self.client = home, server, client
        self.url = f"http://127.0.0.1:{server.port}"
        self.config = home / ".config/aeorsync/aeorsync.toml"

    def run(self, *words: str, code: int | None = 0, **variables: str) -> str:
        """Run a command, and return its output. ``code`` is None if any exit code will do."""
        command, environment = [sys.executable, "-m", "aeorsync", *words], os.environ | variables
        done = subprocess.run(
            command, capture_output=True, text=True, check=False, env=environment, input=""
        )
        assert code in {None, done.returncode}, done.stdout + done.stderr
        return done.stdout

    def new_folder(self, node: NodeProcess, files: Mapping[str, bytes], name: str) -> Folder:
        """Create a folder on a server, without syncing it."""
        folder = Folder(node, f"/{next(_NUMBERS)}/{name}", self.home / name)
        for path, content in files.items():
            folder.put(path, content)
        return folder

    def add_folder(
        self, node: NodeProcess, files: Mapping[str, bytes], name: str = "notes"
    ) -> Folder:
        """Create a folder on a server, and accept an invitation to it."""
        folder = self.new_folder(node, files, name)
        self.run("accept", node.url, folder.invite(), str(folder.local), "--no-service")
        return folder

    def sync(self) -> None:
        """Sync all folders once."""
        self.run("sync", "--all", code=None)

    def redeem(self, link: str, **options: Any) -> httpx.Response:
        """Post a link's code, as the page does."""
        return self.client.post("/desktop/session", json={"link": link.split("=")[1]}, **options)

    def sign_in(self, folder: Folder | None = None) -> None:
        """Give the client a token, and direct its requests to a folder."""
        token = self.redeem(links.create_link()).raise_for_status().json()["token"]
        self.client.headers["Authorization"] = f"Bearer {token}"
        if folder is not None:
            self.choose(folder.local)

    def choose(self, local: Path) -> None:
        """Direct the client's requests to a folder."""
        listed = self.client.get("/desktop/overview").json()["folders"]
        [found] = [one["id"] for one in listed if one["local"] == str(local)]
        self.client.headers["X-Desktop-Folder"] = found


@contextmanager
def computer_with_page(home: Path) -> Iterator[Computer]:
    """Make this process a user's desktop app. The machine's service managers are not on PATH."""
    home.mkdir()
    with pytest.MonkeyPatch.context() as patch:
        for name in [*os.environ]:
            if name.startswith(("XDG_", "DBUS_")) or name.endswith("DISPLAY"):
                patch.delenv(name)
        patch.setenv("HOME", str(home))
        patch.setenv("PATH", str(home / "bin"))
        with PageServer() as server:
            url = f"http://127.0.0.1:{server.port}"
            with httpx.Client(base_url=url, trust_env=False, timeout=120) as client:
                yield Computer(home, server, client)
