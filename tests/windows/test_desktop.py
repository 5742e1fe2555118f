"""The parts of the desktop app that work without Qt, which Wine cannot load."""

import httpx

from tests.support.nodes.processes import NodeProcess
from tests.support.windows.wine import WindowsUser

READ_ENTRIES = r"""
    import json, winreg

    def read(path, name=""):
        try:
            with winreg.OpenKey(winreg.HKEY_CURRENT_USER, path) as key:
                return winreg.QueryValueEx(key, name)[0]
        except FileNotFoundError:
            return None

    print(json.dumps([
        read(r"Software\Microsoft\Windows\CurrentVersion\Run", "aeorsync-desktop"),
        read(r"Software\Classes\*\shell\aeorsync.share\command"),
        read(r"Software\Classes\Directory\shell\aeorsync.history\command"),
    ]))
"""
SERVE_PAGE = """
    import sys
    from aeorsync.device.desktop import instance
    from aeorsync.device.desktop.page.server import PageServer

    with instance.claim(), PageServer(), instance.mark_running():
        print("serving", flush=True)
        sys.stdin.read()
"""
OPEN_WITHOUT_BROWSER = """
    import sys, webbrowser
    from aeorsync.cli.run import run

    webbrowser.open = lambda url: True
    sys.exit(run(["desktop", "open", "--json", *sys.argv[1:]], "aeorsync"))
"""


def test_autostart_adds_and_removes_the_login_and_explorer_entries(windows: WindowsUser) -> None:
    assert windows.run("desktop", "--autostart", "on", "--json").json()["autostart"]
    login, share, history = windows.run_python(READ_ENTRIES).json()
    assert login.endswith("pythonw.exe -P -m aeorsync desktop")
    assert share == f'{login} open --share -- "%1"'
    assert history == f'{login} open --history -- "%1"'

    assert not windows.run("desktop", "--autostart", "off", "--json").json()["autostart"]
    assert windows.run_python(READ_ENTRIES).json() == [None, None, None]


def test_desktop_open_links_to_the_history_of_a_synced_file(
    node: NodeProcess, windows: WindowsUser
) -> None:
    node.put("/notes/sub/to do.txt", b"milk")
    code = node.post("/invitations", path="/notes", may_write=True)["code"]
    notes = windows.home / "notes"
    windows.run("accept", node.url, code, notes, "--no-service")
    page = windows.start_python(SERVE_PAGE)
    page.await_output("serving")

    file = notes / "sub/to do.txt"
    opened = windows.run_python(OPEN_WITHOUT_BROWSER, "--history", file, SSH_CONNECTION="")
    url, link = opened.json()["url"].split("/#link=")
    with httpx.Client(base_url=url, trust_env=False, timeout=120) as browser:
        assert browser.get("/desktop/overview").status_code == 401
        session = browser.post("/desktop/session", json={"link": link}).json()
        assert session["destination"].endswith("#/history/notes/sub/to%20do.txt")
        assert browser.post("/desktop/session", json={"link": link}).status_code == 401

        browser.headers["Authorization"] = f"Bearer {session['token']}"
        [folder] = browser.get("/desktop/overview").json()["folders"]
        browser.headers["X-Desktop-Folder"] = folder["id"]
        assert browser.get("/files/notes/sub/to%20do.txt").content == b"milk"
    page.finish()
