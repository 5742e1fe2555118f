"""Opens a sample with the current code and compares it with the recorded responses."""

import os
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import httpx
from blake3 import blake3

from aeorsync.device.folder.ledger.registry import FolderRegistry
from tests.support.nodes.processes import NodeProcess
from tests.support.storage.samples import Sample
from tests.support.timing.clock import skewed

TERMS = "address bandwidth_limit compression direction enabled excludes label node_id sync_paths"
"""The stored settings of a peer connection. Its other fields are transient status."""
MOMENTARY = {"presence", "phi", "lag_ms", "queue_size"}
"""The transient status fields of a member."""
FILES = "/files/?depth=-1&limit=1000"


def assert_same_answers(sample: Sample, *flags: str, **environment: str) -> None:
    """Start a node on a sample and compare its responses and files with the recorded ones."""
    # Set the clock to a minute after the recording. Sync runs expire after a month, and deleted
    # files some months later.
    later = sample.facts["now_ms"] // 1000 + 60 - int(time.time())
    members = sample.answers["/sync/members"]["items"]  # a single node lists none
    own = next((one for one in members if one["is_self"]), {})
    name = own.get("name") or "the first"  # the default would be the hostname
    with NodeProcess(sample.node, "--name", name, *flags, **environment, **skewed(later)) as node:
        with node.client(sample.facts["key"]) as client:
            said = {path: client.get(path).json() for path in sample.answers}
            served = {path: hash_of(client, path) for path in sample.facts["contents"]}
        for answers in (sample.answers, said):
            links = answers["/sync/peers"]["items"]
            answers["/sync/peers"] = [
                {term: link[term] for term in TERMS.split()} for link in links
            ]
            for member in answers["/sync/members"]["items"]:
                if member["is_self"]:
                    member.pop("version", None)  # the node has been upgraded
            for path in answers:
                if path.startswith("/files/"):
                    # A listing's ETag now omits the losers, unlike that of `/sync/conflicts`.
                    for item in answers[path].get("items", ()):
                        if item.get("conflict"):
                            del item["etag"]
                if path.startswith("/versions/history/"):
                    # The root hash also covers the node's own member record.
                    answers[path]["history"][0].pop("id")
                    # Releases with version history also list deleted versions.
                    kept = answers[path].get("kept", ())
                    answers[path]["kept"] = [one for one in kept if one.get("end") != "deleted"]
        for keys in (sample.answers["/auth/keys"], sample.answers["/auth/keys/admin"]):
            first_root_key = keys[0] if isinstance(keys, list) else keys["items"][0]
            first_root_key["expires_at"] = 32_503_680_000_000  # it no longer expires
        assert list(differences(sample.answers, said)) == []
        assert served == sample.facts["contents"]


def seen_on(node: NodeProcess) -> list[Any]:
    """Return all files and conflicts. The root hash would also change with member records."""
    with node.client() as client:
        return [client.get(path).json() for path in (FILES, "/sync/conflicts")]


def differences(before: Any, now: Any, at: str = "") -> Iterator[str]:
    """Yield the differences from the recorded value, ignoring new fields."""
    if isinstance(before, dict) and isinstance(now, dict):
        for name in before.keys() - MOMENTARY:
            yield from differences(before[name], now.get(name, "gone"), f"{at}.{name}")
    elif isinstance(before, list) and isinstance(now, list) and len(before) == len(now):
        for number, (one, other) in enumerate(zip(before, now, strict=True)):
            yield from differences(one, other, f"{at}[{number}]")
    elif before != now:
        yield f"{at}: {before!r} became {now!r}"


def hash_of(client: httpx.Client, path: str) -> str:
    """Return the hash of a file as the node serves it."""
    return blake3(client.get(path).raise_for_status().content).hexdigest()


def settle_in(sample: Sample, folder: Path, url: str | None) -> None:
    """Rewrite a synced folder's state as if the folder had always been at its current path.

    Args:
        sample: The sample that contains the folder.
        folder: One of the sample's synced folders.
        url: The server's current address, or None to keep the recorded address.
    """
    places = FolderRegistry(sample.path / "state/aeorsync")
    [(place, note)] = [one for one in places.all() if Path(one[1].local).name == folder.name]
    text = (place.folder / "note.json").read_text()
    text = text.replace(note.local, str(folder)).replace(note.url, url or note.url)
    (place.folder / "note.json").write_text(text)
    # Releases that did not record the cluster derived the state directory's name from the address.
    three = "\0".join((str(folder), note.cluster or url or note.url, note.path))
    place.folder.rename(place.folder.with_name(blake3(three.encode()).hexdigest()[:24]))
    found = f"{folder.stat().st_ino}:{os.statvfs(folder).f_fsid}"
    tag = blake3(f"{folder}\0{note.path}\0ledger.sqlite3".encode()).hexdigest()[:8]
    with (
        closing(sqlite3.connect(places.records_for(folder, note.path)[0][0].ledger)) as ledger,
        ledger,
    ):
        ledger.execute("UPDATE notes SET value = ? WHERE name = 'root'", (found,))
        if ledger.execute("SELECT 1 FROM notes WHERE name = 'tag'").fetchone():
            return  # a stored tag does not depend on the path
        for part in folder.glob(".aeorsync-tmp-*"):
            name = f".aeorsync-tmp-{tag}{part.name[22:]}"
            ledger.execute("UPDATE partials SET temp = ? WHERE temp = ?", (name, part.name))
            part.rename(part.with_name(name))


def run(sample: Sample, *arguments: str, code: int = 0) -> None:
    """Run an aeorsync command in the sample's environment."""
    command = [sys.executable, "-m", "aeorsync", *arguments]
    done = subprocess.run(
        command, env=sample.environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == code, done.stdout + done.stderr
