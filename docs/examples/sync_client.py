"""Keep a local folder in sync with a folder on an aeorsync cluster.

    AEORSYNC_KEY=KEY python sync_client.py ~/notes /notes http://a:6830 http://b:6830

docs/guide/write-a-client.md explains the requests, the rules and the limits.
"""

import argparse
import base64
import itertools
import logging
import os
import re
import secrets
import sqlite3
import tempfile
import time
from contextlib import closing, suppress
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

import httpx
from blake3 import blake3

STATE_FOLDER = ".sync-client"
CHUNK_SIZE = 262_144
MAX_VERSIONS_PER_REQUEST = 10_000
SCAN_INTERVAL_S = 5
RETRY_DELAY_S = 1

log = logging.getLogger("sync")


class Version(NamedTuple):
    """A version of a file. Its ``etag`` covers no other version, so it can be a base."""

    id: str
    etag: str
    content_hash: str


class Folder:
    """The local files, and the version that each had when it was last synced."""

    def __init__(self, root: Path, remote_root: str) -> None:
        self.root = root.resolve()
        self.remote_root = PurePosixPath("/", remote_root)
        self.state = self.root / STATE_FOLDER
        self.state.mkdir(parents=True, exist_ok=True)
        self.database = sqlite3.connect(self.state / "synced.sqlite3", isolation_level=None)
        self.database.execute(
            "CREATE TABLE IF NOT EXISTS synced (path PRIMARY KEY, id, etag, content_hash)"
        )

    def close(self) -> None:
        """Close the database."""
        self.database.close()

    def synced_versions(self) -> dict[str, Version]:
        """Return the synced version of each path."""
        rows = self.database.execute("SELECT * FROM synced")
        return {path: Version(*fields) for path, *fields in rows}

    def remember(self, path: str, version: Version) -> None:
        """Record a version. Call this only once both sides have stored it."""
        self.database.execute("REPLACE INTO synced VALUES (?, ?, ?, ?)", (path, *version))

    def forget(self, path: str) -> None:
        """Drop the record of a file that neither side has."""
        self.database.execute("DELETE FROM synced WHERE path = ?", (path,))

    def paths(self) -> set[str]:
        """Return the remote path of each local file."""
        files = (file for file in self.root.rglob("*") if not file.is_relative_to(self.state))
        names = (file.relative_to(self.root) for file in files if file.is_file())
        return {str(self.remote_root / name) for name in names}

    def locate(self, path: str) -> Path:
        """Return the local file for a remote path, which is not trusted."""
        name = PurePosixPath(path).relative_to(self.remote_root)
        if not name.parts or name.parts[0].casefold() == STATE_FOLDER:
            raise ValueError("the name is reserved")
        file = self.root / name
        if os.path.realpath(file) != str(file):
            raise ValueError("the path contains .. or a symlink")
        return file


class Client:
    """Syncs a folder with one node."""

    def __init__(self, folder: Folder, http: httpx.Client) -> None:
        self.folder = folder
        self.http = http
        self.listing: dict[str, Any] = {}
        self.root_hash: str | None = None

    def post(self, url: str, **body: object) -> dict[str, Any]:
        """Send a JSON request and return the response."""
        response = self.http.post(url, json=body).raise_for_status()
        return dict(response.json())

    def follow(self) -> None:
        """Sync after each event, and periodically for local edits, until the node fails."""
        query = {
            "path_prefix": str(self.folder.remote_root),
            "events": "entries_created,entries_deleted",
        }
        while True:
            # Subscribe first, so that a change during the sync is not missed.
            with self.http.stream(
                "GET", "/system/events", params=query, timeout=SCAN_INTERVAL_S
            ) as events:
                events.raise_for_status()
                self.sync()
                with suppress(httpx.ReadTimeout):
                    for line in events.iter_lines():
                        if line.startswith("event:"):
                            break

    def sync(self) -> None:
        """Sync every file once. A file that fails is tried again the next time."""
        synced = self.folder.synced_versions()
        self.update_listing()
        outdated = self.find_outdated(synced)
        self.update_listing()  # the node may have caught up with its peers in order to answer
        for path in sorted({*self.listing, *synced, *self.folder.paths()}):
            try:
                self.sync_file(path, synced.get(path), is_outdated=path in outdated)
            except (OSError, ValueError, httpx.HTTPStatusError) as error:
                log.warning("skipped %s: %s", path, error)

    def update_listing(self) -> None:
        """Apply the node's changes to the listing of its files."""
        literal_root = re.sub(r"[*?\[\]{}\\]", r"\\\g<0>", str(self.folder.remote_root))
        glob = literal_root.rstrip("/") + "/**"
        while True:
            page = self.post("/sync/diff", paths=[glob], since_root_hash=self.root_hash)
            changes = page["changes"]
            if page["begins"]:
                self.listing.clear()
            for entry in changes["files_deleted"]:
                self.listing.pop(entry["path"], None)
            for entry in changes["files_added"] + changes["files_modified"]:
                self.listing[entry["path"]] = entry
            self.root_hash = page["root_hash"]
            if not page["more"]:
                return

    def listed_version(self, path: str) -> Version | None:
        """Return the node's version of a file, which in a conflict is the winner."""
        entry = self.listing.get(path)
        if entry is None:
            return None
        return Version(entry["version"], entry.get("base", entry["etag"]), entry["content_hash"])

    def find_outdated(self, synced: dict[str, Version]) -> set[str]:
        """Return the paths whose synced version was replaced or deleted.

        The listing cannot tell: it also differs if the node lags, or if ours lost a conflict.
        """
        differing = [
            (path, {"version": version.id, "etag": version.etag})
            for path, version in synced.items()
            if version != self.listed_version(path)
        ]
        outdated: set[str] = set()
        for start in range(0, len(differing), MAX_VERSIONS_PER_REQUEST):
            versions = dict(differing[start : start + MAX_VERSIONS_PER_REQUEST])
            outdated.update(self.post("/sync/seen", versions=versions)["past"])
        return outdated

    def sync_file(self, path: str, synced: Version | None, *, is_outdated: bool) -> None:
        """Compare the local, the synced and the remote version of a file, and act."""
        file = self.folder.locate(path)
        remote = self.listed_version(path)
        if not file.is_file():
            if remote:
                self.download(path, remote, replaces=None)
            else:
                self.folder.forget(path)
            return
        local_hash = hash_file(file)
        may_adopt_remote = synced is None or is_outdated
        if remote and remote.content_hash == local_hash and may_adopt_remote:
            self.folder.remember(path, remote)
        elif synced is None:
            self.upload(path, base="")
        elif synced.content_hash != local_hash:
            self.upload(path, base=synced.etag)
        elif is_outdated and remote:
            self.download(path, remote, replaces=synced)
        elif is_outdated:
            remove_unless_edited(file, synced)
            self.folder.forget(path)

    def download(self, path: str, remote: Version, replaces: Version | None) -> None:
        """Fetch and verify a file, and only then give it its name."""
        file = self.folder.locate(path)
        with tempfile.NamedTemporaryFile(dir=self.folder.state, buffering=0) as temporary:
            for chunk_id in self.listing[path]["chunk_hashes"]:
                temporary.write(self.fetch_chunk(chunk_id))
            if hash_file(Path(temporary.name)) != remote.content_hash:
                raise ValueError("the content does not match its hash")
            os.fsync(temporary.fileno())
            if replaces:
                remove_unless_edited(file, replaces)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.hardlink_to(temporary.name)  # unlike a rename, this never overwrites a file
        flush_folder(file.parent)
        self.folder.remember(path, remote)

    def fetch_chunk(self, chunk_id: str) -> bytes:
        """Download and verify one chunk."""
        for chunk in self.post("/sync/chunks", hashes=[chunk_id])["chunks"]:
            data = base64.b64decode(chunk["data"])
            if hash_chunk(data) == chunk_id:
                return data
        raise ValueError(f"chunk {chunk_id} is missing or corrupt")

    def upload(self, path: str, base: str) -> None:
        """Write a file with a base, so that the node keeps any version that we have not seen."""
        chunk_ids = []
        hasher = blake3()
        with self.folder.locate(path).open("rb") as stream:
            os.fsync(stream.fileno())  # or a power cut could undo an edit that we have recorded
            while data := stream.read(CHUNK_SIZE):
                chunk_id = hash_chunk(data)
                self.http.put(f"/blobs/chunks/{chunk_id}", content=data).raise_for_status()
                chunk_ids.append(chunk_id)
                hasher.update(data)
        change = {"path": path, "chunks": chunk_ids, "base": base}
        [written] = self.post("/blobs/commit", files=[change])["files"]
        version = Version(written["version"], written["etag"], hasher.hexdigest())
        self.folder.remember(path, version)
        if written["conflict"]:
            log.warning("conflict at %s: the node keeps both versions", path)


def hash_chunk(data: bytes) -> str:
    """Return the id of a chunk."""
    return blake3(b"chunk:" + data).hexdigest()


def hash_file(file: Path) -> str:
    """Return the content hash of a file."""
    hasher = blake3()
    with file.open("rb") as stream:
        while data := stream.read(CHUNK_SIZE):
            hasher.update(data)
    return hasher.hexdigest()


def remove_unless_edited(file: Path, synced: Version) -> None:
    """Free a file's name. If it was edited at the last moment, it stays under another name."""
    # Rename first: if we checked first, an edit could be saved between the check and the removal.
    kept = file.rename(file.with_name(f"kept-{secrets.token_hex(4)}-{file.name[-50:]}"))
    if hash_file(kept) == synced.content_hash:
        kept.unlink()
    flush_folder(file.parent)


def flush_folder(folder: Path) -> None:
    """Make the names in a folder survive a power cut."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def main() -> None:
    """Follow one node, and change to the next whenever it fails."""
    parser = argparse.ArgumentParser(description="Keep a folder in sync with aeorsync nodes.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("remote_folder")
    parser.add_argument("urls", nargs="+")
    arguments = parser.parse_args()
    headers = {"Authorization": f"Bearer {os.environ['AEORSYNC_KEY']}"}
    with closing(Folder(arguments.folder, arguments.remote_folder)) as folder:
        for url in itertools.cycle(arguments.urls):
            try:
                with httpx.Client(base_url=url, headers=headers, timeout=60) as http:
                    Client(folder, http).follow()
            except httpx.HTTPError as error:
                log.warning("%s failed: %s", url, error)
                time.sleep(RETRY_DELAY_S)


if __name__ == "__main__":
    main()
