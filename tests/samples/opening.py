"""Opens a sample with today's code, and compares it with what was recorded."""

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

from aeorsync.folder.ledger.registry import FolderRegistry
from tests.samples.conftest import Sample
from tests.support.clock import skewed
from tests.support.nodes import NodeProcess

TERMS = "address bandwidth_limit compression direction enabled excludes label node_id sync_paths"
"""What is remembered of a link; the rest is how it stands."""
MOMENTARY = {"presence", "phi", "lag_ms", "queue_size"}
"""What is told of a member as it stands."""
FILES = "/files/?depth=-1&limit=1000"


def assert_same_answers(sample: Sample, *flags: str, **environment: str) -> None:
    """Start today's node on a sample, and compare its answers and files with the recorded ones."""
    # A minute later: after a month cycles are forgotten, and after some more what was deleted.
    later = sample.facts["now_ms"] // 1000 + 60 - int(time.time())
    members = sample.answers["/sync/members"]["items"]  # a single node lists none
    own = next((one for one in members if one["is_self"]), {})
    name = own.get("name") or "the first"  # else it has that of the machine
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
                if path.startswith("/versions/history/"):
                    # The root of everything, with what the node says of itself.
                    answers[path]["history"][0].pop("id")
                    # Since versions are kept, it also lists what was deleted.
                    kept = answers[path].get("kept", ())
                    answers[path]["kept"] = [one for one in kept if one.get("end") != "deleted"]
        assert list(differences(sample.answers, said)) == []
        assert served == sample.facts["contents"]


def seen_on(node: NodeProcess) -> list[Any]:
    """Every file and conflict. The root hash also changes with what a node says of itself."""
    with node.client() as client:
        return [client.get(path).json() for path in (FILES, "/sync/conflicts")]


def differences(before: Any, now: Any, at: str = "") -> Iterator[str]:
    """What is not as it was; new fields are none."""
    if isinstance(before, dict) and isinstance(now, dict):
        for name in before.keys() - MOMENTARY:
            yield from differences(before[name], now.get(name, "gone"), f"{at}.{name}")
    elif isinstance(before, list) and isinstance(now, list) and len(before) == len(now):
        for number, (one, other) in enumerate(zip(before, now, strict=True)):
            yield from differences(one, other, f"{at}[{number}]")
    elif before != now:
        yield f"{at}: {before!r} became {now!r}"


def hash_of(client: httpx.Client, path: str) -> str:
    """Of a file as it is served."""
    return blake3(client.get(path).raise_for_status().content).hexdigest()


def settle_in(sample: Sample, folder: Path, url: str | None) -> None:
    """Have the state of a folder say where the folder is now, as if it had always been there.

    Args:
        sample: Whose it is.
        folder: One of its folders.
        url: The server's address now; None if that has another one than it had.
    """
    places = FolderRegistry(sample.path / "state/aeorsync")
    [(place, note)] = [one for one in places.all() if Path(one[1].local).name == folder.name]
    text = (place.folder / "note.json").read_text()
    text = text.replace(note.local, str(folder)).replace(note.url, url or note.url)
    (place.folder / "note.json").write_text(text)
    # Versions that did not note the cluster named places by the address.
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
    """A command as the owner of the sample types it."""
    command = [sys.executable, "-m", "aeorsync", *arguments]
    done = subprocess.run(
        command, env=sample.environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == code, done.stdout + done.stderr
