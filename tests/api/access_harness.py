"""A node with a tree that rules let some see a part of, and everybody who may call it.

/open      what the keys of `callers` are about; /secret has the same in it
    a.txt  b  d/x  d/y/z  link -> a.txt
    gone       was deleted
    clash      is in conflict
"""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import httpx
import msgspec
from starlette.types import Message

from aeorsync.core.auth import tokens
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.auth.devices import as_device_key
from aeorsync.core.auth.tokens import ROOT as ROOT_USER
from aeorsync.core.auth.tokens import SYNC_SCOPE, SigningKey
from aeorsync.core.paths import TreePath, parse
from aeorsync.node.storage.access.accounts import new_root_key
from aeorsync.node.storage.access.people import ShareTerms
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.operations import FileState, SymlinkState
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import Intent
from tests.support.api.nodes import RunningNode
from tests.support.seeded import seeded_uuid

SCOPED = {
    "reads": "-r------",
    "writes": "c-ud----",
    "lists": "----l---",
    "uses": "crudl---",
    "is denied": "--------",
}
STRANGERS = ("says nothing", "expired", "foreign")


@dataclass(frozen=True)
class Caller:
    """A caller with particular credentials.

    Attributes:
        name: The name shown when a test fails.
        bearer: The caller's bearer token.
        flags: The key's permissions in ``/open``, or None if no rule restricts the caller.
        has_grant: Whether any rule applies to the caller.
    """

    name: str
    bearer: str
    flags: str | None = None
    has_grant: bool = True


def callers(here: RunningNode) -> Iterator[Caller]:
    now = here.node.wall.now_ms() // 1000
    foreign = tokens.mint(SigningKey(b"f" * 32), ROOT_USER, issued=now, expires=now + 600)
    yield Caller("says nothing", "")
    yield Caller("expired", here.mint(life=-tokens.LEEWAY - 1))
    yield Caller("foreign", foreign)
    yield Caller("peer", here.mint(scope=SYNC_SCOPE))
    yield Caller("root", here.token)
    yield Caller("has no key", here.mint(subject=seeded_uuid()), "--------", has_grant=False)
    ungranted = here.make_key(user_id=seeded_uuid())[0]
    yield Caller("was granted nothing", ungranted, "--------", has_grant=False)
    for name, flags in SCOPED.items():
        rules = (KeyRule("/open/**", flags), KeyRule("**", "--------"))
        key, record = here.make_key(rules=rules)
        yield Caller(f"root's key {name}", key, flags)
        yield Caller(f"root's token {name}", here.mint(key_id=record.key_id), flags)
        yield Caller(f"key {name}", here.make_key(user_id=seeded_uuid(), rules=rules)[0], flags)
        bound = here.make_key(rules=(KeyRule("**", "crudlify"),), bounds=(rules,))[0]
        yield Caller(f"bounded key {name}", bound, flags)


def login_caller(here: RunningNode) -> Caller:
    """Return a device of a person with whom ``/open`` is shared."""
    person = here.make_user(username="ada").user_id
    share = ShareTerms(person, parse("/open"), "edit", with_history=True)
    here.node.people.share(share, Intent()).result(30)
    key, record = new_root_key(here.node.wall.now_ms())
    login = as_device_key(msgspec.structs.replace(record, user_id=person, login="person"))
    here.node.people.sign_in(login, Intent()).result(30)
    return Caller("login", key, "crudl---")


def build_initial_tree(draft: Draft) -> None:
    """Build the tree that every request starts from."""
    for top in ("open", "secret"):
        for folder in map(parse, (f"/{top}", f"/{top}/d", f"/{top}/d/y")):
            if (visible := draft.live(folder)) and not visible.winner.is_folder:
                _ensure_absent(draft, folder)
        for name in ("a.txt", "b", "d/x", "d/y/z"):
            _ensure_file(draft, parse(f"/{top}/{name}"), name.encode())
        for name in ("new", "far/below", "far", "moved", "made", "another"):
            _ensure_absent(draft, parse(f"/{top}/{name}"))
        for leaf in map(parse, (f"/{top}/link", f"/{top}/clash")):
            if (visible := draft.live(leaf)) and visible.winner.is_folder:
                _ensure_absent(draft, leaf)
        link = SymlinkState("a.txt", _content(b"a.txt"))
        operations.put_symlink(draft, parse(f"/{top}/link"), link)
        gone = parse(f"/{top}/gone")
        _ensure_file(draft, gone, b"gone")
        _ensure_absent(draft, gone)
        clash = parse(f"/{top}/clash")
        _ensure_file(draft, clash, b"one")
        sight = draft.live(clash)
        if sight is not None and not sight.losers:
            shown = sight.winner.content == _content(b"one")
            other = FileState(_content(b"other" if shown else b"one"), "text/plain")
            operations.put_file(draft, clash, other, Conditions(base=()))


CONTENTS: dict[bytes, Any] = {}


def _content(data: bytes) -> Any:
    return CONTENTS[data]


def _ensure_file(draft: Draft, path: TreePath, data: bytes) -> None:
    if draft.live(path) is None:
        operations.put_file(draft, path, FileState(_content(data), "text/plain"))


def _ensure_absent(draft: Draft, path: TreePath) -> None:
    if draft.live(path) is not None:
        operations.delete(draft, path, recursive=True)


class AccessHarness:
    """A node, all of its callers, and a client that disconnects from streams."""

    def __init__(self, runner: asyncio.Runner, here: RunningNode) -> None:
        self.here = here
        self.run = runner.run
        repository = here.node.repository
        texts = (b"a.txt", b"b", b"d/x", b"d/y/z", b"gone", b"one", b"other")
        CONTENTS.update((text, repository.store_bytes(text)) for text in texts)
        self._built = (b"", b"", 0)
        self.reset()
        self.reset_versions()
        self.callers = [*callers(here), login_caller(here)]

    def reset(self) -> None:
        """Restore the initial tree."""
        if self.state() != self._built:
            self.here.node.repository.commit(build_initial_tree).result(30)
            self._built = self.state()

    def reset_versions(self) -> None:
        """Restore the initial snapshot ``kept`` and the initial fork ``apart``."""
        for path, name in (("/versions/snapshots", "kept"), ("/versions/forks", "apart")):
            items = self.send_request("GET", path, self.here.token).json()["items"]
            for other in items:
                if other["name"] != name:
                    self.send_request("DELETE", f"{path}/{other['id']}", self.here.token)
            if all(item["name"] != name for item in items):
                made = self.send_request("POST", path, self.here.token, {"name": name})
                assert made.status_code == 201

    def state(self) -> tuple[bytes, bytes, int]:
        """Return the state that a rejected request must not change."""
        head = self.here.node.repository.head
        return head.root, head.tombstone_root, head.seq

    def send_request(
        self,
        method: str,
        url: str,
        bearer: str,
        body: Any = None,
        data: bytes = b"",
        fields: dict[str, str] | None = None,
    ) -> httpx.Response:
        """Send a request. For an event stream, return only the start of the response."""
        return self.run(self._send_request(method, url, bearer, data, body, fields or {}))

    async def _send_request(
        self, method: str, url: str, bearer: str, data: bytes, body: object, fields: dict[str, str]
    ) -> httpx.Response:
        parts = urlsplit(url)
        content = data if body is None else msgspec.json.encode(body)
        if bearer:
            fields = {**fields, "authorization": f"Bearer {bearer}"}
        scope = {
            "type": "http",
            "method": method,
            "path": parts.path,
            "raw_path": parts.path.encode(),
            "query_string": parts.query.encode(),
            "headers": [(name.lower().encode(), text.encode()) for name, text in fields.items()],
        }
        sent: list[Message] = []
        is_enough = asyncio.Event()

        bodies = [content]

        async def receive() -> Message:
            if bodies:
                return {"type": "http.request", "body": bodies.pop(), "more_body": False}
            await is_enough.wait()
            return {"type": "http.disconnect"}

        async def send(message: Message) -> None:
            sent.append(message)
            if is_stream(sent[0]) and len(sent) > 1:
                is_enough.set()
                await asyncio.sleep(60)

        calling = asyncio.create_task(self._serve(scope, receive, send))
        hearing = asyncio.create_task(is_enough.wait())
        await asyncio.wait({calling, hearing}, return_when=asyncio.FIRST_COMPLETED)
        for task in (calling, hearing):
            task.cancel()
        await asyncio.gather(calling, hearing, return_exceptions=True)
        text = b"".join(message.get("body", b"") for message in sent[1:])
        return httpx.Response(sent[0]["status"], headers=sent[0]["headers"], content=text)

    async def _serve(self, *arguments: Any) -> None:
        await self.here.app(*arguments)


def is_stream(start: Message) -> bool:
    fields: dict[bytes, bytes] = dict(start["headers"])
    return fields.get(b"content-type", b"").startswith(b"text/event-stream")
