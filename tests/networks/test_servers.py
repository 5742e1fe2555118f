"""The Guide's page about servers, followed on three machines with a laptop attached.

In each state, the test lists the commands that the status commands advise, and follows them. New
advice fails the test until a step follows it.
"""

import itertools
import re
import sys
from typing import Final

import pytest

from tests.support.messages import assert_mentions
from tests.support.networks.household import LAPTOP_AT_HOME, NAS
from tests.support.networks.internet import Internet
from tests.support.networks.machine import Machine
from tests.support.networks.recipes import Recipe

ADDRESSES: Final = {
    "nas": NAS,
    "spare": "192.168.1.11",
    "attic": "192.168.1.12",
    "laptop": LAPTOP_AT_HOME,
}
STATUS_COMMANDS: Final = ("status", "cluster status", "sync status")
ADD_FOLDER: Final = "aeorsync add FOLDER"
ADD_SERVER: Final = "aeorsync invite --node"
BACK_UP: Final = "aeorsync backup init DEST"
LOG_IN: Final = "aeorsync login https://localhost:6830"
START_SERVER: Final = "aeorsync service start node"
REPLIES: Final = {
    "[y/N]": "y",
    "[Y/n]": "y",
    " free]": "",
    "Enter skips": "",
    "Keep your files": "n",
}
MESSAGE_RECEIVER = """
from http.server import BaseHTTPRequestHandler, HTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])), flush=True)
        self.send_response(200)
        self.end_headers()

server = HTTPServer(("127.0.0.1", 0), Handler)
print(server.server_port, flush=True)
server.serve_forever()
"""
"""A program that prints its port, and then each message that it receives."""


class Home:
    """Ada's laptop, and the servers that are meant to be running."""

    def __init__(self, internet: Internet) -> None:
        self.internet = internet
        self.servers = ["nas"]
        self._numbers = itertools.count()
        for name, address in ADDRESSES.items():
            internet.set_dns_name(f"{name}.local", address)
            internet.add_machine(name, "home", address)
        self.type("laptop", self["nas"].aeorsync("invite --person Ada --admin")["command"])

    def __getitem__(self, name: str) -> Machine:
        return self.internet.machines[name]

    def type(self, name: str, command: str) -> str:
        """Run a command in a terminal, and return its output. It must succeed."""
        window = self[name].open_window(command, REPLIES)
        assert window.wait() == 0, f"{name}$ {command}\n{window.output}"
        return window.output

    def add_server(self, name: str, *, through: str) -> None:
        self.type(name, self[through].aeorsync("invite --node")["command"])
        self.servers.append(name)

    def sign_in_new_computer(self, person: str, invitation: dict[str, str]) -> None:
        address = f"192.168.1.{100 + next(self._numbers)}"
        computer = self.internet.add_machine(f"pc{address[-3:]}", "home", address)
        computer.run(f"{invitation['command']} --no-service")
        assert person in computer.run("aeorsync ls /").stdout
        computer.power_off()

    def switch_off(self, name: str) -> None:
        self[name].unplug()
        self[name].power_off()
        self.servers.remove(name)

    def switch_on(self, name: str) -> None:
        self.internet.reboot(self[name], "home", ADDRESSES[name])
        self.servers.append(name)

    def read(self, server: str, path: str) -> str:
        """Return a file as that very server has it."""
        command = f"aeorsync cat https://localhost:6830{path}"
        return self[server].run(command, code=None).stdout

    def check_sync(self) -> None:
        """Check that a file from the laptop reaches each server, and one from each the laptop."""
        laptop, name = self["laptop"], f"{next(self._numbers)}.txt"
        laptop.write(f"aeorsync/{name}", name)
        for server in self.servers:
            self[server].wait_until(lambda s=server: self.read(s, f"/Ada/{name}") == name, 120)
            self[server].run(f"echo -n {server} | aeorsync put - /Ada/{server}-{name}")
            laptop.wait_until(lambda s=server: laptop.read(f"aeorsync/{s}-{name}") == s, 120)

    def check_healthy(self) -> None:
        """Check sync, and that each machine sees just the running servers, all in sync."""
        self.check_sync()
        for name in ("laptop", *self.servers):
            answer = f"Every file is on {len(self.servers)} servers."
            self._await_status(name, "cluster status", answer)
            self._await_status(name, "sync status", "  in sync; watching")

    def _await_status(self, name: str, command: str, text: str) -> None:
        machine = self[name]
        machine.wait_until(lambda: text in machine.run(f"aeorsync {command}", code=None).stdout)

    def advice(self, *names: str) -> set[str]:
        """Return the commands that the status commands advise, by default on any machine."""
        commands: set[str] = set()
        for name in names or ("laptop", *self.servers):
            for command in STATUS_COMMANDS:
                done = self[name].run(f"aeorsync {command}", code=None)
                commands |= advised_commands(done.stdout + done.stderr)
                assert names or "error:" not in done.stderr, f"{name}$ {command}\n{done.stderr}"
        return commands

    def follow_advice_to_add_a_folder(self, name: str) -> None:
        assert self.advice(name) == {ADD_FOLDER}
        folder = f"folder-{next(self._numbers)}"
        self[name].write(f"{folder}/note.txt", name)
        self.type(name, ADD_FOLDER.replace("FOLDER", f"~/{folder}"))
        assert self.read(name, f"/{folder}/note.txt") == name


def advised_commands(output: str) -> set[str]:
    return set(re.findall(r"(?m)\baeorsync [a-z].*?(?=[.,] |[;)`]|\.?$|  )", output))


@pytest.mark.timeout(1200)  # four minutes on an idle machine, and over nine on a busy one
def test_servers_are_added_rebooted_lost_replaced_and_removed(internet: Internet) -> None:
    home = Home(internet)
    page = Recipe(internet, None, "servers.md", home["laptop"], {"NAME": "nas"})
    back_up_the_only_server(home)
    add_two_servers(home, page)
    send_a_test_message(home, page)
    reboot_each_server(home)
    lose_the_first_server(home, page)
    removal = replace_the_first_server(home, page)
    replace_the_keys(home, removal)
    retire_a_server(home, page)


def back_up_the_only_server(home: Home) -> None:
    home.check_sync()
    assert home.advice() == {ADD_FOLDER, BACK_UP, ADD_SERVER}
    home.type("nas", BACK_UP.replace("DEST", "~/usb --same-disk"))
    assert home.advice() == {ADD_FOLDER, ADD_SERVER}


def add_two_servers(home: Home, page: Recipe) -> None:
    """The second one is invited by a server that has itself joined."""
    assert page.remaining[0].text == ADD_SERVER
    inviting = page.invite("invite --node")
    page.run("accept")
    assert inviting.wait() == 0
    assert home.read("spare", "/Ada/0.txt") == "0.txt"
    home.servers.append("spare")
    home.add_server("attic", through="spare")
    for name in home.servers:
        home.follow_advice_to_add_a_folder(name)
    home.check_healthy()
    assert_mentions(page.run("cluster status"), "nas", "spare", "attic")
    assert "Every file is on 3 servers" in page.run("cluster at-risk")
    page.run("status --check")
    assert home.advice() == set()


def send_a_test_message(home: Home, page: Recipe) -> None:
    nas = home["nas"]
    nas.write("receiver.py", MESSAGE_RECEIVER)
    nas.start(f"{sys.executable} ~/receiver.py", "receiver")
    nas.wait_until(lambda: "\n" in nas.log("receiver"))
    page.replies |= {"Apprise URL:": f"json://127.0.0.1:{nas.log('receiver').strip()}"}
    page.run("notify -")
    assert "This is a test from nas" in nas.log("receiver")
    home.type("nas", "aeorsync notify --off")


def reboot_each_server(home: Home) -> None:
    for name in ("nas", "spare", "attic"):
        home.switch_off(name)
        home.check_sync()
        assert home.advice() == set()
        home.switch_on(name)
        home.check_healthy()
    assert home.advice() == set()

    home.type("attic", "aeorsync service stop node")
    assert home.advice("attic") == {START_SERVER}
    home.type("attic", START_SERVER)
    home.check_healthy()


def lose_the_first_server(home: Home, page: Recipe) -> None:
    home.switch_off("nas")
    home.check_sync()
    assert home.advice() == set()
    [link] = re.findall(r"https://\S+/console/", page.run_inline("aeorsync console"))
    assert home["laptop"].http_status(link) == 200
    for name in ("laptop", "spare"):
        person = f"guest-of-{name}"
        home.sign_in_new_computer(person, home[name].aeorsync(f"invite --person {person} --new"))
    home.type("attic", "aeorsync backup init ~/usb --same-disk")
    assert home["attic"].run("aeorsync backup get ~/usb /Ada/0.txt -o -").stdout == "0.txt"


def replace_the_first_server(home: Home, page: Recipe) -> str:
    """Add a server with the same name and address. Return the output of ``cluster remove``."""
    home["nas"].home.rename(home["nas"].home.with_name("lost"))
    home.internet.add_machine("nas", "home", NAS)
    home.add_server("nas", through="attic")
    home.follow_advice_to_add_a_folder("nas")
    home.check_sync()
    assert home.advice() == set()
    page.replies |= {"stolen? [Y/n]": "y"}
    removal = page.run("cluster remove")
    home.check_healthy()
    assert home.advice() == set()
    return removal


def replace_the_keys(home: Home, removal: str) -> None:
    old_key = home["spare"].read(".local/share/aeorsync/root.key")
    assert old_key
    assert "aeorsync key rotate" in advised_commands(removal)
    rotated = home.type("spare", "aeorsync key rotate")
    assert advised_commands(rotated) == {"aeorsync login", "aeorsync devices list"}
    assert "laptop" in home.type("spare", "aeorsync devices list")
    for name, command in (("nas", "aeorsync login"), ("attic", LOG_IN)):
        assert home.advice(name) == {LOG_IN}
        home.type(name, command)
        assert home[name].http_status("https://localhost:6830/files/", old_key.strip()) == 401
    home.check_healthy()
    assert home.advice() == set()


def retire_a_server(home: Home, page: Recipe) -> None:
    page.replies |= {"its service? [Y/n]": "y"}
    page.run("cluster leave")
    home.switch_off("spare")
    spare = home.internet.reboot(home["spare"], "home", ADDRESSES["spare"])
    assert spare.run("systemctl --user is-active aeorsync-node").stdout == "inactive\n"
    home.check_healthy()
    assert home.advice() == set()
    assert [home.read(name, "/Ada/0.txt") for name in home.servers] == ["0.txt"] * 2
    assert home.advice("spare") == set()
    home.add_server("spare", through="nas")
    home.check_healthy()
