"""A fake AeorDB node, written only from the description of its protocol.

It serves the peer endpoints and pulls like a real node: `AeorDB.pull` is one cycle, and
`AeorDB.tick` is one round of its 30 s loop. It overwrites files, has no conflicts or tombstones,
sends its system files with every diff, and treats an unknown cursor as an empty tree.
"""

import asyncio
import base64
import json
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import httpx
import jwt
import uvicorn
from blake3 import blake3
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response
from starlette.routing import Route

from tests.support.nodes.processes import NO_TLS
from tests.support.seeded import GENERATOR, seeded_bytes

CHUNK_SIZE = 262_144
MAX_HASHES = 10_000
MAX_BODY = 1 << 20
MAX_PROJECTED = 512 << 20
ROOT_USER = "00000000-0000-0000-0000-000000000000"
_SECRET_TREES = ("/.aeordb-system", "/.aeordb-config")

State = tuple[str, Any]
Tree = dict[str, State]
"""By path: ("file", (chunk hashes, content type)) or ("link", target)."""


def chunk_hash(data: bytes) -> str:
    return blake3(b"chunk:" + data).hexdigest()


def absolute_target(target: str) -> str:
    names: list[str] = []
    for name in target.strip().split("/"):
        if name == "..":
            del names[-1:]
        elif name not in {"", "."}:
            names.append(name)
    return "/" + "/".join(names)


@dataclass
class Peer:
    """A stored peer. `state` always starts as disconnected."""

    node_id: int
    address: str
    label: str | None
    state: str = "disconnected"
    cursor: str | None = None


@dataclass
class AeorDB:
    """A fake node. The attributes below `peers` make it misbehave."""

    seed: bytes = field(default_factory=lambda: seeded_bytes(32))
    node_id: int = field(default_factory=lambda: GENERATOR.randrange((1 << 64) - 1) + 1)
    peers: list[Peer] = field(default_factory=list)
    corrupt_chunks: dict[str, bytes] = field(default_factory=dict)
    slow_s: float = 0.0
    skew_ms: int = 0
    tree: Tree = field(default_factory=dict)
    system: dict[str, bytes] = field(default_factory=dict)
    chunks: dict[str, bytes] = field(default_factory=dict)
    roots: dict[str, Tree] = field(default_factory=dict)
    requests: list[tuple[str, Any]] = field(default_factory=list)
    skipped: list[str] = field(default_factory=list)
    port: int = 0

    def __post_init__(self) -> None:
        self.lock = threading.RLock()
        self.key = f"aeor_k_{seeded_bytes(8).hex()}_{seeded_bytes(32).hex()}"
        self.head = ""
        self.system["/.aeordb-system/config/jwt_signing_key"] = self.seed
        self.system["/.aeordb-system/users/root"] = b'{"name":"root"}'
        self.system["/.aeordb-config/cors.json"] = b"[]"
        for data in self.system.values():
            self._store_chunks(data)
        self._commit()

    # User operations

    def put(self, path: str, data: bytes, content_type: str = "text/plain") -> None:
        with self.lock:
            self.tree[path] = ("file", (tuple(self._store_chunks(data)), content_type))
            self._commit()

    def link(self, path: str, target: str) -> None:
        with self.lock:
            self.tree[path] = ("link", absolute_target(target))
            self._commit()

    def delete(self, path: str) -> None:
        with self.lock:
            del self.tree[path]
            self._commit()

    def rename(self, path: str, to: str) -> None:
        with self.lock:
            self.tree[to] = self.tree.pop(path)
            self._commit()

    def read(self, path: str) -> bytes | None:
        with self.lock:
            state = self.tree.get(path)
            if state is None or state[0] != "file":
                return None
            return b"".join(self.chunks[name] for name in state[1][0])

    def target(self, path: str) -> str | None:
        with self.lock:
            state = self.tree.get(path)
            return state[1] if state is not None and state[0] == "link" else None

    def files(self) -> dict[str, bytes | str]:
        """Return all file contents and link targets, except indexes and logs."""
        with self.lock:
            return {
                path: self.read(path) or b"" if kind == "file" else value
                for path, (kind, value) in self.tree.items()
                if ".aeordb-" not in path
            }

    def collect_garbage(self) -> None:
        """Remove everything except the head and its chunks."""
        with self.lock:
            self.roots = {self.head: self.roots[self.head]}
            live = {n for kind, value in self.tree.values() if kind == "file" for n in value[0]}
            live.update(name for data in self.system.values() for name in self._store_chunks(data))
            self.chunks = {name: data for name, data in self.chunks.items() if name in live}

    def lose_everything(self) -> None:
        """Simulate a replaced disk. The node keeps its ID."""
        with self.lock:
            self.tree, self.roots = {}, {}
            for peer in self.peers:
                peer.cursor = None
            self._commit()

    def _store_chunks(self, data: bytes) -> list[str]:
        names = []
        for at in range(0, len(data), CHUNK_SIZE):
            piece = data[at : at + CHUNK_SIZE]
            names.append(chunk_hash(piece))
            self.chunks.setdefault(names[-1], piece)
        return names

    def _commit(self) -> None:
        # The real hash includes wall-clock times, so a root never repeats.
        self.head = blake3(seeded_bytes(32)).hexdigest()
        self.roots[self.head] = dict(self.tree)

    # Outgoing requests

    def create_sync_token(self) -> str:
        now = int(time.time())
        claims = {"sub": ROOT_USER, "iss": "aeordb", "iat": now, "exp": now + 300, "scope": "sync"}
        key = Ed25519PrivateKey.from_private_bytes(self.seed)
        return jwt.encode(claims, jwt.Key.load(key, "EdDSA"))

    def join(self, url: str, token: str, advertise: str) -> None:
        """``--join URL --join-token TOKEN``, as its command line does at start."""
        with httpx.Client(timeout=30, trust_env=False, verify=NO_TLS) as client:
            if token.startswith("aeor_k_"):
                response = client.post(f"{url}/auth/token", json={"api_key": token})
                token = response.raise_for_status().json()["token"]
            response = client.post(
                f"{url}/sync/join",
                json={"node_url": advertise},
                headers={"Authorization": f"Bearer {token}"},
            )
            reply = response.raise_for_status().json()
        self.seed = base64.b64decode(reply["signing_key"])
        self.system["/.aeordb-system/config/jwt_signing_key"] = self.seed
        self._store_chunks(self.seed)
        self.peers.append(Peer(reply["responding_node_id"], url, "Join target"))

    def add_peer(self, url: str) -> Peer:
        self.peers.append(Peer(GENERATOR.randrange(1 << 64), url, None, "active"))
        return self.peers[-1]

    def tick(self) -> None:
        """Run one round of the loop: pull from each active peer in turn."""
        for peer in self.peers:
            if peer.state == "active":
                self.pull(peer)

    def pull(self, peer: Peer) -> int:
        """Run one cycle and return the number of reported changes.

        Raises:
            httpx.HTTPStatusError: The peer rejected a request.
        """
        headers = {"Authorization": f"Bearer {self.create_sync_token()}"}
        body: dict[str, str] = {"current_root_hash": self.head}
        if peer.cursor is not None:
            body["since_root_hash"] = peer.cursor
        with httpx.Client(timeout=None, trust_env=False, verify=NO_TLS, headers=headers) as client:  # noqa: S113
            response = (
                client.post(f"{peer.address}/sync/diff", json=body).raise_for_status().json()
            )
            changes = response.get("changes", {})
            names = (f"{kind}_{how}" for kind in ("files", "symlinks") for how in _CHANGE_TYPES)
            reported = {name: changes.get(name) or [] for name in names}
            count = sum(map(len, reported.values()))
            if count and response.get("chunk_hashes_needed"):
                payload = {"hashes": response["chunk_hashes_needed"]}
                reply = client.post(f"{peer.address}/sync/chunks", json=payload).raise_for_status()
                self._store_received_chunks(reply.json()["chunks"])
        if count:
            self._apply(reported)
        peer.cursor = response["root_hash"]
        return count

    def _store_received_chunks(self, chunks: list[dict[str, Any]]) -> None:
        with self.lock:
            for chunk in chunks:
                # Chunks are not verified, and existing chunks are kept.
                self.chunks.setdefault(chunk["hash"], base64.b64decode(chunk["data"]))

    def _apply(self, reported: dict[str, list[dict[str, Any]]]) -> None:
        for item in (*reported["files_added"], *reported["files_modified"]):
            try:
                data = b"".join(self.chunks[name] for name in item["chunk_hashes"])
            except KeyError:
                self.skipped.append(item["path"])
                continue
            self.put(item["path"], data, item.get("content_type") or "application/octet-stream")
        self._apply_deletions("file", reported["files_deleted"])
        for item in (*reported["symlinks_added"], *reported["symlinks_modified"]):
            self.link(item["path"], item["target"])
        self._apply_deletions("link", reported["symlinks_deleted"])

    def _apply_deletions(self, kind: str, gone: list[dict[str, Any]]) -> None:
        for item in gone:
            if self.tree.get(item["path"], ("", None))[0] == kind:
                self.delete(item["path"])

    # Incoming requests

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def diff(self, since: str | None, *, is_peer: bool) -> dict[str, Any]:
        with self.lock:
            # An unknown cursor is silently treated as an empty tree.
            old: Tree = self.roots.get(since or "", {})
            new = self.tree
            changes: dict[str, list[dict[str, Any]]] = {
                f"{kind}_{how}": [] for kind in ("files", "symlinks") for how in _CHANGE_TYPES
            }
            for path in sorted(old.keys() | new.keys()):
                self._compare(changes, path, old.get(path), new.get(path))
            if is_peer:
                for path, data in self.system.items():
                    state = ("file", (tuple(self._store_chunks(data)), "application/octet-stream"))
                    changes["files_added"].append(self._diff_entry(path, state))
            files = (*changes["files_added"], *changes["files_modified"])
            needed = {name for item in files for name in item["chunk_hashes"]}
            return {
                "root_hash": self.head,
                "changes": changes,
                "chunk_hashes_needed": sorted(needed),
            }

    def _compare(
        self, changes: dict[str, Any], path: str, old: State | None, new: State | None
    ) -> None:
        names = {"file": "files", "link": "symlinks"}
        if old is not None and (new is None or new[0] != old[0]):
            changes[f"{names[old[0]]}_deleted"].append({"path": path})
        if new is None:
            return
        if old is None or old[0] != new[0]:
            changes[f"{names[new[0]]}_added"].append(self._diff_entry(path, new))
        elif (old[1][0] if old[0] == "file" else old[1]) != (
            new[1][0] if new[0] == "file" else new[1]
        ):
            # Files are compared by their chunks only, so a new content type is not a change.
            changes[f"{names[new[0]]}_modified"].append(self._diff_entry(path, new))

    def _diff_entry(self, path: str, state: State) -> dict[str, Any]:
        if state[0] == "link":
            identity = blake3(f"symlinkid:{path}\0{state[1]}".encode()).hexdigest()
            return {"path": path, "hash": identity, "target": state[1]}
        names, content_type = state[1]
        ids = b"".join(map(bytes.fromhex, names))
        return {
            "path": path,
            "hash": blake3(f"fileid:{path}\0{content_type}\0".encode() + ids).hexdigest(),
            "size": sum(len(self.chunks[name]) for name in names),
            "content_type": content_type,
            "chunk_hashes": list(names),
        }

    def _claims(self, request: Request) -> dict[str, Any] | None:
        token = request.headers.get("authorization", "").removeprefix("Bearer ")
        key = Ed25519PrivateKey.from_private_bytes(self.seed).public_key()
        try:
            claims: dict[str, Any] = jwt.decode(
                token,
                jwt.Key.load(key, "EdDSA"),
                ["EdDSA"],
                issuer="aeordb",
                leeway=60,
                options={"require": ["exp", "iat", "iss", "sub"]},
            )
        except jwt.InvalidTokenError:
            return None
        return claims

    async def _serve_diff(self, request: Request) -> Response:
        body = await request.body()
        if len(body) > MAX_BODY:
            return PlainTextResponse("length limit exceeded", 413)
        claims = self._claims(request)
        if claims is None:
            return JSONResponse({"error": "Invalid or expired token"}, 401)
        payload = json.loads(body)
        self.requests.append(("diff", payload))
        is_peer = claims["sub"] == ROOT_USER and claims.get("scope") == "sync"
        response = self.diff(payload.get("since_root_hash"), is_peer=is_peer)
        return JSONResponse(_filter_by_paths(response, payload.get("paths")))

    async def _serve_chunks(self, request: Request) -> Response:
        body = await request.body()
        if len(body) > MAX_BODY:
            return PlainTextResponse("length limit exceeded", 413)
        if self._claims(request) is None:
            return JSONResponse({"error": "Invalid or expired token"}, 401)
        hashes = json.loads(body)["hashes"]
        self.requests.append(("chunks", hashes))
        if len(hashes) > MAX_HASHES:
            return JSONResponse({"error": "too many hashes"}, 400)
        if self.slow_s:
            await asyncio.sleep(self.slow_s)
        chunks: list[dict[str, Any]] = []
        projected = 0
        for name in hashes:
            data = self.corrupt_chunks.get(name, self.chunks.get(name))
            if data is None:
                continue
            projected += len(data) * 4 // 3 + len(name) + 64
            if projected > MAX_PROJECTED:
                return JSONResponse({"error": "too large", "chunks_so_far": len(chunks)}, 413)
            text = base64.b64encode(data).decode()
            chunks.append({"hash": name, "data": text, "size": len(data)})
        return JSONResponse({"chunks": chunks})

    async def _serve_token(self, request: Request) -> Response:
        if json.loads(await request.body()).get("api_key") != self.key:
            return JSONResponse({"error": "Invalid API key"}, 401)
        now = int(time.time())
        claims = {"sub": ROOT_USER, "iss": "aeordb", "iat": now, "exp": now + 604_800}
        key = Ed25519PrivateKey.from_private_bytes(self.seed)
        token = jwt.encode(claims, jwt.Key.load(key, "EdDSA"))
        return JSONResponse({"token": token, "expires_in": 604_800})

    async def _serve_join(self, request: Request) -> Response:
        claims = self._claims(request)
        if claims is None or claims["sub"] != ROOT_USER:
            return JSONResponse({"error": "root only"}, 401 if claims is None else 403)
        payload = json.loads(await request.body())
        if "node_url" not in payload:
            return JSONResponse({"error": "node_url is required"}, 400)
        peer = Peer(GENERATOR.randrange(1 << 53) + 1, payload["node_url"], payload.get("label"))
        self.peers.append(peer)
        return JSONResponse(
            {
                "signing_key": base64.b64encode(self.seed).decode(),
                "responding_node_id": self.node_id,
                "new_peer_node_id": peer.node_id,
            }
        )

    async def _serve_status(self, request: Request) -> Response:
        claims = self._claims(request)
        if claims is None or claims["sub"] != ROOT_USER:
            return JSONResponse({"error": "root only"}, 401 if claims is None else 403)
        return JSONResponse({"node_id": self.node_id, "peer_count": 0, "peers": []})

    async def _serve_health(self, _: Request) -> Response:
        date = time.time() + self.skew_ms / 1000
        text = time.strftime("%a, %d %b %Y %H:%M:%S GMT", time.gmtime(date))
        return JSONResponse({"status": "healthy", "version": "0.9.5"}, headers={"Date": text})

    async def _serve_file(self, request: Request) -> Response:
        claims = self._claims(request)
        if claims is None:
            return JSONResponse({"error": "Invalid or expired token"}, 401)
        if claims.get("scope") == "sync":
            return JSONResponse({"error": "Token scope 'sync' cannot access this endpoint"}, 403)
        path = "/" + request.path_params["path"]
        data = None if path.startswith(_SECRET_TREES[0]) else self.read(path)
        if data is None:
            return JSONResponse({"error": f"Not found: {path}"}, 404)
        return Response(data, headers={"X-AeorDB-Type": "file", "X-AeorDB-Path": path})

    def app(self) -> Starlette:
        return Starlette(
            routes=[
                Route("/auth/token", self._serve_token, methods=["POST"]),
                Route("/sync/join", self._serve_join, methods=["POST"]),
                Route("/sync/diff", self._serve_diff, methods=["POST"]),
                Route("/sync/chunks", self._serve_chunks, methods=["POST"]),
                Route("/sync/status", self._serve_status, methods=["GET"]),
                Route("/system/health", self._serve_health, methods=["GET"]),
                Route("/files/{path:path}", self._serve_file, methods=["GET", "HEAD"]),
            ],
            exception_handlers={404: lambda *_: Response(status_code=404)},
        )


_CHANGE_TYPES = ("added", "modified", "deleted")


def _filter_by_paths(response: dict[str, Any], paths: list[str] | None) -> dict[str, Any]:
    """Filter a diff response by paths. Only globs without wildcards are supported."""
    if paths is None:
        return response
    plain = {path.replace("\\", "") for path in paths}
    changes = {
        name: [item for item in items if item["path"] in plain]
        for name, items in response["changes"].items()
    }
    return {**response, "changes": changes}


class _Server(uvicorn.Server):
    def install_signal_handlers(self) -> None:
        """Do nothing, because the server runs in a thread."""

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


@contextmanager
def serving(node: AeorDB) -> Iterator[AeorDB]:
    """Serve a fake node on its own socket."""
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("127.0.0.1", node.port))
        listener.listen(50)
        node.port = listener.getsockname()[1]
        config = uvicorn.Config(
            node.app(), log_config=None, lifespan="off", date_header=False, ws="none"
        )
        server = _Server(config)
        thread = threading.Thread(target=server.run, args=([listener],), daemon=True)
        thread.start()
        try:
            yield node
        finally:
            server.should_exit = True
            thread.join(timeout=10)
