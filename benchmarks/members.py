"""Measures what a large library and many shares cost a member who is no administrator."""

import os
import random
import statistics
from collections.abc import Callable
from functools import partial
from pathlib import Path

import httpx

from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.core.paths import parse
from aeorsync.core.versions import Content
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.compression import PLAIN
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.runtime.clock import SystemClock
from benchmarks import web_servers
from benchmarks.folder import run
from benchmarks.measuring import Figures, NodeProcess, cpu_seconds, scaled
from tests.support.loopback.relay import Relay
from tools.folders.clients import FolderProcess

ALBUMS = 500
ALBUM_PHOTOS = 100
PHOTO_CHUNKS = 24
CHUNK_BYTES = 16


class Member:
    """A person who is signed in with a browser."""

    def __init__(self, node: NodeProcess, name: str) -> None:
        self._node = node
        self._cookie = ""
        code = node.post("/invitations", person=name, sign_in=True)["code"]
        reply = self.request("POST", "/console/session", key=code)
        self._cookie = reply.headers["set-cookie"].partition(";")[0]

    def request(self, method: str, url: str, **body: object) -> httpx.Response:
        with self._node.client() as client:
            client.headers = {"Cookie": self._cookie, "Origin": self._node.url}
            return client.request(method, url, json=body or None).raise_for_status()

    def share(self, path: str, person: str) -> None:
        self.request("POST", "/files/mkdir", path=path)
        self.request("POST", "/auth/shares", path=path, person=person)

    def laptop(self, folder: Path, name: str, url: str) -> FolderProcess:
        key = self.request("POST", "/auth/keys", label=name).json()["key"]
        return FolderProcess(folder, name, url, key)


def store_album(store: EmbeddedStore) -> list[Content]:
    """Store photos with a realistic number of distinct chunks, each of only a few bytes."""
    photos = []
    chunks = []
    for _ in range(ALBUM_PHOTOS):
        bodies = [random.randbytes(CHUNK_BYTES) for _ in range(PHOTO_CHUNKS)]
        chunks += [StoredChunk(chunk_id(body), PLAIN, CHUNK_BYTES, body) for body in bodies]
        refs = b"".join(chunk_id(body) + CHUNK_BYTES.to_bytes(8) for body in bodies)
        whole = b"".join(bodies)
        photos.append(Content(content_hash(whole), len(whole), 0, refs))
    store.put_chunks(chunks)
    return photos


def add_photos(data: Path) -> None:
    """Write Bo's photos into the data folder of a stopped node."""
    store = EmbeddedStore(data, first_head(1))
    repository = Repository(store, SystemClock())

    def put_album(album: int, photos: list[Content], draft: Draft) -> None:
        for number, content in enumerate(photos):
            path = parse(f"/Bo/Photos/{album}/IMG_{number}.raw")
            put_file(draft, path, FileState(content, "application/octet-stream"))

    for album in range(scaled(ALBUMS)):
        repository.commit(partial(put_album, album, store_album(store))).result()
    repository.close()


def node_seconds(node: NodeProcess, action: Callable[[], object]) -> float:
    """Return the processor time that an action costs an otherwise idle node."""
    web_servers.await_idle(web_servers.ours(node))
    before = cpu_seconds(node)
    action()
    return cpu_seconds(node) - before


def measure_activity(node: NodeProcess, bo: Member, cy: Member, figures: Figures) -> None:
    page = partial(bo.request, "GET", "/versions/timeline/Bo?details=true")
    seconds = []
    for numbers in (range(5), range(5, 50)):
        for number in numbers:
            cy.share(f"/Cy/{number}", "Bo")
        seconds.append(statistics.median(node_seconds(node, page) for _ in range(5)))
        figures.add(f"Activity with {numbers.stop} shares", seconds[-1], "s", "", met=True)
    ratio = seconds[1] / max(seconds[0], 0.01)
    figures.add("Activity, 50 shares against 5", ratio, "x", "<= 2", met=ratio <= 2)


def measure_save(node: NodeProcess, letters: FolderProcess, cause: str, figures: Figures) -> None:
    (letters.root / "letter.odt").write_bytes(os.urandom(300_000))
    seconds = node_seconds(node, partial(run, letters))
    figures.add(f"first save after {cause}", seconds, "s", "<= 0.2", met=seconds <= 0.2)


def measure_traffic(node: NodeProcess, bo: Member, cy: Member, figures: Figures) -> None:
    with Relay(node.port) as relay:
        url = f"{relay.url}/Bo/Photos"
        laptops = [bo.laptop(node.data.parent, f"members-{name}", url) for name in "ab"]
        for laptop in laptops:
            run(laptop)
        before = relay.bytes_forwarded + relay.bytes_returned
        cy.share("/Cy/Unrelated", "Bo")
        for laptop in laptops:
            run(laptop)
        moved = (relay.bytes_forwarded + relay.bytes_returned - before) / 1000
    figures.add("two laptops after an unrelated share", moved, "kB", "<= 50", met=moved <= 50)


def bench_members(folder: Path, figures: Figures) -> None:
    """Bo has 50,000 photos, and Cy shares 50 folders with Bo."""
    with NodeProcess(folder / "members-node") as node:
        bo = Member(node, "Bo")
        cy = Member(node, "Cy")
        letters = bo.laptop(folder, "members-letters", f"{node.url}/Bo/Letters")
        run(letters)
        node.stop()
        add_photos(node.data)
        node.start()
        measure_activity(node, bo, cy, figures)
        run(letters)  # it passes over the changes that added the photos
        node.restart()
        measure_save(node, letters, "a restart", figures)
        cy.share("/Cy/Trip", "Bo")
        measure_save(node, letters, "a new share", figures)
        size = sum(file.stat().st_size for file in node.data.glob("chunks.sqlite3*"))
        figures.add("index of chunks on disk", size / 1e6, "MB", "", met=True)
        measure_traffic(node, bo, cy, figures)


MEMBER_WORKS = {"members": bench_members}
