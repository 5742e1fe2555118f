"""Makes a sample of all that a version of aeorsync stores, by using it; see README.md beside this.

    cd CHECKOUT-OF-THAT-VERSION
    export PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=.
    .venv/bin/python .../tests/samples/make.py SAMPLE.tar.xz [KIND]

Two nodes of that version, an AeorDB node and folder clients work with each other on loopback. Then
the first node is asked what it has; today's code has to give the same answers. With a second
argument, the sample is of one node with a private folder, a search index, a shared store,
mounts, a home, a household, a folder that has followed a rename, or a pending rotation.
"""

import json
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

import httpx
from blake3 import blake3

from tests.search import samples as documents
from tests.support.aeordb.fake_node import AeorDB, serving
from tests.support.nodes.processes import NodeProcess, is_active, pair, root_of, wait_until
from tests.support.storage import postgres
from tests.support.storage.buckets import S3Server

LARGE = 20 << 20
EXPORTS = (("all",), ("monday", "--snapshot", "monday"), ("since-monday", "--from", "monday"))
GUEST = [{"/notes/**": "-r--l---"}, {"/notes/drafts/**": "crudl---"}]
LISTS = (
    "/files/?depth=-1&limit=1000",
    "/files/?depth=-1&limit=1000&snapshot=monday",
    "/files/?depth=-1&limit=1000&fork=trial",
    "/files/deleted",
    "/sync/conflicts",
    "/versions/snapshots",
    "/versions/forks",
    "/versions/history/notes/plan.txt",
    "/versions/history/notes/gone.txt",
    "/auth/keys",
    "/auth/keys/admin",
    "/system/users",
    "/system/lifecycle",
    "/system/cron",
    "/sync/history?limit=1000",
    "/sync/peers",
    "/sync/members",
)
"""The requests whose responses are recorded."""
SEARCHES = ("harvest", "apples pears", "täglich", "report", "收获", "replaced", "deleted")
PASSPHRASE = "grüne Wiese"
PASSWORD = "correct horse battery"
BUCKET_KEYS = {"AWS_ACCESS_KEY_ID": "sample", "AWS_SECRET_ACCESS_KEY": "sample"}


def main(sample: Path, kind: str = "cluster") -> None:
    """Create the sample as a single archive."""
    makers = cluster, private, search, shared, mounts, home, household, moved, rotation
    make = {maker.__name__: maker for maker in makers}[kind]
    with tempfile.TemporaryDirectory() as temporary:
        base = Path(temporary)
        world = base / "sample"
        world.mkdir()
        facts = make(base, world)
        (world / "facts.json").write_text(json.dumps(facts, indent=1, ensure_ascii=False))
        command = ["tar", "--format=posix", "--sort=name", "--owner=0", "--group=0"]
        command += ["--xattrs", "--xattrs-include=user.aeorsync.*", "-cJf"]
        subprocess.run([*command, str(sample.absolute()), "-C", str(base), "sample"], check=True)


def cluster(base: Path, world: Path) -> dict[str, object]:
    """Store a data folder, its exports and synced folders; return the facts."""
    with pair(base) as (a, b):
        facts = {"url": a.url, "key": a.key, "guest": use(a, b)}
        run(world, "login", a.url, give=f"{a.key}\n")
        follow(world, a)
        sync(world, a)
        facts |= told(a)
        assert a.stop() == 0
    (base / "a").rename(world / "node")
    for name, *some in EXPORTS:
        file = world / f"{name}.aeorsync-export"
        run(world, "export", "-D", str(world / "node"), *some, str(file))
    return facts


def private(base: Path, world: Path) -> dict[str, object]:
    """Store a private folder with its ledger and key, and its node; return the facts."""
    diary = world / "folders/diary"
    (diary / "summer").mkdir(parents=True)
    for name in ("summer/june.txt", "summer/july.txt", "wishes.txt", "torn-out.txt"):
        (diary / name).write_text(f"Dear diary, this is {name}\n")
    (diary / "latest").symlink_to("summer")
    with NodeProcess(base / "node") as node:
        run(world, "login", node.url, give=f"{node.key}\n")
        command = ("sync", str(diary), f"{node.url}/diary")
        run(world, *command, "--private", AEORSYNC_PASSPHRASE=PASSPHRASE)
        (diary / "wishes.txt").write_text("Dear diary, I changed my mind\n")
        (diary / "torn-out.txt").unlink()
        run(world, *command)
        answers = {LISTS[0]: node.request_json("GET", LISTS[0])}
        assert node.stop() == 0
    node.data.rename(world / "node")
    return {"url": node.url, "key": node.key, "passphrase": PASSPHRASE, "answers": answers}


def home(base: Path, world: Path) -> dict[str, object]:
    """Store a home in which the removal of a share has begun, and its node; return the facts."""
    from tests.support.commands.machines import accept  # noqa: PLC0415  # older releases lack it

    folder, config = world / "folders/home", base / "home.toml"
    folder.mkdir(parents=True)
    with NodeProcess(base / "node") as node:
        key = accept(node, None, person="Bo", sign_in=True).key
        for path in ("/Bo/diary.txt", "/Trip/first.txt", "/Trip/second.txt"):
            node.put(path, path.encode())
        node.post("/auth/shares", path="/Trip", person="Bo", role="edit")
        config.write_text(f'[[sync]]\nlocal = "{folder}"\nremote = "{node.url}/Bo"\nhome = true\n')
        command = ("sync", "--all", "--config", str(config))
        run(world, *command, AEORSYNC_KEY=key)
        (folder / "Shared with me/Trip/first.txt").unlink()
        run(world, *command, AEORSYNC_KEY=key)
        assert node.stop() == 0
    node.data.rename(world / "node")
    return {"url": node.url, "key": key, "answers": {}}


def household(base: Path, world: Path) -> dict[str, object]:
    """Store a node with three people, its backup and Bo's home; return the keys and the link."""
    from aeorsync import Client  # noqa: PLC0415
    from tests.support.commands.machines import accept  # noqa: PLC0415  # older releases lack it

    folder, config = world / "folders/home", base / "home.toml"
    folder.mkdir(parents=True)
    with NodeProcess(base / "node", "--name", "nas") as node:
        keys = {
            person: accept(node, None, person=person, sign_in=True).key
            for person in ("Ada", "Bo", "Cy")
        }
        with node.client(keys["Bo"]) as bo:
            ask(bo, "PUT", "/auth/password", password=PASSWORD)
            # Bo's file enters the chunk index first. A rebuilt index begins with Ada's files.
            put(bo, "Bo/homework.txt", b"seven times eight\n")
            index_chunks(bo)
        link = share_a_trip(node, keys["Ada"])
        run(world, "users", "set", "Bo", "--deny", "/Ada/Trip/secret", *node.client_flags)
        node.put("/Photos/beach.jpg", bytes(range(256)) * 2000)
        node.post("/auth/shares", path="/Photos", person="everyone", role="edit")
        with Client(node.url, keys["Cy"]) as cy:
            cy.make_private("/Cy/diary", passphrase=PASSPHRASE)
            cy.private("/Cy/diary", passphrase=PASSPHRASE).put(
                "/Cy/diary/may.txt", b"Dear diary\n"
            )

        config.write_text(f'[[sync]]\nlocal = "{folder}"\nremote = "{node.url}/Bo"\nhome = true\n')
        run(world, "sync", "--all", "--config", str(config), codes=(30,), AEORSYNC_KEY=keys["Bo"])
        for key in keys.values():
            with node.client(key) as person:
                index_chunks(person)
        # Without --manual, the node of a test would try to update the backup at its former path.
        backup = ("backup", "init", str(world / "backup"), "--same-disk", "--manual")
        run(world, *backup, "-D", str(node.data))
        now_ms = int(time.time() * 1000)
        assert node.stop() == 0
    node.data.rename(world / "node")
    return {
        "url": node.url,
        "key": node.key,
        "people": keys,
        "link": link,
        "now_ms": now_ms,
        "answers": {},
    }


def share_a_trip(node: NodeProcess, key: str) -> str:
    """Create and share Ada's files, with a conflict and a deletion. Return the link's URL path."""
    with node.client(key) as ada:
        put(ada, "Ada/taxes.txt", b"only for Ada\n")
        put(ada, "Ada/Trip/plan.txt", b"leave on Friday\n")
        put(ada, "Ada/Trip/days/monday.txt", b"the museum\n")
        put(ada, "Ada/Trip/secret/gift.txt", b"a kite for Bo\n")
        put(ada, "Ada/Trip/hotel.txt", b"by the sea\n")
        put(ada, "Ada/Trip/hotel.txt", b"in the hills\n", X_AeorSync_Base='""')
        put(ada, "Ada/old/letter.txt", b"deleted by mistake\n")
        ada.delete("/files/Ada/old/letter.txt").raise_for_status()
        ask(ada, "POST", "/auth/shares", path="/Ada/Trip", person="Bo", role="edit")
        ask(ada, "POST", "/auth/shares", path="/Ada/Trip", person="Cy", role="view")
        link = ask(ada, "POST", "/auth/keys", public_link={"path": "/Ada/Trip/days"})
    return httpx.URL(link["url"]).path


def index_chunks(person: httpx.Client) -> None:
    """Make the node index a person's files, by requesting a chunk that no diff has listed."""
    ask(person, "POST", "/sync/chunks", hashes=["0" * 64])


def moved(base: Path, world: Path) -> dict[str, object]:
    """Store a folder that has followed a rename of its path, and its node; return the facts."""
    folder = world / "folders/trip"
    folder.mkdir(parents=True)
    for name in ("plan.txt", "tickets.txt"):
        (folder / name).write_text(name)
    with NodeProcess(base / "node") as node:
        run(world, "login", node.url, give=f"{node.key}\n")
        command = ("sync", str(folder), f"{node.url}/trip")
        run(world, *command)
        run(world, "mv", "/trip", "/rome")
        run(world, *command)
        assert node.stop() == 0
    node.data.rename(world / "node")
    return {"url": node.url, "key": node.key, "answers": {}}


def rotation(base: Path, world: Path) -> dict[str, object]:
    """Store a node with a pending rotation, and a peer that was away; return the keys."""
    from tests.support.nodes.idle import await_idle  # noqa: PLC0415  # older releases lack it

    with (
        NodeProcess(base / "lost", "--name", "lost") as lost,
        lost.start_peer(base / "node", "--name", "nas") as node,
        lost.start_peer(base / "away", "--name", "away") as away,
    ):
        lost.put("/plan.txt", b"leave on Friday\n")
        await_idle(lost, node, away)
        assert (away.stop(), lost.stop()) == (0, 0)
        # A frozen node holds the lock of its data folder, so the command leaves the rest to it.
        node.process.send_signal(signal.SIGSTOP)
        choice = ("--lost", "lost", "--keep", "away", "--wait", "0", "--yes", "--json")
        report = run(world, "key", "rotate", "-D", str(node.data), *choice, codes=(31,))
        node.kill()
    node.data.rename(world / "node")
    away.data.rename(world / "away")
    return {"key": json.loads(report)["root_key"], "old_key": lost.key, "answers": {}}


def mounts(base: Path, world: Path) -> dict[str, object]:
    """Store a plain and a private mount with unsent changes, and their node; return the facts."""
    from aeorsync import Client  # noqa: PLC0415
    from tests.support.folders.mounted import MountProcess  # noqa: PLC0415  # older releases lack it

    with NodeProcess(base / "node") as node, ExitStack() as stack:
        client = stack.enter_context(Client(node.url, node.key))
        client.make_private("/private", passphrase=PASSPHRASE)
        private_folder = client.private("/private", passphrase=PASSPHRASE)
        running = []
        for name, server in (("plain", client), ("private", private_folder)):
            for file in ("online", "pinned", "edited", "deleted"):
                server.put(f"/{name}/{file}.txt", f"{name} {file}\n".encode())
            url = f"{node.url}/{name}"
            mount = MountProcess(world / name, url, node.key, AEORSYNC_PASSPHRASE=PASSPHRASE)
            running.append(stack.enter_context(mount))
            for file in ("pinned.txt", "edited.txt"):
                mount.run("mount", "pin", mount.path / file)
        assert node.stop() == 0
        for mount in running:
            (mount.path / "edited.txt").write_text("edited offline\n")
            (mount.path / "deleted.txt").unlink()
            mount.stop()
    for log in world.glob("*/mount.log"):
        log.unlink()
    node.data.rename(world / "node")
    return {"url": node.url, "key": node.key, "passphrase": PASSPHRASE, "answers": {}}


def search(base: Path, world: Path) -> dict[str, object]:
    """Store a data folder with a complete search index; return the facts."""

    def await_index(texts: int) -> None:
        wait_until(lambda: node.get("/search", q="harvest")["indexed"] == 1)
        wait_until(lambda: node.get("/sync/status")["search"]["texts"] == texts)

    with NodeProcess(base / "node") as node:
        # These leave gaps in the row ids, which a rebuilt index does not have.
        node.put("/gone.txt", b"a deleted harvest")
        node.put("/plan.txt", b"a replaced harvest")
        await_index(2)
        node.delete("/gone.txt")
        node.put("/plan.txt", b"the harvest of apples and pears")
        node.put("/copy.txt", b"the harvest of apples and pears")
        node.put("/long.md", b"apples " * 5000 + b"and at last the harvest")
        node.put("/languages.txt", "täglich 今年的收获很好".encode())
        node.put("/office/report.odt", documents.odt("a good harvest"))
        node.put("/office/letter.docx", documents.docx("pears, and a late harvest"))
        node.put("/office/broken.odt", b"no document")
        node.put("/harvest.jpg", b"\xff\xd8\xff\0")
        await_index(6)
        paths = [f"/search?q={quote(words)}" for words in SEARCHES]
        answers = {path: node.request_json("GET", path) for path in paths}
        assert node.stop() == 0
    node.data.rename(world / "node")
    return {"key": node.key, "answers": answers}


def shared(base: Path, world: Path) -> dict[str, object]:
    """Store the database dump, bucket and identity file of a shared store; return the facts."""
    with postgres.running_postgres() as database, S3Server(base / "bucket") as bucket:
        flags = ("--store", "shared", "--postgres", database.conninfo, "--s3", bucket.url)
        flags += ("--auth", f"file://{world / 'identity'}", "--name", "shared")
        with NodeProcess(base / "node", *flags, **BUCKET_KEYS) as node, node.client() as client:
            begin(client)
            put(client, "notes/plan.txt", b"the second plan\n")
            client.delete("/files/notes/gone.txt").raise_for_status()
            ask(client, "POST", "/versions/forks", name="trial", base="monday")
            put(client, "notes/plan.txt?fork=trial", b"another plan\n")
            # Enough distinct chunks for a pack, which xz still reduces to one block.
            block = random.Random(1).randbytes(100_000)
            put(client, "packed.bin", b"".join(b"%d" % n + block for n in range(30)))
            facts = {"key": node.key, "guest": allow(client), **told(node)}
            assert node.stop() == 0
        assert bucket.keys("packs/")
        shutil.copytree(base / "bucket", world / "bucket")
        program = shutil.which("pg_dump") or f"{postgres.find_bin_directory()}/pg_dump"
        command = [program, "--inserts", "--no-owner", database.conninfo]
        dump = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    # Without psql's own commands, any client can restore it.
    lines = [line for line in dump.splitlines(keepends=True) if not line.startswith("\\")]
    (world / "database.sql").write_text("".join(lines))
    return facts


def use(a: NodeProcess, b: NodeProcess) -> str:
    """Put a cluster through typical use and return a guest key."""
    with a.client() as here, b.client() as there:
        begin(here)
        put(here, "notes/plan.txt", b"the second plan\n")
        put(there, "notes/from-b.txt", b"from the other node\n")
        equal(a, b)
        here.delete("/files/notes/gone.txt").raise_for_status()

        with apart(a, b):
            put(here, "notes/both.txt", b"edited at the first node\n")
            put(there, "notes/both.txt", b"edited at the second node\n")
            put(here, "notes/kept.txt", b"edited all the same\n")
            there.delete("/files/notes/kept.txt").raise_for_status()
            put(here, "twice/name", b"a file\n")
            put(there, "twice/name/inside", b"in a folder\n")
        equal(a, b)

        ask(here, "POST", "/versions/forks", name="trial", base="monday")
        put(here, "notes/plan.txt?fork=trial", b"another plan\n")
        here.delete("/files/notes/run.sh?fork=trial").raise_for_status()

        guest = allow(here)
        equal(a, b)
        for peer in ask(here, "GET", "/sync/peers")["items"]:
            terms = {"label": "the second", "excludes": ["**/*.tmp"], "bandwidth_limit": 200}
            ask(here, "PATCH", f"/sync/peers/{peer['node_id']}", enabled=False, **terms)
        # Bytes that cannot be compressed; a chunk of more than the smallest size.
        put(here, "noise.bin", random.Random(1).randbytes(70_000))
        return guest


def begin(here: httpx.Client) -> None:
    """Create files of all kinds and a snapshot of them."""
    put(here, "notes/plan.txt", b"the first plan\n")
    put(here, "notes/run.sh", b"#!/bin/sh\necho yes\n", X_AeorSync_Mode="755")
    put(here, "notes/Zoë ☂ 100%.txt", "täglich\n".encode(), X_AeorSync_Mtime="-1500.25")
    put(here, "notes/empty", b"", Content_Type="application/x-nothing")
    put(here, "notes/gone.txt", b"deleted later\n")
    put(here, "notes/both.txt", b"what both began with\n")
    put(here, "notes/kept.txt", b"edited here, deleted there\n")
    put(here, "notes/drafts/one.md", b"# one\n" * 2000)
    put(here, "large/zeros.bin", bytes(LARGE))
    ask(here, "PUT", "/links/notes/latest", target="plan.txt")
    ask(here, "POST", "/files/mkdir", path="/notes/an empty folder")
    ask(here, "POST", "/versions/snapshots", name="monday")


def allow(here: httpx.Client) -> str:
    """Create a user, keys and cluster settings, and return a guest key."""
    ada = ask(here, "POST", "/system/users", username="ada", rules=[{"/notes/**": "crudl---"}])
    ask(here, "POST", "/auth/keys", label="ada's", user_id=ada["user_id"])
    guest = ask(here, "POST", "/auth/keys", label="guest", rules=GUEST, expires_in_days=3650)
    lost = ask(here, "POST", "/auth/keys", label="lost")
    ask(here, "DELETE", f"/auth/keys/{lost['key_id']}")
    ask(here, "PUT", "/system/lifecycle", snapshot_retention={"auto_months": 3})
    cron = {"task_type": "snapshot", "schedule": "30 1 1 1 *", "enabled": False}
    ask(here, "POST", "/system/cron", id="yearly", **cron)
    return str(guest["key"])


def put(client: httpx.Client, path: str, data: bytes, **fields: str) -> None:
    """Store a file."""
    headers = {name.replace("_", "-"): text for name, text in fields.items()}
    answer = client.put(f"/files/{quote(path, '/?=')}", content=data, headers=headers)
    answer.raise_for_status()


def ask(client: httpx.Client, method: str, route: str, /, **body: object) -> dict[str, Any]:
    """Send a request and return the JSON response."""
    answer = client.request(method, route, json=body or None)
    return dict(answer.raise_for_status().json())


def equal(a: NodeProcess, b: NodeProcess) -> None:
    """Wait until both nodes have the same root hash."""
    wait_until(lambda: root_of(a) == root_of(b))


@contextmanager
def apart(*nodes: NodeProcess) -> Iterator[None]:
    """Disable the peer connections between the nodes for the duration of the block."""

    def link(node: NodeProcess, *, enabled: bool) -> None:
        with node.client() as client:
            for peer in client.get("/sync/peers").json()["items"]:
                path = f"/sync/peers/{peer['node_id']}"
                client.patch(path, json={"enabled": enabled}).raise_for_status()

    for node in nodes:
        link(node, enabled=False)
    yield
    for node in nodes:
        link(node, enabled=True)
    wait_until(lambda: all(map(is_active, nodes)))


def sync(world: Path, node: NodeProcess) -> None:
    """Create two synced folders: one in sync, and one whose download was killed."""
    notes, large = world / "folders/notes", world / "folders/large"
    run(world, "sync", str(notes), f"{node.url}/notes", codes=(0, 30))
    (notes / "mine.txt").write_text("from a folder\n")
    run(world, "sync", str(notes), f"{node.url}/notes", codes=(0, 30))
    while not list(large.glob(".aeorsync-tmp-*")):
        command = [sys.executable, "-m", "aeorsync", "sync", str(large), f"{node.url}/large"]
        process = subprocess.Popen(command, env=environment(world))
        while process.poll() is None:
            if any(part.stat().st_size for part in large.glob(".aeorsync-tmp-*")):
                process.send_signal(signal.SIGKILL)
                process.wait()
        (large / "zeros.bin").unlink(missing_ok=True)


def follow(world: Path, node: NodeProcess) -> None:
    """Let an AeorDB node join and sync, then disable its peer connection."""
    with node.client() as client, serving(AeorDB()) as other:
        other.join(node.url, node.key or "", other.url)
        other.peers[0].state = "active"

        def linked() -> dict[str, object]:
            items = client.get("/sync/peers").json()["items"]
            return next(item for item in items if item["address"] == other.url)

        wait_until(lambda: linked()["state"] == "active")
        other.put("/theirs.txt", b"from an AeorDB node")
        for _ in range(3):
            client.post("/sync/trigger").raise_for_status()
            other.tick()
        other.put("/theirs.txt", b"edited by an AeorDB node")
        other.delete("/notes/from-b.txt")
        client.post("/sync/trigger").raise_for_status()
        client.patch(f"/sync/peers/{linked()['node_id']}", json={"enabled": False})
        state = {
            "seed": b64encode(other.seed).decode(),
            "node_id": other.node_id,
            "head": other.head,
            "tree": other.tree,
            "chunks": {name: b64encode(data).decode() for name, data in other.chunks.items()},
            "peer": other.peers[0].__dict__,
        }
        (world / "aeordb.json").write_text(json.dumps(state))


def told(node: NodeProcess) -> dict[str, object]:
    """Record a node's responses and the hashes of all files that it serves."""
    # Tests repeat the requests a minute later and expect the same next run of the hourly task.
    if (left := -time.time() % 3600) < 300:
        time.sleep(left + 5)
    now_ms = int(time.time() * 1000)
    with node.client() as client:
        answers = {path: client.get(path).raise_for_status().json() for path in LISTS}
        paths = {
            f"/files{quote(item['path'])}" for item in answers[LISTS[0]]["items"] if is_file(item)
        }
        for view in ("snapshot=monday", "fork=trial"):
            items = answers[f"{LISTS[0]}&{view}"]["items"]
            paths |= {f"/files{quote(item['path'])}?{view}" for item in items if is_file(item)}
        for item in answers["/sync/conflicts"]["items"]:
            path = f"/sync/conflicts{quote(item['path'])}"
            answers[path] = client.get(path).raise_for_status().json()
            paths |= {version["href"] for version in item["versions"] if version["href"]}
        contents = {
            path: blake3(client.get(path).raise_for_status().content) for path in sorted(paths)
        }
    return {
        "now_ms": now_ms,
        "answers": answers,
        "contents": {path: found.hexdigest() for path, found in contents.items()},
    }


def is_file(item: dict[str, object]) -> bool:
    """Return whether a listing entry is a file."""
    return item["entry_type"] == 2


def run(
    world: Path, *arguments: str, codes: tuple[int, ...] = (0,), give: str = "", **variables: str
) -> str:
    """Run an aeorsync command in a subprocess, and return its output."""
    command = [sys.executable, "-m", "aeorsync", *arguments]
    variables = environment(world) | variables
    done = subprocess.run(
        command, env=variables, input=give, capture_output=True, text=True, check=False
    )
    assert done.returncode in codes, (arguments, done.returncode, done.stdout, done.stderr)
    return done.stdout


def environment(world: Path) -> dict[str, str]:
    """Return the environment of a user whose home directory is in the sample."""
    home = {"XDG_STATE_HOME": str(world / "state"), "XDG_CONFIG_HOME": str(world / "config")}
    return {**os.environ, **home}


if __name__ == "__main__":
    main(Path(sys.argv[1]), *sys.argv[2:])
