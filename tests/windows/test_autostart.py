"""After ``accept`` or ``invite``, Windows keeps a folder in sync without a window or an admin."""

import json
import socket
from collections.abc import Iterator

import pytest

from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.windows.wine import WindowsUser

RUN_KEY = r"Software\Microsoft\Windows\CurrentVersion\Run"
# Like Explorer at login, this passes the value to CreateProcess unchanged.
LOG_IN = f"""
    import subprocess, sys, winreg

    with winreg.OpenKey(winreg.HKEY_CURRENT_USER, r"{RUN_KEY}") as key:
        command = winreg.QueryValueEx(key, sys.argv[1])[0]
    subprocess.Popen(command, cwd="C:/windows/system32", creationflags=subprocess.DETACHED_PROCESS)
    print(ascii(command))
"""


@pytest.fixture
def user(windows: WindowsUser) -> Iterator[WindowsUser]:
    yield windows
    for definition in windows.local_app_data.glob("aeorsync/services/aeorsync-*.json"):
        windows.run("service", "remove", definition.stem.removeprefix("aeorsync-"))


def read_log(user: WindowsUser, name: str) -> str:
    return (user.local_app_data / f"aeorsync/services/aeorsync-{name}.log").read_text()


def states(user: WindowsUser) -> list[str]:
    return [item["state"] for item in user.run("service", "status", "--json").json()["items"]]


def test_accept_syncs_from_login_on_and_after_a_crash_until_the_service_is_removed(
    node: NodeProcess, user: WindowsUser
) -> None:
    node.put("/notes/first.txt", b"1")
    code = node.post("/invitations", path="/notes", may_write=True)["code"]
    notes = user.home / "notes"
    accepted = user.run("accept", node.url, code, notes, "--json").json()
    assert (accepted["stays"], (notes / "first.txt").read_bytes()) == ("autostart", b"1")

    user.run("service", "stop")
    assert read_log(user, "sync").endswith(" stopped\n")
    (notes / "while stopped.txt").write_bytes(b"2")
    command = user.run_python(LOG_IN, "aeorsync-sync").stdout
    assert "aeorsync-background.exe" in command or "pythonw.exe" in command
    wait_until(lambda: node.read("/notes/while stopped.txt") == b"2")

    [status_file] = user.local_app_data.glob("aeorsync/folders/*/note.json")
    user.start_program(
        "taskkill", "/F", "/PID", json.loads(status_file.read_text())["pid"]
    ).finish()
    wait_until(lambda: "restarting in 1 s" in read_log(user, "sync"))
    node.put("/notes/after crash.txt", b"3")
    wait_until((notes / "after crash.txt").exists)

    assert "Removed the sync service" in user.run("service", "remove").stdout
    user.start_program("reg", "query", rf"HKCU\{RUN_KEY}", "/v", "aeorsync-sync").finish(code=1)
    user.run("sync", "--all")  # nothing holds the folder any more
    assert len(list(notes.glob("*.txt"))) == 3


def test_invite_starts_a_node_as_a_service_and_keeps_its_key_out_of_the_log(
    user: WindowsUser,
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        url = f"https://localhost:{free.getsockname()[1]}"
    (user.home / "photos").mkdir()
    user.environment["AEORSYNC_URL"] = url
    invitation = user.run("invite", r".\photos", "--json", "--address", url).json()
    assert invitation["path"] == "/photos"
    assert states(user) == ["running", "running"]
    [key_file] = user.local_app_data.glob("aeorsync/data/root*key*")
    assert key_file.read_text().strip() not in read_log(user, "node")
