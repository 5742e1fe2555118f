"""Simulates an origin that keeps changing files and access while a slow line carries a large file.

All changes are HTTP requests of root to the first node. In addition to the usual checks:

- No key reads content on another node that it never could read on the origin (`readers`).
- Each node that an acknowledgement names has what the request wrote, with all chunks, or has
  versions that replaced it.

Neither check uses the rules of `cluster.overtaking`.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice
from random import Random
from typing import Any, Final

import httpx

from aeorsync.core.auth import tokens
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import TreePath, are_nested
from aeorsync.core.private import layout
from aeorsync.node.cluster.members.version_cleanup import process_purges_periodically
from aeorsync.node.storage.maintenance.purging import PurgeWorker
from aeorsync.node.storage.records.purges import read_purges
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import blocking
from aeorsync.wire.headers import ACK_TIMEOUT, ACKNOWLEDGED_BY, CONSISTENCY_HEADER
from tests.support.timing.virtual_loop import Loop
from tools.simulation.acts import step
from tools.simulation.history import BrokenError, Known, require
from tools.simulation.live import KEY, Live, address
from tools.simulation.mechanisms import Transfers, watch_transfers
from tools.simulation.nodes import Node
from tools.simulation.readers import Leak, Readers
from tools.simulation.small import Schedule, Step, StepRun
from tools.simulation.whole import WHOLE, Whole

LEAK: Final = "a key reads what the origin never showed that key"
PAGE_LEAK: Final = "a cycle of several pages shows what the origin never did"
PURGE_LEAK: Final = "an old version is readable after its purge has arrived"
_READ: Final = "-r--l---"
_NO_ACCESS: Final = "--------"
_ACK_TIMEOUT_S: Final = 20
_COMMIT_TIMEOUT_S: Final = 10.0
_POLL_S: Final = 0.01
_KEY_RECORDS: Final = b"\0api-keys\0"
Reply = dict[str, Any]


class ObservedLive(Live):
    """A running node that carries out purges, and whose readers are checked at each commit."""

    def __init__(self, run: Overtaken, node: Node) -> None:
        super().__init__(node, run.network, run.settings)
        self._run = run

    async def start(self) -> None:
        """Run, as `server` does it."""
        await super().start()
        repository = self.node.repository
        repository.add_commit_listener(lambda _: self._observe())
        self._observe()
        purging = await blocking.run(
            PurgeWorker, repository, self.files.collector, self.node.clock, lambda: None
        )
        self.tasks.append(asyncio.create_task(process_purges_periodically(repository, purging)))

    def _observe(self) -> None:
        try:
            for leak in self._run.readers.observe(self.node, self.accounts):
                self._run.report_leak(self.node, leak)
        except Exception as error:  # noqa: BLE001  # the writer would only log it
            self._run.fail(error)


@dataclass(slots=True)
class Reader:
    """Someone whom the origin has given access.

    Attributes:
        name: The label of the key, and the name of its user.
        key_id: The id of the key.
        user_id: The id of the user whose rules apply; None if the key has its own.
    """

    name: str
    key_id: str
    user_id: str | None = None

    @property
    def rules_url(self) -> str:
        """The path at which root changes the reader's rules."""
        if self.user_id is None:
            return f"/auth/keys/admin/{self.key_id}"
        return f"/system/users/{self.user_id}"


class Overtaken(Whole):
    """One run in which only the first node is changed.

    Attributes:
        origin: That node.
        readers: The check of what keys can read.
        people: The readers, by the number that the schedule gives them.
        level: The consistency level that the requests of the current step ask for.
    """

    def __init__(self, schedule: Schedule, loop: Loop, chance: Random) -> None:
        super().__init__(schedule, loop, chance)
        self.origin = self.nodes[0]
        self.readers = Readers(self.origin)
        self.people: dict[int, Reader] = {}
        self.level: str | None = None
        self._transfers = Transfers()
        self._other_leaks: list[BrokenError] = []

    async def run(self, steps: dict[str, StepRun]) -> None:
        with watch_transfers(self._transfers):
            await super().run(steps)
        if self._other_leaks:
            raise self._other_leaks[0]

    def report_leak(self, node: Node, leak: Leak) -> None:
        """Fail the run. Leaks that need no overtaking come last, so that they hide no others."""
        if leak.is_old_version and _has_purge(node, leak.path):
            self._other_leaks.append(BrokenError(f"{PURGE_LEAK}: {leak.text}"))
        elif self._transfers.has_cut_page and node.id not in self._transfers.overtaking_nodes:
            self._other_leaks.append(BrokenError(f"{PAGE_LEAK}: {leak.text}"))
        else:
            self.fail(BrokenError(f"{LEAK}: {leak.text}"))

    def make_live(self, node: Node) -> Live:
        return ObservedLive(self, node)

    def fail(self, error: Exception) -> None:
        """End the run after the current step."""
        broken = error if isinstance(error, BrokenError) else BrokenError(repr(error))
        self.history.broken = self.history.broken or broken

    def new_content(self, number: int, size: int) -> bytes:
        """Return unique content. Files of the same size differ only in their last chunk."""
        data = _random_bytes(size) + b"content %d" % number
        self.history.contents[content_hash(data)] = data
        self.readers.names[content_hash(data)] = f"content {number}"
        return data

    async def request(self, method: str, url: str, **options: Any) -> Reply | None:
        """Send a request to the origin, and return the reply if it has succeeded.

        With a `level`, this returns None once the origin has committed, and the client waits on.
        """
        live = self.live(self.origin)
        if live is None or live.app is None:
            return None
        first, deadline = len(self.history.known), self.loop.time() + _COMMIT_TIMEOUT_S
        written: list[Known] = []
        level = self.level
        work = self.as_node(live.place, self._send(live, method, url, level, options))
        while not (work.done() or (level and written)) and self.loop.time() < deadline:
            await asyncio.wait([work], timeout=_POLL_S if level else _COMMIT_TIMEOUT_S)
            written = self._written_since(first)
        if level:
            live.tasks.append(self.as_node(live.place, self._check_holders(work, written)))
        if level or not work.done():
            return None
        response = work.result()
        require(response.status_code != 500, f"{method} {url} fails: {response.text}")
        return response.json() if response.is_success else None

    async def _send(
        self, live: Live, method: str, url: str, level: str | None, options: dict[str, Any]
    ) -> httpx.Response:
        now = self.origin.clock.now_ms() // 1000
        token = tokens.mint(KEY, subject=tokens.ROOT, issued=now, expires=now + 3600)
        headers = {"Authorization": f"Bearer {token}", **options.pop("headers", {})}
        if level:
            headers |= {CONSISTENCY_HEADER: level, ACK_TIMEOUT: str(_ACK_TIMEOUT_S)}
        request = httpx.Request(method, address(self.origin.id) + url, headers=headers, **options)
        assert live.app is not None
        response = await httpx.ASGITransport(live.app).handle_async_request(request)
        await response.aread()
        return response

    def _written_since(self, first: int) -> list[Known]:
        """Return the new versions of files and keys. The node writes other records by itself."""
        return [
            one
            for one in islice(self.history.known.values(), first, None)
            if one.version.node == self.origin.id
            and (not is_system_key(one.key) or _KEY_RECORDS in one.key)
        ]

    async def _check_holders(
        self, work: asyncio.Task[httpx.Response], written: list[Known]
    ) -> None:
        try:
            named = _acknowledging_nodes(await work)
            for node in self.nodes:
                if node.id in named:
                    _require_stored(node, written)
        except Exception as error:  # noqa: BLE001  # nobody awaits this task
            self.fail(error)


@lru_cache(32)
def _random_bytes(size: int) -> bytes:
    return Random(size).randbytes(size)


def _has_purge(node: Node, path: TreePath) -> bool:
    with node.repository.view() as view:
        return any(are_nested(one.path, path) for one in read_purges(node.repository, view))


def _acknowledging_nodes(response: httpx.Response) -> set[int]:
    """Return the nodes that a response names. A timeout also names those that have the write."""
    if response.status_code == 504:
        return set(response.json()["acknowledged_by"])
    return {int(node) for node in response.headers.get(ACKNOWLEDGED_BY, "").split(",") if node}


def _require_stored(node: Node, written: Iterable[Known]) -> None:
    for one in written:
        entry = node.entry(one.key)
        versions = () if entry is None else entry.versions
        has_version = one.version.dot in node.history.closure(each.dot for each in versions)
        contents = [each.content for each in versions if each.is_file and not each.deleted]
        require(
            has_version and not node.repository.chunks_to_fetch(contents)[0],
            f"a quorum counts a node that lacks the write or its content: node {node.id},"
            f" {one.key!r}",
        )


def _rules(path: str, flags: str) -> list[dict[str, str]]:
    return [{path: flags}, {f"{path}/**": flags}]


# The nodes


@step("behind nat", WHOLE)
async def _behind_nat(run: Overtaken, at: int) -> None:
    """From now on, a node accepts no connections."""
    run.network.behind_nat.add(run.node(at).id)


# Files


@step("upload", WHOLE)
async def _upload(run: Overtaken, path: str, number: int, size: int) -> None:
    """A file is created or edited."""
    await run.request("PUT", f"/files{path}", content=run.new_content(number, size))


@step("move", WHOLE)
async def _move(run: Overtaken, path: str, to: str) -> None:
    """A file or a directory is moved. It replaces a file at the destination."""
    await run.request("PATCH", f"/files{path}", json={"to": to, "replace": True})


@step("duplicate", WHOLE)
async def _duplicate(run: Overtaken, path: str, to: str) -> None:
    """A file or a directory is copied."""
    body = {"paths": [path], "destination": to, "exact": True}
    await run.request("POST", "/files/copy", json=body)


@step("mkdir", WHOLE)
async def _mkdir(run: Overtaken, path: str) -> None:
    """A directory is created."""
    await run.request("POST", "/files/mkdir", json={"path": path})


@step("trash", WHOLE)
async def _trash(run: Overtaken, path: str) -> None:
    """A file or a directory is deleted."""
    await run.request("DELETE", f"/files{path}?recursive=true")


@step("purge", WHOLE)
async def _purge(run: Overtaken, path: str, is_history_only: bool) -> None:  # noqa: FBT001
    """A path is purged, or only its old versions."""
    run.has_forgotten = True
    body = {"path": path, "old_versions": is_history_only}
    await run.request("POST", "/system/purges", json=body)


@step("make private", WHOLE)
async def _make_private(run: Overtaken, path: str, number: int, size: int) -> None:
    """A folder is converted, with the requests of `client.private.conversion`."""
    staging = f"{path}.aeorsync-converting{layout.SUFFIX}"
    await run.request("PUT", f"/files{staging}/{layout.KDF_FILE}", content=b"{}")
    await _upload(run, f"{staging}/sealed", number, size)
    if await run.request("PATCH", f"/files{staging}", json={"to": path + layout.SUFFIX}):
        await _purge(run, path, is_history_only=False)
        headers = {"Content-Type": layout.MARKER_TYPE}
        await run.request("PUT", f"/files{path}", content=layout.MARKER_CONTENT, headers=headers)


@step("confirmed", WHOLE)
async def _confirmed(run: Overtaken, level: str, inner: Step) -> None:
    """The client of a step waits for other nodes, while the schedule continues."""
    name, *arguments = inner
    run.level = level
    try:
        await WHOLE[name](run, *arguments)
    finally:
        run.level = None


# Access


@step("new key", WHOLE)
async def _new_key(run: Overtaken, who: int, path: str, is_bound: bool) -> None:  # noqa: FBT001
    """A key is made for a path, or for the item at that path."""
    name = f"reader{who}"
    body = {"label": name, "rules": _rules(path, _READ), "follow": [path] if is_bound else []}
    if reply := await run.request("POST", "/auth/keys", json=body):
        run.people[who] = Reader(name, reply["key_id"])


@step("new user", WHOLE)
async def _new_user(run: Overtaken, who: int, path: str, is_bound: bool) -> None:  # noqa: FBT001
    """The same, but the rules are those of the key's user."""
    name = f"reader{who}"
    body = {"username": name, "rules": _rules(path, _READ), "follow": [path] if is_bound else []}
    if user := await run.request("POST", "/system/users", json=body):
        key = {"user_id": user["user_id"], "label": name}
        if reply := await run.request("POST", "/auth/keys/admin", json=key):
            run.people[who] = Reader(name, reply["key_id"], user["user_id"])


@step("new person", WHOLE)
async def _new_person(run: Overtaken, who: int) -> None:
    """A person is invited and signs in."""
    name = f"reader{who}"
    invitation = await run.request("POST", "/invitations", json={"person": name, "sign_in": True})
    if invitation is None:
        return
    sign_in = {"key": invitation["code"], "name": name}
    login = await run.request("POST", "/console/session", json=sign_in)
    users = await run.request("GET", "/system/users")
    if login and users:
        ids = {user["username"]: user["user_id"] for user in users["items"]}
        run.people[who] = Reader(name, login["key_id"], ids[name])


@step("share", WHOLE)
async def _share(run: Overtaken, who: int, path: str) -> None:
    """A file or a folder is shared with a person."""
    body = {"path": path, "person": f"reader{who}", "role": "view"}
    await run.request("POST", "/auth/shares", json=body)


@step("unshare", WHOLE)
async def _unshare(run: Overtaken, who: int, path: str) -> None:
    """A share ends."""
    await run.request("DELETE", f"/auth/shares?path={path}&person=reader{who}")


@step("allow", WHOLE)
async def _allow(run: Overtaken, who: int, path: str, is_bound: bool) -> None:  # noqa: FBT001
    """A reader gets a further path, and keeps the other rules."""
    if reader := run.people.get(who):
        with suppress(LookupError):
            rules = [*await _current_rules(run, reader), *_rules(path, _READ)]
            await _set_rules(run, reader, rules, [path] if is_bound else [])


@step("allow only", WHOLE)
async def _allow_only(run: Overtaken, who: int, path: str, is_bound: bool) -> None:  # noqa: FBT001
    """A reader's rules are replaced, which can both widen and narrow their access."""
    if reader := run.people.get(who):
        await _set_rules(run, reader, _rules(path, _READ), [path] if is_bound else [])


@step("deny", WHOLE)
async def _deny(run: Overtaken, who: int, path: str) -> None:
    """A file or a folder is hidden from a reader."""
    reader = run.people.get(who)
    if reader is not None and reader.user_id is not None:
        await run.request("PATCH", reader.rules_url, json={"hide": [path]})
    elif reader is not None:
        with suppress(LookupError):
            rules = [*_rules(path, _NO_ACCESS), *await _current_rules(run, reader)]
            await _set_rules(run, reader, rules, [path])


@step("undeny", WHOLE)
async def _undeny(run: Overtaken, who: int) -> None:
    """All denials of a reader end."""
    if reader := run.people.get(who):
        with suppress(LookupError):
            rules = [one for one in await _current_rules(run, reader) if _READ in one.values()]
            if rules or reader.user_id:  # a key of root without rules may read everything
                await _set_rules(run, reader, rules, [])


@step("revoke", WHOLE)
async def _revoke(run: Overtaken, who: int) -> None:
    """A reader's key is revoked."""
    if reader := run.people.get(who):
        await run.request("DELETE", f"/auth/keys/admin/{reader.key_id}")


@step("set active", WHOLE)
async def _set_active(run: Overtaken, who: int, is_active: bool) -> None:  # noqa: FBT001
    """A reader's user is disabled or enabled."""
    reader = run.people.get(who)
    if reader is not None and reader.user_id is not None:
        await run.request("PATCH", reader.rules_url, json={"is_active": is_active})


async def _current_rules(run: Overtaken, reader: Reader) -> list[dict[str, str]]:
    """Return a reader's rules in the form of a request; LookupError if the origin is down."""
    is_key = reader.user_id is None
    field, wanted = ("key_id", reader.key_id) if is_key else ("user_id", reader.user_id)
    listing = await run.request("GET", reader.rules_url.rpartition("/")[0]) or {"items": []}
    record = {item[field]: item for item in listing["items"]}[wanted]
    return [{rule["glob"]: rule["permitted"]} for rule in record["rules"]]


async def _set_rules(
    run: Overtaken, reader: Reader, rules: list[dict[str, str]], bound: list[str]
) -> None:
    await run.request("PATCH", reader.rules_url, json={"rules": rules, "follow": bound})
