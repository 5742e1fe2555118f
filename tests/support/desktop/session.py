"""A Linux desktop for tests: Xvfb, private session and system buses, and a home directory.

The notification daemon (dunst) and the panel (xfce4-panel) are real. NetworkManager is a mock,
and the browser is a script that records its links. Nothing reaches this machine's own desktop: the
environment is built from scratch, and the buses start no services.
"""

import asyncio
import os
import re
import shutil
import subprocess
import sys
from contextlib import ExitStack
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final, Self

import pytest

from tests.support.networks import NO_MULTICAST
from tests.support.nodes.processes import wait_until

_SYSTEM_PYTHON: Final = "/usr/bin/python3"
_PACKAGES: Final = {
    "Xvfb": "xvfb",
    "dbus-daemon": "dbus-daemon",
    "dbus-send": "dbus-bin",
    "dunst": "dunst",
    "xfce4-panel": "xfce4-panel",
    "xdotool": "xdotool",
}
_BUS_CONFIG: Final = """\
<busconfig>
  <listen>unix:tmpdir=/tmp</listen>
  <policy context="default">
    <allow send_destination="*"/><allow receive_sender="*"/><allow own="*"/>
  </policy>
</busconfig>
"""
_DUNST_CONFIG: Final = """\
[global]
markup = {markup}
format = "<b>%s</b>\\n%b"
font = Sans 10
width = 420
offset = 10x50
max_icon_size = 40
stack_duplicates = false
[urgency_normal]
timeout = 0
"""
_PANEL_CONFIG: Final = """\
<channel name="xfce4-panel" version="1.0">
  <property name="configver" type="int" value="2"/>
  <property name="panels" type="array">
    <value type="int" value="1"/>
    <property name="panel-1" type="empty">
      <property name="position" type="string" value="p=6;x=0;y=0"/>
      <property name="position-locked" type="bool" value="true"/>
      <property name="length" type="uint" value="100"/>
      <property name="size" type="uint" value="32"/>
      <property name="plugin-ids" type="array"><value type="int" value="1"/></property>
    </property>
  </property>
  <property name="plugins" type="empty">
    <property name="plugin-1" type="string" value="systray"/>
  </property>
</channel>
"""
_ICON_POSITION: Final = ("14", "16")
_WATCHER: Final = "org.kde.StatusNotifierWatcher"
_NETWORK_MANAGER: Final = "org.freedesktop.NetworkManager"
_PROPERTIES: Final = "org.freedesktop.DBus.Properties"
_MENU: Final = "com.canonical.dbusmenu"
_SESSION: Final = "DBUS_SESSION_BUS_ADDRESS"
_SYSTEM: Final = "DBUS_SYSTEM_BUS_ADDRESS"
_TIMEOUT_S: Final = 120


def require_desktop_programs() -> None:
    """Skip the test if something is missing."""
    if not (find_spec("PySide6") and find_spec("desktop_notifier")):
        pytest.skip("needs the extra aeorsync[desktop]")
    missing = [package for name, package in _PACKAGES.items() if not shutil.which(name)]
    if not Path("/usr/lib/python3/dist-packages/dbusmock").exists():
        missing.append("python3-dbusmock")
    if missing:
        pytest.skip(f"needs {', '.join(missing)}")


class DesktopSession:
    """A logged-in user's display and buses. The other parts are started on request.

    Attributes:
        environment: The variables of every program in the session.
    """

    def __init__(self, directory: Path) -> None:
        require_desktop_programs()
        self.directory, self.home = directory, directory / "home"
        self.home.mkdir(parents=True)
        browser = self._write("browser", f'#!/bin/sh\necho "$1" >> "{directory}/links"\n')
        browser.chmod(0o755)
        self._write("bin/xdg-open", browser.read_text()).chmod(0o755)
        inherited = ("PATH", "PYTHON", "LANG", "LC_", "LD_")
        self.environment = {
            **{name: text for name, text in os.environ.items() if name.startswith(inherited)},
            **NO_MULTICAST,
            "HOME": str(self.home),
            "BROWSER": str(browser),
            "PATH": f"{directory / 'bin'}:{os.environ['PATH']}",
            "NO_AT_BRIDGE": "1",
        }
        self._processes = ExitStack()

    def __enter__(self) -> Self:
        with ExitStack() as failed:
            failed.push(self)
            # Only an abstract socket: in a network namespace, a file would replace the machine's.
            display = "-displayfd 1 -nolisten unix -nolisten tcp -noreset -screen 0 800x500x24"
            self.environment["DISPLAY"] = ":" + self._read_address("Xvfb", *display.split())
            config = f"--config-file={self._write('bus.conf', _BUS_CONFIG)}"
            for bus in (_SESSION, _SYSTEM):
                self.environment[bus] = self._read_address(
                    "dbus-daemon", config, "--print-address"
                )
            failed.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._processes.close()

    def start_program(self, *command: object, **options: Any) -> subprocess.Popen[str]:
        """Start a program that ends with the session. Its output goes to ``NAME.log``."""
        words = list(map(str, command))
        with (self.directory / f"{Path(words[0]).name}.log").open("a") as log:
            options = {"stdout": log, "stderr": log, "cwd": self.home, **options}
            process = subprocess.Popen(
                words, env=self.environment, stdin=subprocess.DEVNULL, text=True, **options
            )
        self._processes.enter_context(process)
        self._processes.callback(_stop, process)
        return process

    def run_program(self, *command: object, **variables: str) -> subprocess.CompletedProcess[str]:
        """Run a program to completion in the home directory."""
        return subprocess.run(
            list(map(str, command)),
            env=self.environment | variables,
            cwd=self.home,
            input="",
            capture_output=True,
            text=True,
            timeout=_TIMEOUT_S,
            check=False,
        )

    def start(self, *arguments: object, **options: Any) -> subprocess.Popen[str]:
        """Start an aeorsync command in the background."""
        return self.start_program(sys.executable, "-m", "aeorsync", *arguments, **options)

    def run(
        self, *arguments: object, code: int | None = 0, **variables: str
    ) -> subprocess.CompletedProcess[str]:
        """Run an aeorsync command, and check its exit code."""
        done = self.run_program(sys.executable, "-m", "aeorsync", *arguments, **variables)
        assert code in {None, done.returncode}, done.stdout + done.stderr
        return done

    def start_app(self) -> subprocess.Popen[str]:
        """Start ``aeorsync desktop``, and wait until it is running."""
        app = self.start("desktop", stdout=subprocess.PIPE)
        assert app.stdout is not None
        assert "is running" in app.stdout.readline()
        return app

    def opened_links(self) -> list[str]:
        """Return the links that the browser was asked to open."""
        file = self.directory / "links"
        return file.read_text().splitlines() if file.exists() else []

    def start_notifications(self, *, has_markup: bool = True) -> None:
        """Start the notification daemon."""
        config = _DUNST_CONFIG.format(markup="full" if has_markup else "no")
        self.start_program("dunst", "-print", "-config", self._write("dunstrc", config))
        self._await_name(_SESSION, "org.freedesktop.Notifications")

    def notifications(self) -> list[tuple[str, str]]:
        """Return the title and the markup of every notification so far."""
        log = (self.directory / "dunst.log").read_text()
        return re.findall(r"\tsummary: '(.*?)'\n\tbody: '(.*?)'\n\ticon", log, re.DOTALL)

    def click_notification(self) -> None:
        """Click the topmost notification."""
        assert self.run_program("dunstctl", "action").returncode == 0

    def start_panel(self) -> None:
        """Start a panel at the top of the screen that has only a tray."""
        self._write("home/.config/xfce4/xfconf/xfce-perchannel-xml/xfce4-panel.xml", _PANEL_CONFIG)
        self.start_program(next(Path("/usr/lib").glob("*/xfce4/xfconf/xfconfd")))
        self._await_name(_SESSION, "org.xfce.Xfconf")
        self.start_program("xfce4-panel", "--disable-wm-check", "--sm-client-disable")
        self._await_name(_SESSION, _WATCHER)

    def menu(self) -> dict[str, int]:
        """Return the ID of each visible item of the tray's menus; nothing without an icon."""
        if not (owner := self._tray_owner()):
            return {}
        _, (_, _, items) = self._call(
            _SESSION, owner, "/MenuBar", _MENU, "GetLayout", "iias", 0, 2, []
        )
        items += [below for item in items for below in item.value[2]]
        return {
            fields["label"].value: number
            for number, fields, _ in (item.value for item in items)
            if "label" in fields and ("visible" not in fields or fields["visible"].value)
        }

    def choose(self, label: str) -> None:
        """Wait for an item of the tray menu, and activate it as the panel does."""
        wait_until(lambda: label in self.menu())
        event = (self.menu()[label], "clicked", _variant("i", 0), 0)
        self._call(_SESSION, self._tray_owner(), "/MenuBar", _MENU, "Event", "isvu", *event)

    def click_icon(self, button: int = 1) -> None:
        """Click the tray icon with the mouse."""
        self.run_program("xdotool", "mousemove", *_ICON_POSITION, "click", button)

    def start_network_manager(self) -> None:
        """Start NetworkManager, on a network that is not metered."""
        self.start_program(_SYSTEM_PYTHON, "-Im", "dbusmock", "--system", "-t", "networkmanager")
        self._await_name(_SYSTEM, _NETWORK_MANAGER)
        self._set_network("org.freedesktop.DBus.Mock", "AddProperty", 2)

    def set_metered(self, *, is_metered: bool) -> None:
        """Switch networks. Qt sees only changes, because the mock has no primary connection."""
        self._set_network(_PROPERTIES, "Set", 1 if is_metered else 2)

    def _set_network(self, interface: str, method: str, metered: int) -> None:
        target = (_NETWORK_MANAGER, "/org/freedesktop/NetworkManager", interface, method)
        self._call(_SYSTEM, *target, "ssv", _NETWORK_MANAGER, "Metered", _variant("u", metered))

    def _tray_owner(self) -> str:
        target = (_WATCHER, "/StatusNotifierWatcher", _PROPERTIES, "Get")
        [items] = self._call(_SESSION, *target, "ss", _WATCHER, "RegisteredStatusNotifierItems")
        return items.value[-1].partition("/")[0] if items.value else ""

    def _await_name(self, bus: str, name: str) -> None:
        target = ("org.freedesktop.DBus", "/org/freedesktop/DBus", "org.freedesktop.DBus")
        wait_until(lambda: self._call(bus, *target, "NameHasOwner", "s", name)[0])

    def _call(
        self,
        bus: str,
        name: str,
        path: str,
        interface: str,
        method: str,
        types: str,
        *body: object,
    ) -> list[Any]:
        from dbus_fast import Message  # noqa: PLC0415  # comes with the extra
        from dbus_fast.aio import MessageBus  # noqa: PLC0415

        async def call() -> list[Any]:
            connection = await MessageBus(self.environment[bus]).connect()
            try:
                message = Message(name, path, interface, method, signature=types, body=list(body))
                reply = await connection.call(message)
            finally:
                connection.disconnect()
                await connection.wait_for_disconnect()
            assert reply.error_name is None, reply.body
            return reply.body

        return asyncio.run(call())

    def _read_address(self, *command: str) -> str:
        server = self.start_program(*command, stdout=subprocess.PIPE)
        assert server.stdout is not None
        address = server.stdout.readline().strip()
        assert address, (self.directory / f"{command[0]}.log").read_text()
        return address

    def _write(self, name: str, text: str) -> Path:
        file = self.directory / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file


def _variant(signature: str, value: object) -> object:
    from dbus_fast import Variant  # noqa: PLC0415  # comes with the extra

    return Variant(signature, value)


def _stop(process: subprocess.Popen[str]) -> None:
    process.terminate()
    try:
        process.wait(30)
    except subprocess.TimeoutExpired:
        process.kill()
