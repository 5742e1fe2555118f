"""A purge covers what the Nextcloud apps have said about a file."""

import sqlite3
from contextlib import closing
from hashlib import sha1
from pathlib import Path

from tests.support.api.apps import FILES
from tests.support.nodes.processes import NodeProcess, wait_until

SPACES = 'xmlns="DAV:" xmlns:oc="http://owncloud.org/ns" xmlns:nc="http://nextcloud.org/ns"'
LIVE_PHOTO = "nc:metadata-files-live-photo"


def upload(node: NodeProcess, name: str, created: str) -> list[str]:
    """Upload a live photo, and return the values of its properties."""
    checksum = sha1(name.encode(), usedforsecurity=False).hexdigest()
    headers = {"OC-Checksum": f"SHA1:{checksum}", "X-OC-Ctime": created}
    node.request("PUT", f"{FILES}/{name}", content=name, headers=headers)
    change = f"<set><prop><{LIVE_PHOTO}>{name}.mov</{LIVE_PHOTO}></prop></set>"
    body = f"<propertyupdate {SPACES}>{change}</propertyupdate>"
    node.request("PROPPATCH", f"{FILES}/{name}", content=body)
    return [checksum, created, f"{name}.mov"]


def test_a_purge_erases_the_properties_of_its_files_and_keeps_the_others(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node:
        purged, kept = upload(node, "secret", "1234567891"), upload(node, "other", "1234567892")
        node.request("PATCH", "/files/other", json={"to": "/moved"})
        node.post("/system/purges", path="/secret")
        wait_until(lambda: node.get("/system/purges")["items"][0]["nodes"][0]["done"])
        stored = b"".join(path.read_bytes() for path in node.data.glob("meta.sqlite3*"))
        assert [value for value in purged + kept if value.encode() in stored] == kept
        names = f"<oc:checksums/><nc:creation_time/><{LIVE_PHOTO}/>"
        body = f"<propfind {SPACES}><prop>{names}</prop></propfind>"
        listing = node.request("PROPFIND", f"{FILES}/moved", content=body).text
        assert [value for value in kept if value in listing] == kept


def test_garbage_collection_keeps_the_properties_of_current_and_trashed_files(tmp_path):
    with NodeProcess(tmp_path / "node") as node:
        trashed = upload(node, "trashed", "1234567891")[:2]
        _, created, _ = upload(node, "edited", "1234567892")
        node.put("/edited", b"has another checksum")
        node.request("PATCH", "/files/edited", json={"to": "/moved"})
        node.delete("/trashed")
        node.collect_garbage()
    with closing(sqlite3.connect(node.data / "meta.sqlite3")) as db:
        rows = db.execute("SELECT value FROM notes WHERE space LIKE 'app c%'").fetchall()
    assert {value.decode().removeprefix("SHA1:") for (value,) in rows} == {*trashed, created}
