"""A user follows docs/guide/install.md on Windows, and then works with a Linux node.

The other tests run the wheel that Linux built. These run what uv builds and installs on Windows,
in a virtual environment that has only the declared dependencies.
"""

import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from aeorsync import Client, __version__
from tests.support.checkout import ROOT, repository_files
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.windows.wine import (
    WINDOWS_PYTHON,
    WindowsProcess,
    WindowsUser,
    windows_path,
    wine_folder,
)

UV = r"C:\python\Scripts\uv.exe"
INSTALL_LINE = "uv tool install --python 3.15 git+URL"
# Stands for the desktop app, whose Qt does not run under Wine.
DESKTOP_PROCESS = """
import threading
from aeorsync.device.desktop import instance
from aeorsync.system import processes
from aeorsync.system.interface.processes import Signal

is_stopping = threading.Event()
with instance.claim(), processes.handle_signal(Signal.TERMINATE, is_stopping.set):
    with instance.mark_running():
        print("running", flush=True)
        is_stopping.wait()
"""


class Installation:
    """A user's installation of aeorsync, in uv's default locations."""

    def __init__(self, user: WindowsUser) -> None:
        self.user = user
        self.home = user.home
        self.environment = user.home / "AppData/Roaming/uv/tools/aeorsync"

    def run(
        self, *arguments: object, stdin: bytes = b"", code: int = 0, **options: Any
    ) -> WindowsProcess:
        launcher = self.home / ".local/bin/aeorsync.exe"
        return self.user.start_program(launcher, *arguments, **options).finish(stdin, code)

    def run_uv(self, line: str) -> None:
        """Run a line of the manual. A clone and downloaded wheels replace the network."""
        line = line.replace("--python 3.15", f"--python {WINDOWS_PYTHON}")
        words = shlex.split(re.sub(r"(?:aeorsync(\[desktop]) @ )?git\+URL", r".\1", line))
        index = ["--no-index", "--find-links", wine_folder() / "wheels"]
        self.user.start_program(
            UV,
            *words[1:],
            *([] if "uninstall" in words else index),
            cwd=self.home / "clone",
            UV_OFFLINE="1",
            WINEPATH=r"C:\python",
        ).finish()

    def follow(self, page: str, heading: str) -> None:
        """Run the first block of commands below a heading, on a computer that runs no node."""
        text = (ROOT / "docs" / page).read_text().partition(f"\n## {heading}\n")[2]
        for line in re.findall(r"(?:^    .*\n)+", text, re.MULTILINE)[0].splitlines():
            command, _, comment = (part.strip() for part in line.partition("#"))
            if command.startswith("uv "):
                self.run_uv(command)
            elif "runs a node" not in comment:
                self.run(*command.split()[1:])


def install(user: WindowsUser, node: NodeProcess) -> Installation:
    """Install from a clone and log in."""
    assert f"    {INSTALL_LINE}\n" in (ROOT / "docs/guide/install.md").read_text()
    for file in repository_files():
        copy = user.home / "clone" / file.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)
    project = user.home / "clone/pyproject.toml"
    project.write_text(project.read_text().replace('">=3.15"', f'">={WINDOWS_PYTHON}"'))
    installation = Installation(user)
    installation.run_uv(INSTALL_LINE)
    installation.run("login", node.url, stdin=f"{node.key}\r\n".encode())
    return installation


@pytest.fixture(scope="module")
def installed(node: NodeProcess) -> Iterator[Installation]:
    with WindowsUser() as user:
        yield install(user, node)


def sync_on_linux(node: NodeProcess, folder: Path, url: str) -> None:
    command = [sys.executable, "-m", "aeorsync", "sync", folder, url, "--key", node.key]
    subprocess.run(command, check=True, capture_output=True)


def test_installing_on_windows_gives_the_same_package_as_on_linux(installed: Installation) -> None:
    assert installed.run("--version").stdout == f"aeorsync {__version__}\n"
    site = installed.environment / "Lib/site-packages"
    package = [file for file in repository_files() if file.is_relative_to(ROOT / "aeorsync")]
    copies = {file: site / file.relative_to(ROOT) for file in package}
    assert [file for file, copy in copies.items() if file.read_bytes() != copy.read_bytes()] == []
    assert not (site / "uvloop").exists()


def test_login_is_stored_in_local_app_data_without_the_plain_key(
    installed: Installation, node: NodeProcess
) -> None:
    node.put("/hello.txt", b"line 1\nline 2\r\n\x1a")
    assert installed.run("cat", "/hello.txt").stdout_bytes == b"line 1\nline 2\r\n\x1a"
    folder = installed.user.local_app_data / "aeorsync"
    stored = b"".join(file.read_bytes() for file in folder.rglob("*") if file.is_file())
    assert node.url.encode() in stored
    assert node.key.encode() not in stored


def test_a_windows_folder_syncs_with_a_linux_folder(
    installed: Installation, node: NodeProcess, tmp_path: Path
) -> None:
    on_windows, on_linux = installed.home / "notes", tmp_path / "notes"
    (on_windows / "Entwürfe").mkdir(parents=True)
    (on_windows / "Entwürfe/plan.txt").write_bytes(b"from Windows\r\n")
    (on_windows / "old.txt").write_bytes(b"old")
    installed.run("sync", r"~\notes", f"{node.url}/notes")

    on_linux.mkdir()
    sync_on_linux(node, on_linux, f"{node.url}/notes")
    assert (on_linux / "Entwürfe/plan.txt").read_bytes() == b"from Windows\r\n"
    (on_linux / "Entwürfe/plan.txt").write_bytes(b"edited on Linux\n")
    (on_linux / "old.txt").rename(on_linux / "日本語.txt")
    sync_on_linux(node, on_linux, f"{node.url}/notes")

    installed.run("sync", r"~\notes", f"{node.url}/notes")
    assert (on_windows / "Entwürfe/plan.txt").read_bytes() == b"edited on Linux\n"
    assert (on_windows / "日本語.txt").read_bytes() == b"old"
    assert not (on_windows / "old.txt").exists()
    assert "notes" in installed.run("sync", "status").stdout


def test_the_library_uploads_and_downloads_on_windows(
    installed: Installation, node: NodeProcess
) -> None:
    content = bytes(range(256)) * 20_000
    (installed.home / "cat.mp4").write_bytes(content)
    script = installed.home / "example.py"
    script.write_text("""
import sys
from pathlib import Path
from aeorsync import Client

with Client(*sys.argv[1:]) as client:
    client.put("/videos/cat.mp4", Path("cat.mp4"))
    client.get("/videos/cat.mp4", Path("copy.mp4"))
    print(*[(entry.name, entry.size) for entry in client.list("/videos")])
""")
    python = installed.environment / "Scripts/python.exe"
    done = installed.user.start_program(python, script, node.url, node.key).finish()
    assert done.output.strip() == f"('cat.mp4', {len(content)})"
    assert node.read("/videos/cat.mp4") == content
    assert (installed.home / "copy.mp4").read_bytes() == content


def test_a_private_folder_from_windows_opens_on_linux(
    installed: Installation, node: NodeProcess
) -> None:
    passphrase = "Grüße aus dem hohen Norden"
    diary, url = installed.home / "diary", f"{node.url}/diary"
    diary.mkdir()
    (diary / "secret-plans.txt").write_bytes(b"Dear diary")
    installed.run("sync", diary, url, "--private", AEORSYNC_PASSPHRASE=passphrase)
    assert not [path for path in node.paths() if "secret-plans" in path]

    with Client(node.url, node.key) as client:
        opened = client.private("/diary", passphrase=passphrase)
        assert opened.read("/diary/secret-plans.txt") == b"Dear diary"
        opened.put("/diary/reply.txt", b"from Linux")
    installed.run("sync", diary, url)  # a trusted device needs no passphrase
    assert (diary / "reply.txt").read_bytes() == b"from Linux"


def test_check_system_prints_a_report_and_leaves_the_folder_unchanged(
    installed: Installation,
) -> None:
    folder = installed.home / "checked"
    folder.mkdir()
    report = installed.run("check-system", folder).stdout
    assert re.search(r"\bWindows\b", report)
    assert windows_path(installed.home) not in report
    assert list(folder.iterdir()) == []


@pytest.mark.timeout(540)  # three installations
def test_the_manual_adds_the_desktop_app_upgrades_and_uninstalls_while_everything_runs(
    node: NodeProcess,
) -> None:
    with WindowsUser() as user:
        installation, notes = install(user, node), user.home / "running"

        def await_download(name: str) -> None:
            node.put(f"/running/{name}", b"x")
            wait_until((notes / name).exists, 120)

        node.put("/running/first", b"x")
        code = node.post("/invitations", path="/running", may_write=True)["code"]
        installation.run("accept", node.url, code, notes)
        try:
            installation.follow("guide/desktop.md", "Install")
            await_download("with the extra")

            python = installation.environment / "Scripts/python.exe"
            app = user.start_program(python, "-c", DESKTOP_PROCESS)
            app.await_output("running")
            version_file = user.home / "clone/aeorsync/__init__.py"
            version_file.write_text(version_file.read_text().replace(__version__, "99.0"))
            (user.home / "clone/pyproject.toml").touch()
            installation.follow("reference/windows.md", "Upgrade and uninstall")
            assert app.wait() == 0
            assert installation.run("--version").stdout == "aeorsync 99.0\n"
            await_download("upgraded")
        except BaseException:
            user.run("service", "remove")  # all users share one registry
            raise
        installation.follow("guide/install.md", "Uninstall")
        assert not installation.environment.exists()
