"""Runs every command on Windows against Linux nodes.

Starting Windows Python is slow, so one process runs all commands that end by themselves.
"""

import json
import shlex
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path

import pytest

from aeorsync import Client
from aeorsync.config.settings import Exit
from tests.support.commands.catalog import COMMANDS
from tests.support.loopback.ports import REFUSING_URL
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.windows.wine import WindowsUser

NOT_RUN_HERE = {
    "test_autostart.py runs it": (
        *("invite", "accept", "service start", "service stop", "service remove"),
    ),
    "test_desktop.py runs it": ("desktop open",),
    "test_node.py runs it": ("start",),
    "test_file_commands.py runs it": ("shell",),
    "test_install_and_first_use.py runs it": ("check-system",),
}
PASSPHRASE = "pässword 🙂"
_RUN_COMMANDS = """
    import io, json, os, sys
    from aeorsync.system import terminal
    terminal.prepare_process()
    from aeorsync.cli.run import run

    requests, replies = sys.stdin.buffer, sys.stdout
    for line in requests:
        words, variables = json.loads(line)
        os.environ.update(variables)
        sys.stdin = io.TextIOWrapper(io.BytesIO())
        out, err = sys.stdout, sys.stderr = [
            io.TextIOWrapper(io.BytesIO(), "utf-8", newline="", write_through=True) for _ in "12"
        ]
        try:
            code = run(words, "aeorsync")
        except SystemExit as end:
            code = end.code or 0
        finally:
            sys.stdout, sys.stderr = replies, sys.__stderr__
        texts = [stream.buffer.getvalue().decode() for stream in (out, err)]
        print(json.dumps([code, *texts]), file=replies, flush=True)
"""


class Commands:
    """Runs command lines in one Windows process, and remembers which commands have run."""

    def __init__(self, windows: WindowsUser) -> None:
        self.seen: set[str] = set()
        self.variables = {"COLUMNS": "200", "AEORSYNC_PASSPHRASE": PASSPHRASE}
        self._program = windows.start_python(_RUN_COMMANDS)

    def __call__(
        self, line: str, shows: str = "", code: int = 0, meanwhile: Callable[[], object] = bool
    ) -> str:
        """Run a command, check its exit code and output, and return its standard output."""
        program, words = self._program, shlex.split(line.replace("\\", "\\\\"))
        self.seen |= {" ".join(words[:length]) for length in (1, 2, 3)} & COMMANDS.keys()
        earlier = program.stdout.count("\n")
        program.process.stdin.write(json.dumps([words, self.variables]).encode() + b"\n")
        program.process.stdin.flush()

        def has_replied() -> bool:
            assert program.is_running, program.stderr
            meanwhile()
            return program.stdout.count("\n") > earlier

        wait_until(has_replied, 120)
        actual, out, err = json.loads(program.stdout.splitlines()[-1])
        assert (actual, shows in out + err) == (code, True), f"{line}\n{out}{err}"
        return out


@pytest.fixture
def client(node: NodeProcess) -> Iterator[Client]:
    with Client(node.url, node.key) as connected:
        yield connected


def test_every_command_works_on_windows_or_is_listed_with_a_reason(
    node: NodeProcess, client: Client, windows: WindowsUser, tmp_path: Path
) -> None:
    run = Commands(windows)
    log_in_beside_undecryptable_keys(run, node, windows.local_app_data)
    change_and_read_files(run, client, windows.home)
    use_history(run, client)
    resolve_conflicts(run, node, client, windows.home)
    release_and_forget(run, node, client, windows.home)
    manage_private_folders(run, node, client, windows.home)
    run(f"mount {node.url}/docs mounted", "WebDAV", Exit.CONFIG)
    run("mount status", "Nothing is mounted")
    manage_access(run, node)
    manage_devices_and_addresses(run, tmp_path / "tls")
    manage_cluster(run, node, tmp_path / "other")
    maintain_data_folder(run, windows.home)
    run("logout", "removed profile default")

    listed = {name for names in NOT_RUN_HERE.values() for name in names}
    assert COMMANDS.keys() - run.seen == listed


def log_in_beside_undecryptable_keys(run: Commands, node: NodeProcess, app_data: Path) -> None:
    file = app_data / "aeorsync/profiles.json"
    file.parent.mkdir()
    old, here = ({"url": url, "key": "dpapi:AAAA"} for url in (REFUSING_URL, node.url))
    file.write_text(json.dumps({"profiles": {"default": old, "work": here}}))
    advice = f"login {node.url} --profile work"
    run("ls --profile work", advice, Exit.CONFIG)
    run(f"login {node.url} --key {node.key}", "logged in")
    stored = json.loads(file.read_text())["profiles"]
    assert [one for name, one in sorted(stored.items()) if name != "default"] == [old, here]
    run(f"{advice} --key {node.key}", "logged in")
    run("ls --profile work")


def change_and_read_files(run: Commands, client: Client, home: Path) -> None:
    (home / "Zoë.txt").write_bytes(b"annual report\n")
    run("mkdir /docs/empty")
    run(r"put .\Zoë.txt /docs/")
    run("cp /docs/Zoë.txt /docs/copy")
    run("mv /docs/copy /docs/a:b")
    run("ln a:b /docs/link")
    run("cat /docs/link", "annual report\n")
    run("ls -l /docs", "a:b")
    run("tree /docs", "empty")
    run("stat /docs/Zoë.txt", "text/plain")
    run("du /docs --json", '"size": 31')
    assert run("find /docs --glob *.txt --newer yesterday").split() == ["/docs/Zoë.txt"]
    wait_until(lambda: "/docs/Zoë.txt" in run("search annual"), 120)
    run("hash Zoë.txt", client.stat("/docs/Zoë.txt").content_hash)
    run(r"get /docs/a:b -o down\copy")
    assert (home / "down/copy").read_bytes() == b"annual report\n"
    paths = (f"/new/x{number}" for number in count())
    run("events --prefix /new --count 1", "/new/x", meanwhile=lambda: client.put(next(paths), b""))


def use_history(run: Commands, client: Client) -> None:
    client.put("/past/plan", b"one\n")
    first = client.stat("/past/plan").version
    run("snapshots create monday")
    run("snapshots list", "monday")
    client.put("/past/plan", b"two\n")
    run("history /past/plan --json", first)
    run("history /past --commands", "aeorsync ")
    run("diff /past/plan", "+two")
    run(f"restore /past/plan --version {first}")
    assert client.read("/past/plan") == b"one\n"
    run("rm -r /past -y")
    run("ls --deleted /past", "plan")
    run("restore /past -y")
    client.put("/past/plan", b"three\n")
    run("snapshots restore monday --path past/plan")
    assert client.read("/past/plan") == b"one\n"
    run("snapshots delete monday -y")
    run("fork create trial")
    run("put Zoë.txt /past/ --fork trial")
    run("fork changes trial", "Zoë.txt")
    run("fork promote trial")
    run("fork create unused")
    run("fork list", "unused")
    run("fork abandon unused -y")
    run("purge /past/plan -y")
    assert [one.name for one in client.list("/past")] == ["Zoë.txt"]


def resolve_conflicts(run: Commands, node: NodeProcess, client: Client, home: Path) -> None:
    client.put("/team/plan.txt", b"base\n")
    run(f"sync team {node.url}/team")
    client.put("/team/plan.txt", b"theirs\n")
    (home / "team/plan.txt").write_bytes(b"my own\n")
    run(f"sync team {node.url}/team", "conflict", Exit.CONFLICTS)
    run("conflicts list", "/team/plan.txt")
    run(r"conflicts show .\team\plan.txt", "/team/plan.txt")
    run("conflicts diff /team/plan.txt", "theirs")
    run(r"conflicts resolve .\team\plan.txt")
    assert client.read("/team/plan.txt") == (home / "team/plan.txt").read_bytes()
    assert "plan.txt" not in run("conflicts list")
    run("conflicts undo /team/plan.txt")
    run("conflicts list", "/team/plan.txt")
    run("conflicts resolve /team/plan.txt --pick newest")
    client.put("/team/both.txt", b"theirs\n")
    (home / "team/both.txt").write_bytes(b"my own\n")
    run(f"sync team {node.url}/team", "conflict", Exit.CONFLICTS)
    run("conflicts keep-both /team/both.txt --name other.txt")
    run(f"sync team {node.url}/team")
    kept = {(home / "team" / name).read_bytes() for name in ("both.txt", "other.txt")}
    assert kept == {b"theirs\n", b"my own\n"}
    client.put("/team/lines.txt", b"a\r\nb\r\nc\r\n")
    run(f"sync team {node.url}/team")
    client.put("/team/lines.txt", b"A\r\nb\r\nc\r\n")
    (home / "team/lines.txt").write_bytes(b"a\r\nb\r\nmine\r\n")
    run(f"sync team {node.url}/team", "conflict", Exit.CONFLICTS)
    run(r"conflicts merge .\team\lines.txt", "merged")
    run(f"sync team {node.url}/team")
    assert (home / "team/lines.txt").read_bytes() == b"A\r\nb\r\nmine\r\n"


def release_and_forget(run: Commands, node: NodeProcess, client: Client, home: Path) -> None:
    for name in "abcd":
        client.put(f"/held/{name}", name.encode())
    run(f"sync held {node.url}/held")
    run(r"history .\held\a", "current")
    for name in "bcd":
        (home / "held" / name).unlink()
    run(f"sync held {node.url}/held --max-delete 1", "sync release", Exit.MASS_DELETION)
    run("sync status held", "held", Exit.MASS_DELETION)
    assert client.exists("/held/b")
    run("sync release held --delete-remote")
    run(f"sync held {node.url}/held --max-delete 1")
    assert [one.name for one in client.list("/held")] == ["a"]
    run(r"restore .\held\b")
    run(f"sync held {node.url}/held")
    assert (home / "held/b").read_bytes() == b"b"
    run("sync forget held")
    assert "held" not in run("sync status")


def manage_private_folders(run: Commands, node: NodeProcess, client: Client, home: Path) -> None:
    client.put("/diary/Zoë.txt", b"secret")
    run(f"sync diary {node.url}/diary")
    run("private convert diary /diary -y")
    run("cp /diary/Zoë.txt /diary/copy.txt")
    run("mv /diary/copy.txt /diary/moved.txt")
    run("rm /diary/moved.txt")
    run("restore /diary/moved.txt")
    run("stat /diary/moved.txt", "text/plain")
    run("private path /diary/Zoë.txt", "/diary.private/")
    run("private invite /diary --name Bob")
    run("private list /diary", "Bob")
    run("private remove /diary Bob -y")
    assert "Bob" not in run("private list /diary")
    run.variables["AEORSYNC_NEW_PASSPHRASE"] = "the second passphrase"
    run("private passphrase /diary")
    run.variables["AEORSYNC_PASSPHRASE"] = "the second passphrase"
    run.variables["AEORSYNC_NEW_PASSPHRASE"] = PASSPHRASE
    run("private renew /diary -y")
    run.variables["AEORSYNC_PASSPHRASE"] = PASSPHRASE
    assert client.private("/diary", passphrase=PASSPHRASE).read("/diary/moved.txt") == b"secret"
    run(f"sync diary {node.url}/diary", "sync forget", Exit.FOLDER_GONE)
    run("sync forget diary")
    run(f"sync diary {node.url}/diary --private")
    run("get /diary.private -o encrypted")
    run("private decrypt encrypted -o decrypted")
    for folder in ("diary", "decrypted"):
        assert (home / folder / "moved.txt").read_bytes() == b"secret"
    run("sync forget diary")
    run("private unmark diary -y", "may be uploaded unencrypted")
    run("put diary /plain")
    assert client.read("/plain/Zoë.txt") == b"secret"


def manage_access(run: Commands, node: NodeProcess) -> None:
    run("share /docs --days 1", "http")
    run("share --list", "/docs")
    run("users add ada --write docs --with-key laptop")
    run("users set ada --email ada@example.org")
    run("users list", "ada")
    run("users remove ada -y")
    run("keys create guest --read docs --days 1", "aeor_k_")
    run("keys resume guest", code=Exit.NODE_REFUSED)
    run("keys rename guest visitor")
    run("keys revoke visitor -y")
    run("keys list --revoked", "visitor")
    run("policies set /docs --keep-versions 365d")
    run("policies list", "/docs")
    run("policies diverged", "No changes")
    run("policies remove /docs", "no longer has a policy")
    run("console --no-open", node.url)
    run("service status", "sync: not installed")


def manage_devices_and_addresses(run: Commands, data: Path) -> None:
    with NodeProcess(data, "--tls", "auto") as node:
        run(f"login {node.url} --key {node.key} --fingerprint {node.fingerprint} --profile tls")
        run("mkdir /notes --profile tls")
        address = f"https://localhost:{node.port}"
        run(f"addresses add {address} --profile tls")
        run("addresses list --profile tls", address)
        run(f"addresses try {address} --profile tls")
        run(f"addresses remove {address} --profile tls")
        run("addresses map --profile tls", "off")
        run("addresses public --profile tls", "off")
        run("notify --profile tls", "off")
        run("password --profile tls", "not signed in as a person", Exit.NODE_REFUSED)
        run(f"add {shlex.quote(str(data.with_name('added')))} /notes --no-service --profile tls")
        run(f"remove {shlex.quote(str(data.with_name('added')))}")
        code = node.post("/invitations", path="/notes", may_write=True)["code"]
        run(f"login {node.url} --key {code} --profile device", "logged in")
        [device] = json.loads(run("devices list --json --profile tls"))["items"]
        run("devices release --profile tls", "holds nothing", Exit.NOT_FOUND)
        run(f"devices revoke {shlex.quote(device['name'])} -y --profile tls")
        run("ls /notes --profile device", code=Exit.NODE_REFUSED)


def manage_cluster(run: Commands, node: NodeProcess, data: Path) -> None:
    run("status", node.url)
    run("top", "needs a terminal", Exit.USAGE)
    run("cluster info", node.url)
    run("cluster at-risk --json", "more_on")
    run("certificates list", str(node.port))
    run("certificates authority", "BEGIN CERTIFICATE")
    run("peers decide keep", "nothing to decide", Exit.FAILED)
    with NodeProcess(data, "--name", "nas") as other:
        run(f"cluster join {node.url} --join-token {node.key} --url {other.url} --key {other.key}")
        wait_until(lambda: "nas" in run("cluster status"), 120)
        run("peers list", "nas")
        run("peers set nas --label attic", "attic")
        for command in ("peers pull", "peers push", "cluster pull", "cluster sync"):
            run(f"{command} attic")
        run("cluster push records attic")
        run("trigger", str(other.node_id))
        run("cluster peer set-role nas readonly")
        run("peers remove attic", "is removed")
        run(f"peers add {other.url} --label cellar", "cellar")
        run("cluster peer remove cellar", "is removed")
        run(f"cluster peer add {other.url} --label garage", "garage")
        run(f"cluster push config {other.url} --join-token {node.key}", "is in this cluster")
        run(f"cluster leave --stay --url {other.url} --key {node.key}", "stays in the cluster")
        run("certificates revoke nas -y", "is excluded")
        run("cluster remove nas -y", "is removed")


def maintain_data_folder(run: Commands, home: Path) -> None:
    with NodeProcess(home / "data") as stopped, Client(stopped.url, stopped.key) as client:
        client.put("/kept", b"kept")
    run("verify -D data", "no damage")
    run("gc -D data", "examined")
    run("backup init copy -D data --same-disk --manual", "up to date")
    run("backup run copy -D data", "up to date")
    run("backup ls copy", "kept")
    run("backup history copy /kept", "current")
    run("backup get copy /kept -o -", "kept")
    run("export -D data backup")
    run("import -D restored backup", "1 of them new")
    run("key export -D data -o cluster.key")
    run("key import cluster.key -D restored -y", "has the signing key")
    run("key rotate -D data -y", "this node: has the new key")
    run("emergency-reset -D data -y", "aeor_k_")
    run("leave -D data -y", "has left")
    run("move -D data --to ./larger")
    run("backup restore copy -D larger -y --no-service")
    run("verify -D larger", "no damage")


def test_watch_syncs_a_private_folder_in_both_directions(
    node: NodeProcess, client: Client, windows: WindowsUser
) -> None:
    windows.use_node(node)
    client.make_private("/watched", passphrase=PASSPHRASE)
    private, folder = client.private("/watched", passphrase=PASSPHRASE), windows.home / "watched"
    private.put("/watched/first", b"first")
    words = ("sync", folder, f"{node.url}/watched", "--watch", "--private")
    watcher = windows.start(*words, AEORSYNC_PASSPHRASE=PASSPHRASE)
    wait_until((folder / "first").exists, 120)
    (folder / "Zoë.txt").write_bytes(b"up")
    private.put("/watched/second", b"down")
    wait_until(lambda: private.exists("/watched/Zoë.txt") and (folder / "second").exists(), 120)
    assert (folder / "second").read_bytes() == b"down"
    wait_until(lambda: private.read("/watched/Zoë.txt") == b"up")
    assert watcher.ctrl_c() in {Exit.OK, Exit.INTERRUPTED}, watcher.output
