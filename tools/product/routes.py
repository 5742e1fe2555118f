"""The routes by which someone changes a server directly: HTTP, console, library and commands.

All routes have the same methods, which take absolute server paths. A method returns if the product
reported success. A rejected action raises `RefusedError`.
"""

import json
import subprocess
from collections.abc import Callable, Container, Iterable
from datetime import datetime
from typing import Any, ClassVar, Final, NamedTuple
from urllib.parse import quote

import httpx

from aeorsync import AeorError
from tests.support.nodes.processes import NodeProcess
from tools.product.laptop import PROBLEMS, Laptop
from tools.product.model import InvariantError
from tools.product.scripts import TOP, is_within
from tools.product.site import Account, Deployment

_REFUSALS: Final = {400, 403, 404, 405, 409, 410, 412, 423, 503, 508}
_COMMON: Final = frozenset({"open", "save", "delete", "rename", "copy", "probe"})
_MANAGING: Final = frozenset({"resolve", "restore", "share"})


class RefusedError(Exception):
    """The product rejected an action with an error."""


def accepted(response: httpx.Response) -> httpx.Response:
    """Return a successful response; raise for a refusal, or for a failure of the server."""
    if response.is_success:
        return response
    request = response.request
    text = f"{request.method} {request.url.path}: {response.status_code} {response.text[:200]}"
    if response.status_code in _REFUSALS:
        raise RefusedError(text)
    raise InvariantError("truth", "an ordinary request failed", text)


def typed_time(at_ms: int) -> str:
    return f"{datetime.fromtimestamp(at_ms // 1000).astimezone():%Y-%m-%d %H:%M:%S}"


class ReadResult(NamedTuple):
    """The bytes of a file, and its ETag."""

    body: bytes
    etag: str = ""


class Route:
    """The base class for a user who changes a server through one interface.

    Attributes:
        verbs: The steps that this route offers.
        sends_base: Whether a save states which version was edited. Otherwise the person reads the
            file immediately before each save, because the save replaces whatever is there.
        confirms: Whether a deletion counts as confirmed, so that no laptop asks again.
        opened: For each open file, the ETag and the hashes of all contents that were read there.
    """

    name: ClassVar[str]
    verbs: ClassVar[frozenset[str]]
    sends_base: ClassVar[bool] = True
    confirms: ClassVar[bool] = False

    def __init__(self, site: Deployment, account: Account, *, is_limited: bool) -> None:
        self.site, self.account, self.is_limited = site, account, is_limited
        self.opened: dict[str, tuple[str, set[str]]] = {}

    @property
    def node(self) -> NodeProcess:
        return self.account.node


class HttpRoute(Route):
    """A script that calls the HTTP API."""

    name = "http"
    verbs = _COMMON | _MANAGING | {"symlink", "purge", "fork-save"}

    def __init__(self, site: Deployment, account: Account, *, is_limited: bool) -> None:
        super().__init__(site, account, is_limited=is_limited)
        self.client = site.http(account.node, account.key)

    def call(self, method: str, url: str, **how: Any) -> httpx.Response:
        return accepted(self.client.request(method, quote(url), **how))

    def read(self, path: str, fork: str | None = None) -> ReadResult:
        response = self.call("GET", f"/files{path}", params={"fork": fork} if fork else None)
        return ReadResult(response.content, response.headers.get("etag", ""))

    def save(self, path: str, body: bytes, base: str, fork: str | None = None) -> None:
        headers, params = {"X-AeorSync-Base": base or '""'}, {"fork": fork} if fork else None
        self.call("PUT", f"/files{path}", content=body, headers=headers, params=params)

    def delete(self, path: str) -> None:
        self.call("DELETE", f"/files{path}", params={"recursive": "true"})

    def rename(self, source: str, target: str) -> None:
        self.call("PATCH", f"/files{source}", json={"to": target})

    def copy(self, source: str, target: str) -> None:
        body = {"paths": [source], "destination": target, "exact": True}
        if errors := self.call("POST", "/files/copy", json=body).json().get("errors"):
            raise RefusedError(errors)

    def symlink(self, path: str, target: str) -> None:
        self.call("PUT", f"/links{path}", json={"target": target})

    def resolve(self, path: str) -> None:
        self.call("POST", f"/sync/conflicts{path}", json={"pick": "winner"})

    def restore(self, path: str, at_ms: int) -> list[str]:
        """Restore a directory; return the paths that are reported as not restored."""
        reply = self.call("POST", f"/versions/restore{path}", json={"at": at_ms}).json()
        return reply["unknown"] + with_stores(reply.get("private", []))

    def share(self, path: str, *, is_upload: bool) -> tuple[str, str]:
        body = {"public_link": {"path": path, "hand_in": is_upload}}
        made = self.call("POST", "/auth/keys", json=body).json()
        return made["key_id"], made["url"]

    def purge(self, path: str, *, is_past_only: bool) -> bool:
        """Purge a path, or its old versions; return whether all nodes are reported as done."""
        body = {"path": path} | ({"old_versions": True} if is_past_only else {})
        self.call("POST", "/system/purges", json=body)
        return False


class ConsoleRoute(HttpRoute):
    """The requests that the console's pages send, with a browser's session cookie."""

    name = "console"
    confirms = True
    verbs = _COMMON | _MANAGING

    def __init__(self, site: Deployment, account: Account, *, is_limited: bool) -> None:
        super().__init__(site, account, is_limited=is_limited)
        self.client = site.http(account.node, None)
        self.client.headers["Sec-Fetch-Site"] = "same-origin"

    def call(self, method: str, url: str, **how: Any) -> httpx.Response:
        if not self.client.cookies:
            super().call("POST", "/console/session", json={"key": self.account.key})
        return super().call(method, url, **how)

    def save(self, path: str, body: bytes, base: str, fork: str | None = None) -> None:
        assert fork is None
        sent = self.call("POST", "/blobs/stretches", content=body, params={"last": "true"}).json()
        file = {"path": path, "chunks": sent["chunks"], "base": base}
        self.call("POST", "/blobs/commit", json={"files": [file]})

    def delete(self, path: str) -> None:
        self._batch(op="delete", path=path, recursive=True)

    def rename(self, source: str, target: str) -> None:
        self._batch(op="move", path=source, to=target)

    def _batch(self, **change: object) -> None:
        body, headers = {"changes": [change]}, {"X-AeorSync-Confirmed": "true"}
        [result] = self.call("POST", "/files/batch", json=body, headers=headers).json()["results"]
        if result["status"] != 200:
            raise RefusedError(result)


class LibraryRoute(Route):
    """A program that uses the Python library."""

    name = "library"
    verbs = _COMMON | _MANAGING | {"symlink", "fork-save"}

    def __init__(self, site: Deployment, account: Account, *, is_limited: bool) -> None:
        super().__init__(site, account, is_limited=is_limited)
        self.client = site.library(account.node, account.key)

    def read(self, path: str, fork: str | None = None) -> ReadResult:
        entry = _refusing(self.client.stat, path, fork=fork)
        return ReadResult(_refusing(self.client.read, path, fork=fork), entry.etag)

    def save(self, path: str, body: bytes, base: str, fork: str | None = None) -> None:
        _refusing(self.client.put, path, body, base=base, fork=fork)

    def delete(self, path: str) -> None:
        _refusing(self.client.delete, path, recursive=True)

    def rename(self, source: str, target: str) -> None:
        _refusing(self.client.move, source, target)

    def copy(self, source: str, target: str) -> None:
        if errors := _refusing(self.client.copy, [source], target, exact=True).errors:
            raise RefusedError(errors)

    def symlink(self, path: str, target: str) -> None:
        _refusing(self.client.link, path, target)

    def resolve(self, path: str) -> None:
        _refusing(self.client.resolve, path)

    def restore(self, path: str, at_ms: int) -> list[str]:
        reply = _refusing(self.client.restore, path, at=at_ms)
        return reply.unknown + with_stores(reply.private)

    def share(self, path: str, *, is_upload: bool) -> tuple[str, str]:
        link = _refusing(self.client.share, path, hand_in=is_upload)
        return link.key_id, link.url


def with_stores(private_folders: list[str]) -> list[str]:
    """Return the paths of these private folders' marker files and stores."""
    return [root + suffix for root in private_folders for suffix in ("", ".private")]


def _refusing(call: Callable[..., Any], *arguments: object, **how: object) -> Any:
    try:
        return call(*arguments, **how)
    except AeorError as error:
        raise RefusedError(error) from error


class CommandRoute(Route):
    """A user who runs ``aeorsync`` commands."""

    name = "commands"
    verbs = _COMMON - {"open"} | _MANAGING | {"purge", "fork-save"}
    sends_base = False
    confirms = True

    def run(self, *words: object, stdin: bytes = b"") -> bytes:
        return self.complete(*words, stdin=stdin).stdout

    def complete(
        self, *words: object, stdin: bytes = b"", accepted: Container[int] = (0,)
    ) -> subprocess.CompletedProcess:
        done = self.start(words, stdin)
        if b"Traceback" in done.stderr or b"a bug" in done.stderr:
            raise InvariantError("truth", "a command crashed", done.stderr.decode())
        if done.returncode not in accepted:
            raise RefusedError(f"exit code {done.returncode}: {done.stdout + done.stderr!r}")
        return done

    def start(self, words: Iterable[object], stdin: bytes) -> subprocess.CompletedProcess:
        return self.account.run(*words, stdin=stdin)

    def read(self, path: str, fork: str | None = None) -> ReadResult:
        return ReadResult(self.run("cat", path, *(["--fork", fork] if fork else [])))

    def save(self, path: str, body: bytes, base: str, fork: str | None = None) -> None:
        del base
        self.run("put", "-", path, *(["--fork", fork] if fork else []), stdin=body)

    def delete(self, path: str) -> None:
        self.run("rm", "-r", "--yes", path)

    def rename(self, source: str, target: str) -> None:
        self.run("mv", source, target)

    def copy(self, source: str, target: str) -> None:
        self.run("cp", source, target)

    def resolve(self, path: str) -> None:
        self.run("conflicts", "resolve", path, "--pick", "winner")

    def restore(self, path: str, at_ms: int) -> list[str]:
        when = typed_time(at_ms)
        words = "restore", path, "--at", when, "--yes", "--json"
        done = self.complete(*words, accepted={0, 1})
        if "error" in (reply := json.loads(done.stdout)):
            raise RefusedError(reply)
        skipped = [row["path"] for row in reply["not_restored"]] + with_stores(reply["private"])
        return skipped if done.returncode else []

    def share(self, path: str, *, is_upload: bool) -> tuple[str, str]:
        made = json.loads(self.run("share", path, "--json", *(["--upload"] * is_upload)))
        return made["key_id"], made["url"]

    def purge(self, path: str, *, is_past_only: bool) -> bool:
        words = "purge", path, "--yes", *["--old-versions"] * is_past_only
        return self.complete(*words, accepted={0, PROBLEMS}).returncode == 0


class LocalPathRoute(CommandRoute):
    """A user who runs commands inside a laptop's synced folder, with local paths."""

    name = "local"
    verbs = CommandRoute.verbs - {
        "restore"
    }  # `recovery_steps` has that, as it changes the disk too

    def __init__(self, site: Deployment, laptop: Laptop) -> None:
        super().__init__(site, laptop.account, is_limited=laptop.is_limited)
        self._laptop = laptop

    def start(self, words: Iterable[object], stdin: bytes) -> subprocess.CompletedProcess:
        if self._laptop.record() is None:
            raise RefusedError("the folder has not been synced yet")
        texts = map(str, words)
        local = [f".{one.removeprefix(TOP)}" if is_within(one, TOP) else one for one in texts]
        done = self.account.run(*local, stdin=stdin, cwd=self._laptop.folder)
        if self._laptop.is_locked_out and done.returncode == 0:
            raise InvariantError("secrecy", "a command works in a revoked folder", str(local))
        return done
