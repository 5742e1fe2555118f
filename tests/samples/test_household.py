"""A release's household opens whole: its data folder, its backup, its chunk index and a home.

The expected values repeat what `make.household` did. Only the keys and the link are recorded.
"""

import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from blake3 import blake3

from aeorsync import Client
from tests.samples.opening import run, seen_on, settle_in
from tests.support.nodes.processes import NodeProcess
from tests.support.storage.samples import Sample, of_kind
from tests.support.timing.clock import skewed

pytestmark = of_kind("household")

CONTENTS = {
    "/Ada/taxes.txt": b"only for Ada\n",
    "/Ada/Trip/plan.txt": b"leave on Friday\n",
    "/Ada/Trip/days/monday.txt": b"the museum\n",
    "/Ada/Trip/secret/gift.txt": b"a kite for Bo\n",
    "/Ada/Trip/hotel.txt": b"in the hills\n",
    "/Bo/homework.txt": b"seven times eight\n",
    "/Photos/beach.jpg": bytes(range(256)) * 2000,
}
READERS = {
    "/Ada/taxes.txt": {"Ada"},
    "/Ada/Trip/plan.txt": {"Ada", "Bo", "Cy"},
    "/Ada/Trip/days/monday.txt": {"Ada", "Bo", "Cy"},
    "/Ada/Trip/secret/gift.txt": {"Ada", "Cy"},
    "/Ada/Trip/hotel.txt": {"Ada", "Bo", "Cy"},
    "/Bo/homework.txt": {"Bo"},
    "/Photos/beach.jpg": {"Ada", "Bo", "Cy"},
}
OTHER_HOTEL = b"by the sea\n"
"""The earlier version in the conflict at /Ada/Trip/hotel.txt."""


@pytest.fixture(params=["data-folder", "restored-backup"])
def household(
    request: pytest.FixtureRequest, sample: Sample, tmp_path: Path
) -> Iterator[NodeProcess]:
    """A node on the sample's data folder, or on a folder that was restored from its backup."""
    data = sample.node
    if request.param == "restored-backup":
        data = tmp_path / "restored"
        backup = str(sample.path / "backup")
        run(sample, "backup", "restore", backup, "-D", str(data), "--no-service", "--yes")
    # The link and the trash expire after 30 days, so the clock is set to the sample's time.
    clock = skewed(sample.facts["now_ms"] // 1000 + 60 - int(time.time()))
    with NodeProcess(data, **clock) as node:
        node.key = sample.facts["key"]
        yield node


def test_a_household_keeps_its_files_and_everyone_keeps_their_access(
    sample: Sample, household: NodeProcess
) -> None:
    assert_files_and_readers(sample, household)
    assert_password_roles_and_link(sample, household)
    assert_conflict_trash_and_private_folder(sample, household)


def assert_files_and_readers(sample: Sample, node: NodeProcess) -> None:
    items = node.get("/files/?depth=-1&limit=1000")["items"]
    files = {item["path"] for item in items if item["entry_type"] == 2}
    assert {path for path in files if not path.startswith("/Cy/diary")} == CONTENTS.keys()
    for person, key in sample.facts["people"].items():
        for path, content in CONTENTS.items():
            response = node.request("GET", f"/files{path}", key)
            if person in READERS[path]:
                assert response.content == content, (person, path)
            else:
                assert response.status_code == 404, (person, path)


def assert_password_roles_and_link(sample: Sample, node: NodeProcess) -> None:
    login = node.post(
        "/auth/logins", username="Bo", password="correct horse battery", name="spare"
    )
    editor, viewer = login["key"], sample.facts["people"]["Cy"]
    assert node.request("PUT", "/files/Ada/Trip/bo.txt", editor, content=b"x").status_code == 201
    assert node.request("PUT", "/files/Ada/Trip/cy.txt", viewer, content=b"x").is_client_error
    assert node.read("/Ada/Trip/cy.txt") is None
    assert node.request("PUT", "/files/Photos/cy.jpg", viewer, content=b"x").status_code == 201
    with node.client() as visitor:
        del visitor.headers["Authorization"]
        assert visitor.get(f"{sample.facts['link']}/monday.txt?download=1").text == "the museum\n"


def assert_conflict_trash_and_private_folder(sample: Sample, node: NodeProcess) -> None:
    [conflict] = node.get("/sync/conflicts")["items"]
    assert conflict["path"] == "/Ada/Trip/hotel.txt"
    versions = {node.request("GET", version["href"]).content for version in conflict["versions"]}
    assert versions == {CONTENTS["/Ada/Trip/hotel.txt"], OTHER_HOTEL}

    assert node.read("/Ada/old/letter.txt") is None
    run(sample, "restore", "/Ada/old/letter.txt", *node.client_flags)
    assert node.read("/Ada/old/letter.txt") == b"deleted by mistake\n"

    with Client(node.url, sample.facts["people"]["Cy"]) as cy:
        diary = cy.private("/Cy/diary", passphrase="grüne Wiese")
        assert diary.read("/Cy/diary/may.txt") == b"Dear diary\n"


def test_a_chunk_index_is_reused_and_gives_each_person_only_their_chunks(sample: Sample) -> None:
    before = indexed_contents(sample)
    # A small file is a single chunk, whose id formats.md defines.
    small_files = {
        blake3(b"chunk:" + content).hexdigest(): path
        for path, content in CONTENTS.items()
        if path.endswith(".txt")
    }
    with NodeProcess(sample.node) as node:
        for person, key in sample.facts["people"].items():
            body = {"hashes": list(small_files)}
            chunks = node.request("POST", "/sync/chunks", key, json=body).json()["chunks"]
            received = {small_files[chunk["hash"]] for chunk in chunks}
            assert received == {path for path in small_files.values() if person in READERS[path]}
        assert node.stop() == 0
    assert indexed_contents(sample) == before


def indexed_contents(sample: Sample) -> list[tuple[int, bytes]]:
    """Return the contents in the chunk index. A rebuilt index numbers them differently."""
    with closing(sqlite3.connect(sample.node / "chunks.sqlite3")) as index:
        return index.execute("SELECT content, digest FROM contents ORDER BY content").fetchall()


def test_a_home_knows_what_it_synced_before_the_upgrade(sample: Sample, node: NodeProcess) -> None:
    home, config = sample.path / "folders/home", sample.path / "home.toml"
    settle_in(sample, home, node.url)
    [file] = sample.path.glob("state/aeorsync/folders/*/ledger.sqlite3")
    with closing(sqlite3.connect(file)) as ledger:
        assert ledger.execute("PRAGMA user_version").fetchone() == (6,)
    config.write_text(f'[[sync]]\nlocal = "{home}"\nremote = "{node.url}/Bo"\nhome = true\n')
    sync = ("sync", "--all", "--config", str(config), "--key", sample.facts["people"]["Bo"])
    trip = home / "Shared with me/Ada/Trip"
    [conflict_copy] = trip.glob("hotel (conflict *")

    on_the_node = seen_on(node)
    run(sample, *sync, code=30)
    assert seen_on(node) == on_the_node
    assert {path: path.read_bytes() for path in home.rglob("*") if path.is_file()} == {
        home / "homework.txt": CONTENTS["/Bo/homework.txt"],
        home / "Shared with me/Photos/beach.jpg": CONTENTS["/Photos/beach.jpg"],
        trip / "plan.txt": CONTENTS["/Ada/Trip/plan.txt"],
        trip / "days/monday.txt": CONTENTS["/Ada/Trip/days/monday.txt"],
        trip / "hotel.txt": CONTENTS["/Ada/Trip/hotel.txt"],
        conflict_copy: OTHER_HOTEL,
    }

    # Without the ledger, the edit would be withheld, and the deleted files would return.
    (trip / "plan.txt").write_bytes(b"leave on Sunday\n")
    (trip / "days/monday.txt").unlink()
    conflict_copy.unlink()
    run(sample, *sync)
    assert node.read("/Ada/Trip/plan.txt") == b"leave on Sunday\n"
    assert node.read("/Ada/Trip/days/monday.txt") is None
    assert node.get("/sync/conflicts")["items"] == []
