"""The nodes of one run of the whole-product test, and the accounts that run commands on them."""

import json
import os
import subprocess
import sys
import unicodedata
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import httpx

from aeorsync import AeorError, Client
from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.node.storage.data_folder import DataFolder
from tests.support.api.apps import approve_app
from tests.support.commands.command_runner import CommandRunner
from tests.support.commands.machines import accept
from tests.support.loopback.ports import free_port
from tests.support.networks import NO_MULTICAST
from tests.support.nodes import processes as nodes
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess
from tests.support.processes.patches import patched
from tools.folders.trees import Seen, digest, look_at_server
from tools.product.scripts import DENIED, NEWEST, TOP, parent_of

PASSPHRASE: Final = "correct horse battery staple"
_COMMAND_TIMEOUT_S: Final = 120
_LIMITS: Final = httpx.Limits(keepalive_expiry=1)
"""A connection is not reused at the moment when the node closes it as idle."""
_ALWAYS_OVERTAKE: Final = """
import asyncio
from aeorsync.node.cluster.overtaking import pull, start
from aeorsync.node.cluster.pull import cycle

async def apply_late(context, entries):
    await asyncio.sleep(0.1 if entries else 0)
    return await pull.apply_entries(context, entries)

cycle.apply_entries = apply_late
start.CHECK_INTERVAL_S = start.LONG_S = 0.005
"""
"""Delays every cycle, so that each change that may overtake it does."""


class Account:
    """A home directory and an API key, with which someone runs ``aeorsync``.

    Attributes:
        node: The node that its commands reach.
        url: The URL that it names in commands.
        program: The words that start ``aeorsync``.
    """

    def __init__(
        self,
        home: Path,
        node: NodeProcess,
        key: str,
        ca_file: Path | None,
        runner: CommandRunner | None = None,
    ) -> None:
        """Without a runner, each command gets a new process."""
        self._run = runner.run if runner else partial(subprocess.run, capture_output=True)
        self.home, self.node, self.key, self.url = home, node, key, node.url
        self.program = [sys.executable, "-m", "aeorsync"]
        home.mkdir(parents=True, exist_ok=True)
        self.environment = {
            **os.environ,
            "HOME": str(home),
            "XDG_CONFIG_HOME": str(home / "config"),
            "XDG_STATE_HOME": str(home / "state"),
            "XDG_CACHE_HOME": str(home / "cache"),
            "AEORSYNC_URL": node.url,
            "AEORSYNC_KEY": key,
            "AEORSYNC_CLUSTER_CA": str(ca_file or ""),
        }

    def rely_on_login(self) -> None:
        """Let commands take the URL, the key and the CA from the stored login."""
        for name in ("AEORSYNC_URL", "AEORSYNC_KEY", "AEORSYNC_CLUSTER_CA"):
            del self.environment[name]

    def run(
        self, *words: object, stdin: bytes = b"", cwd: Path | None = None, **more: str
    ) -> subprocess.CompletedProcess:
        return self._run(
            [*self.program, *map(str, words)],
            input=stdin,
            cwd=cwd or self.home,
            env=self.environment | more,
            timeout=_COMMAND_TIMEOUT_S,
            umask=0o022,
        )

    def require(self, *words: object, **more: Any) -> bytes:
        """Run a command that must succeed, and return its output."""
        done = self.run(*words, **more)
        assert done.returncode == 0, (words, done.stdout, done.stderr)
        return done.stdout

    def json(self, *words: object) -> Any:
        """Run a command that must succeed, and return its JSON output."""
        return json.loads(self.require(*words, "--json"))


class Deployment:
    """One node, or two that replicate, set up with the features of a script.

    Relays need a third node. It has no accounts, and stays with the first node during a cut, so
    the model still has two sides.
    """

    def __init__(
        self, base: Path, features: frozenset[str], stack: ExitStack, runner: CommandRunner | None
    ) -> None:
        self.base, self._stack, self._runner = base, stack, runner
        self._flags = ("--tls", "auto") if features & {"devices", "addresses"} else ()
        self._environment = patched(_ALWAYS_OVERTAKE) if "overtaking" in features else {}
        first = stack.enter_context(NodeProcess(base / "node0", *self._flags, **self._environment))
        self.nodes = [first]
        self.ca_file = base / "ca.pem" if self._flags else None
        if self.ca_file:
            ca = get_cluster_ca(DataFolder(first.data).read_signing_key())
            self.ca_file.write_text(ca.certificate)
        if "peer" in features:
            self.nodes.append(self._start_peer("node1"))
            nodes.await_peer_connections(*self.nodes)
        self._account_nodes = [*self.nodes]
        if {"peer", "relays"} <= features:
            self.nodes.append(self._start_peer("node2"))
            await_idle(*self.nodes)
        self.is_cut = False
        self._rotates = "rotation" in features
        self._roots: dict[NodeProcess, tuple[object, str]] = {}
        self._trees: dict[tuple[int, str], Seen] = {}
        self._observers = [self.http(node, first.key) for node in self.nodes]
        self._libraries = [*map(self._library, self.nodes)]
        self.root = Account(base / "root", first, first.key, self.ca_file, runner)
        first.post("/files/mkdir", path=TOP)
        if "policies" in features:
            self.root.json("policies", "set", f"{TOP}/{NEWEST}", "--conflicts", "newest")
        if "merging" in features:
            self.root.json("policies", "set", TOP, "--conflicts", "merge")
        self.is_placed = {"placement", "peer"} <= features
        if self.is_placed:
            self.root.json("policies", "set", TOP, "--copies", "1")

    def _library(self, node: NodeProcess) -> Client:
        return self.library(node, self.nodes[0].key)

    def library(self, node: NodeProcess, key: str) -> Client:
        return self.enter(Client(node.url, key, authorities=self.ca_file, patience_s=1))

    def _start_peer(self, name: str) -> NodeProcess:
        first = self.nodes[0]
        pin = ("--fingerprint", first.fingerprint) if self._flags else ()
        return self.enter(
            first.start_peer(self.base / name, *self._flags, *pin, **self._environment)
        )

    def _accept_server(self, name: str) -> NodeProcess:
        """Set up a server with ``accept``, which ends its first sync, and then restart it."""
        first, data, port = self.nodes[0], self.base / name, free_port()
        owner = Account(self.base / f"{name}-owner", first, first.key, None)
        owner.rely_on_login()
        code = first.post("/invitations", is_for_node=True)["code"]
        words = "accept", first.url, code, "-D", str(data), "--port", str(port)
        local = {"XDG_DATA_HOME": str(owner.home), "AEORSYNC_HOST": "127.0.0.1", **NO_MULTICAST}
        with subprocess.Popen(
            [*owner.program, *words, "--no-service", "--json"],
            env=owner.environment | self._environment | local,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        ) as command:
            result = json.loads(command.stdout.readline())
            command.terminate()
        assert result.get("data") == str(data), result
        node = self.enter(NodeProcess(data, *self._flags, port=port, **self._environment))
        node.key = first.key
        return node

    def other_node(self, node: NodeProcess) -> NodeProcess:
        return next(one for one in self.nodes if one is not node)

    def add_node(self) -> list[NodeProcess]:
        """Let a new node join; return all nodes, with the new one last."""
        new = self._accept_server("new-node")
        self.nodes.append(new)
        self._observers.append(self.http(new, self.nodes[0].key))
        self._libraries.append(self._library(new))
        await_idle(*self.nodes)
        assert {len(one.peers()) for one in self.nodes} == {len(self.nodes) - 1}
        return self.nodes

    def account(self, name: str, node: int, *, is_limited: bool) -> Account:
        """Create a key and a home. A limited key may write everything except `DENIED`."""
        if is_limited:
            denied = unicodedata.normalize("NFC", f"{TOP}/{DENIED}")
            made = self.root.json("keys", "create", name, "--write", TOP, "--deny", denied)
        else:
            # A rotation revokes the keys that have no rules.
            rules = {"rules": [{"**": "crudlify"}]} if self._rotates else {}
            body = {"label": name, **rules}
            made = self.observer(self.nodes[0]).post("/auth/keys", json=body).json()
        chosen = self._account_nodes[node % len(self._account_nodes)]
        return Account(self.base / name, chosen, made["key"], self.ca_file, self._runner)

    def person(self, name: str, node: int, *, is_owner: bool) -> Account:
        """Sign in a new person, who owns `TOP` or may edit it. Ada and Cy are administrators."""
        first, is_admin = self.nodes[0], name in {"ada", "cy"}
        login = accept(
            first, None, person=name, sign_in=True, is_admin=is_admin, has_folder=not is_owner
        )
        first.post("/auth/shares", path=TOP, person=name, role="own" if is_owner else "edit")
        key = login.key
        if name == "apps":
            key = approve_app(self.http(first, key).request)
        chosen = self._account_nodes[node % len(self._account_nodes)]
        return Account(self.base / name, chosen, key, self.ca_file, self._runner)

    def http(self, node: NodeProcess, key: str | None, address: str | None = None) -> httpx.Client:
        """Return an HTTP client, which calls from another loopback address if one is given."""
        client = httpx.Client(
            base_url=node.url,
            headers={"Authorization": f"Bearer {key}"} if key else {},
            timeout=60,
            trust_env=False,
            transport=httpx.HTTPTransport(
                verify=node.trust, local_address=address, limits=_LIMITS
            ),
        )
        return self.enter(client)

    def enter(self, context: AbstractContextManager) -> Any:
        """Enter a context that lasts until the end of the run."""
        return self._stack.enter_context(context)

    def observer(self, node: NodeProcess) -> httpx.Client:
        """Return the checker's own client, which has the root key."""
        return self._observers[self.nodes.index(node)]

    def _root_hash(self, node: NodeProcess) -> str:
        """Return a node's root hash. The status is costly, so it is read once for each commit."""
        progress: Any = node.activity().progress
        commit = progress and progress[:2]  # the node's start time and sequence number
        if not commit or node not in self._roots or self._roots[node][0] != commit:
            status = self.observer(node).get("/sync/status").raise_for_status().json()
            self._roots[node] = commit, status["root_hash"]
        return self._roots[node][1]

    def tree(self, node: NodeProcess) -> Seen:
        """Return a node's files as of one moment, although a watching client may be writing."""
        client = self.observer(node)
        while (node.port, root := self._root_hash(node)) not in self._trees:
            try:
                seen = look_at_server(client, TOP)
            except httpx.HTTPStatusError:
                if self._root_hash(node) == root:
                    raise
            else:
                if self._root_hash(node) == root:
                    self._trees[node.port, root] = seen
        return self._trees[node.port, root]

    def mode_of(self, node: NodeProcess, path: str) -> str | None:
        """Return the mode that a node lists for a file, such as ``600``."""
        listed = self.observer(node).get(quote(f"/files{TOP}/{parent_of(path)}")).json()
        modes = {item["path"]: item.get("mode") for item in listed.get("items", ())}
        return modes.get(f"{TOP}/{path}")

    def can_read(self, node: NodeProcess, content: str, path: str) -> bool:
        """Whether the history of a path lists a content, and the node serves its bytes."""
        client, full = self._libraries[self.nodes.index(node)], f"{TOP}/{path}"
        try:
            return any(
                digest(client.read(one.path or full, version=one.id)) == content
                for one in client.history(full, 1000).versions
                if one.content_hash == content
            )
        except AeorError:
            return False

    def hash_of(self, node: NodeProcess, path: str, version: str) -> str:
        """Return the content hash of a version in the history of a path."""
        history = self._libraries[self.nodes.index(node)].history(f"{TOP}/{path}", 1000)
        return next((one.content_hash for one in history.versions if one.id == version), version)

    def await_replication(self) -> None:
        """Wait until the nodes that can reach each other have the same tree."""
        connected = self._first_side if self.is_cut else self.nodes
        if len(connected) > 1:
            nodes.wait_until(lambda: len({*map(self._root_hash, connected)}) == 1)

    @property
    def _first_side(self) -> list[NodeProcess]:
        """The nodes that a cut separates from the second node."""
        return [self.nodes[0], *self.nodes[2:]]

    def set_cut(self, *, is_cut: bool) -> None:
        if len(self.nodes) > 1 and is_cut != self.is_cut:
            for node in self._first_side:
                nodes.pause(node, self.nodes[1], is_paused=is_cut)
            self.is_cut = is_cut
            if not is_cut:
                nodes.await_peer_connections(*self.nodes)

    def restart(self, node: NodeProcess) -> None:
        node.flags = self._flags  # it has joined already
        node.restart()
        if len(self.nodes) > 1 and not self.is_cut:
            nodes.await_peer_connections(*self.nodes)

    def rotate_key(self) -> None:
        """Rotate the signing key of all nodes, and give the checker the new root key."""
        first, *others = self.nodes
        first.rotate_key(*(f"--keep={node.node_id}" for node in others))
        for node in others:
            node.key = first.key
        self._observers = [self.http(node, first.key) for node in self.nodes]
        self._libraries = [*map(self._library, self.nodes)]
        self.root = Account(self.root.home, first, first.key, self.ca_file, self._runner)
        if others:
            nodes.await_peer_connections(*self.nodes)

    def stored_bytes(self) -> bytes:
        """Return the contents of all files in the nodes' data folders, and of their logs."""
        found = []
        for node in self.nodes:
            for file in (node.log_file, *node.data.rglob("*")):
                try:
                    # The space reserve is large, and has no content.
                    if file.is_file() and "reserve" not in file.name:
                        found.append(file.read_bytes())
                except FileNotFoundError:
                    continue  # garbage collection has just removed it
        return b"".join(found)
