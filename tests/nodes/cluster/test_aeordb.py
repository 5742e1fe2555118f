"""A real node stays in sync with an AeorDB node and loses nothing, whichever one writes."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.aeordb.fake_node import AeorDB, serving
from tests.support.cluster.cycles import random_bytes
from tests.support.commands.processes import SOON
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess, is_active, wait_until
from tests.support.processes.patches import patched


class Two:
    """An aeorsync node (``ours``) and an AeorDB node (``theirs``)."""

    def __init__(self, ours: NodeProcess, theirs: AeorDB) -> None:
        self.ours = ours
        self.theirs = theirs
        self.put, self.read, self.delete = ours.put, ours.read, ours.delete

    def files(self) -> dict[str, bytes | str]:
        items = self.ours.get("/files/?depth=-1&limit=1000")["items"]
        found: dict[str, bytes | str] = {}
        for item in items:
            if item["entry_type"] == 8:
                found[item["path"]] = item["target"]
            elif item["entry_type"] == 2:
                found[item["path"]] = self.read(item["path"]) or b""
        return found

    def conflicts(self) -> list[str]:
        return [item["path"] for item in self.ours.get("/sync/conflicts")["items"]]

    def seq(self) -> int:
        return int(self.ours.get("/sync/status")["seq"])

    def look(self) -> None:
        """Make the aeorsync node pull from the AeorDB node."""
        answer = self.ours.post("/sync/trigger")
        assert answer["peers_failed"] == 0, answer

    def exchange(self) -> None:
        """Make each node pull from the other."""
        self.look()
        self.theirs.tick()

    def exchange_until(self, condition: Callable[[], object]) -> None:
        wait_until(lambda: self.exchange() or condition())

    def settle(self) -> None:
        """Make both nodes pull until they are in sync."""
        self.exchange_until(lambda: self.files() == self.theirs.files())
        self.look()


@pytest.fixture(scope="module")
def two(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Two]:
    with joined(tmp_path_factory.mktemp("aeordb")) as made:
        yield made


@contextmanager
def joined(folder: Path, **environment: str) -> Iterator[Two]:
    """Start an aeorsync node and an activated AeorDB node that has joined it."""
    with NodeProcess(folder / "a", *SOON, **environment) as ours, serving(AeorDB()) as theirs:
        theirs.join(ours.url, ours.key or "", theirs.url)
        theirs.peers[0].state = "active"
        wait_until(lambda: is_active(ours))
        yield Two(ours, theirs)


def test_edits_deletions_and_moves_replicate_in_both_directions(two: Two) -> None:
    two.put("/do/edited.txt", b"1")
    two.put("/do/deleted.txt", b"1")
    two.put("/do/moved.txt", b"moved by us")
    two.theirs.put("/did/edited.txt", b"1")
    two.theirs.put("/did/deleted.txt", b"1")
    two.theirs.put("/did/moved.txt", b"moved by them")
    two.settle()
    two.put("/did/edited.txt", b"by us")
    two.delete("/did/deleted.txt")
    two.ours.request_json("PATCH", "/files/did/moved.txt", json={"to": "/did/new.txt"})
    two.theirs.put("/do/edited.txt", b"by them")
    two.theirs.delete("/do/deleted.txt")
    two.theirs.rename("/do/moved.txt", "/do/new.txt")
    two.settle()
    assert two.theirs.read("/did/edited.txt") == b"by us"
    assert two.theirs.read("/did/deleted.txt") is None
    assert two.theirs.read("/did/new.txt") == b"moved by them"
    assert two.read("/do/edited.txt") == b"by them"
    assert two.read("/do/deleted.txt") is None
    assert two.read("/do/new.txt") == b"moved by us"
    assert two.conflicts() == []


def test_filtered_paths_are_withheld_from_aeordb_until_the_filter_is_lifted(
    tmp_path: Path,
) -> None:
    with joined(tmp_path) as two:
        [link] = two.ours.get("/sync/peers")["items"]

        def let_pass(**terms: object) -> None:
            two.ours.request_json("PATCH", f"/sync/peers/{link['node_id']}", json=terms)

        let_pass(sync_paths=["/public/**"])
        two.put("/private/a", b"1")
        two.put("/public/a", b"1")
        two.exchange_until(lambda: two.theirs.read("/public/a"))
        assert two.theirs.read("/private/a") is None
        two.delete("/private/a")
        two.put("/private/b", b"1")
        two.put("/public/b", b"1")
        two.exchange_until(lambda: two.theirs.read("/public/b"))
        assert two.theirs.read("/private/b") is None
        let_pass(sync_paths=None)
        two.exchange_until(lambda: two.theirs.read("/private/b"))


def test_symlinks_replicate_and_our_relative_targets_stay_unchanged(two: Two) -> None:
    two.ours.request_json("PUT", "/links/l/ours", json={"target": "file.txt"})
    two.ours.request_json("PUT", "/links/l/becomes", json={"target": "file.txt"})
    two.theirs.link("/l/theirs", "/l/file.txt")
    two.put("/l/file.txt", b"f")
    two.exchange_until(lambda: two.theirs.target("/l/ours") == "/l/file.txt")
    assert two.ours.get("/links/l/ours")["target"] == "file.txt"
    assert two.ours.get("/links/l/theirs")["target"] == "/l/file.txt"
    two.theirs.put("/l/becomes", b"a file now")
    two.ours.request_json("DELETE", "/links/l/ours")
    two.ours.request_json("DELETE", "/links/l/theirs")
    two.settle()
    assert two.read("/l/becomes") == b"a file now"
    assert two.theirs.target("/l/ours") is two.theirs.target("/l/theirs") is None


def test_large_files_are_transferred_once_and_their_chunks_are_reused(two: Two) -> None:
    ours, theirs = random_bytes(1_000_000, 1), random_bytes(1_000_000, 2)
    two.put("/large/ours", ours)
    two.theirs.put("/large/theirs", theirs)
    two.settle()
    assert two.read("/large/theirs") == theirs
    assert two.theirs.read("/large/ours") == ours
    two.theirs.requests.clear()
    seq = two.seq()
    for _ in range(2):
        two.exchange()
    # AeorDB reported our file with different chunk boundaries, and none of it was downloaded
    # again.
    assert [kind for kind, _ in two.theirs.requests if kind == "chunks"] == []
    edited = theirs[:900_000] + b"edited"
    two.theirs.put("/large/theirs", edited)
    two.settle()
    asked = [hashes for kind, hashes in two.theirs.requests if kind == "chunks"]
    assert sum(map(len, asked)) == 1
    assert two.seq() > seq
    assert two.read("/large/theirs") == edited


def test_concurrent_edits_are_both_kept_and_the_resolution_replicates(two: Two) -> None:
    two.put("/c/both.txt", b"base")
    two.settle()
    two.theirs.put("/c/both.txt", b"theirs")
    two.put("/c/both.txt", b"ours")
    two.theirs.tick()
    assert two.conflicts() == ["/c/both.txt"]
    meta = two.ours.get("/sync/conflicts/c/both.txt")
    assert meta["conflict_type"] == "ConcurrentModify"
    ids = {two.ours.request("GET", one["href"]).content: one["id"] for one in meta["versions"]}
    assert ids.keys() == {b"ours", b"theirs"}
    two.settle()
    assert two.theirs.read("/c/both.txt") == two.read("/c/both.txt")
    two.ours.post("/sync/conflicts/c/both.txt", pick=ids[b"ours"])
    two.settle()
    assert two.theirs.read("/c/both.txt") == b"ours"
    assert two.conflicts() == []


def test_internal_files_are_not_replicated_in_either_direction(two: Two) -> None:
    two.theirs.put("/docs/.aeordb-indexes/name.idx", b"index")
    two.theirs.put("/docs/.aeordb-logs/log", b"log")
    two.theirs.put("/.aeordb-conflicts/docs/a/.meta", b"{}")
    two.theirs.put("/docs/text", b"text")
    two.settle()
    answer = two.ours.post("/sync/diff", include_system=True)
    paths = {item["path"] for item in answer["changes"]["files_added"]}
    assert "/docs/text" in paths
    mine = {path for path in paths if ".aeordb" in path}
    assert not any(word in path for path in mine for word in ("jwt", "users", "config", "index"))
    assert not any(word in path for path in mine for word in ("logs", "conflicts"))
    folder = two.ours.data
    assert all(two.theirs.seed not in file.read_bytes() for file in folder.glob("packs/*"))
    theirs = {path for path in two.theirs.tree if path.startswith("/.aeordb-system")}
    assert theirs == set()


def test_corrupt_chunk_is_rejected_and_other_files_still_sync(two: Two) -> None:
    two.theirs.put("/bad/spoiled", b"the right bytes")
    (name,) = two.theirs.tree["/bad/spoiled"][1][0]
    two.theirs.corrupt_chunks[name] = b"the wrong bytes"
    two.theirs.put("/bad/sound", b"sound")
    answer = two.ours.post("/sync/trigger")
    assert (answer["peers_failed"], two.read("/bad/spoiled")) == (1, None)
    assert "does not match its name" in answer["results"][0]["error"]
    assert two.read("/bad/sound") == b"sound"
    two.theirs.corrupt_chunks.clear()
    two.settle()
    assert two.read("/bad/spoiled") == b"the right bytes"


def test_invalid_paths_are_reported_and_other_files_still_sync(two: Two) -> None:
    for path in ("/bad/../escape", "/bad//double", "/bad/nul\0", "/" + "x" * 300):
        two.theirs.put(path, b"bad")
    two.theirs.put("/bad/good", b"good")
    answer = two.ours.post("/sync/trigger")
    assert answer["results"][0]["error"].startswith("4 rejected, first ")
    assert two.read("/bad/good") == b"good"
    for path in [path for path in two.theirs.tree if two.theirs.read(path) == b"bad"]:
        two.theirs.delete(path)
    two.settle()


def test_expired_aeordb_cursor_loses_no_deletion(two: Two) -> None:
    for name in ("kept", "deleted", "edited"):
        two.theirs.put(f"/gc/{name}", b"1")
    two.settle()
    two.theirs.delete("/gc/deleted")
    two.theirs.put("/gc/edited", b"2")
    two.theirs.put("/gc/new", b"3")
    two.theirs.collect_garbage()
    two.put("/gc/ours", b"not there yet, and not deleted there")
    two.look()
    assert two.read("/gc/deleted") is None
    assert two.read("/gc/edited") == b"2"
    assert two.read("/gc/new") == b"3"
    assert two.read("/gc/ours") is not None
    two.settle()
    assert two.conflicts() == []


def test_aeordb_node_that_lost_its_data_gets_it_back(tmp_path: Path) -> None:
    with joined(tmp_path) as two:
        two.theirs.put("/a", b"theirs")
        two.put("/b", b"ours")
        two.settle()
        two.theirs.lose_everything()
        two.look()
        assert two.files() == {"/a": b"theirs", "/b": b"ours"}
        two.settle()
        assert two.theirs.files() == {"/a": b"theirs", "/b": b"ours"}


def test_pull_resumes_after_the_node_is_killed(tmp_path: Path) -> None:
    with joined(tmp_path) as two:
        two.put("/shared", b"shared")
        two.settle()
        for number in range(12):
            two.theirs.put(f"/many/{number}", random_bytes(200_000, number))
        two.theirs.slow_s = 0.2
        for _ in range(3):
            wait_until(lambda: any(kind == "chunks" for kind, _ in two.theirs.requests))
            two.theirs.requests.clear()
            two.ours.kill()
            two.ours.start()
        two.theirs.slow_s = 0.0
        wait_until(lambda: is_active(two.ours))
        two.settle()
        assert two.conflicts() == []
        assert len(two.files()) == 13
        seq = two.seq()
        two.exchange()
        assert two.seq() == seq


def test_our_node_joins_an_aeordb_node(tmp_path: Path) -> None:
    with serving(AeorDB(node_id=(1 << 64) - 1)) as theirs:
        theirs.put("/hello", b"from AeorDB")
        flags = ("--join", theirs.url, "--join-token", theirs.key)
        with NodeProcess(tmp_path / "a", *SOON, *flags) as ours:
            assert ours.key is not None
            (peer,) = theirs.peers
            assert peer.address.endswith(f":{ours.port}")
            peer.address, peer.state = ours.url, "active"
            wait_until(lambda: is_active(ours))
            ours.put("/answer", b"from us")
            Two(ours, theirs).settle()
            assert ours.read("/hello") == b"from AeorDB"
            assert theirs.read("/answer") == b"from us"
            ours.restart()
            wait_until(lambda: is_active(ours))


def test_large_clock_skew_keeps_the_peer_in_its_honeymoon(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a", *SOON) as ours, serving(AeorDB(skew_ms=90_000)) as theirs:
        theirs.join(ours.url, ours.key or "", theirs.url)
        wait_until(lambda: ours.peers()[0]["state"] == "honeymoon")
        wait_until(lambda: "ahead of ours" in (ours.peers()[0]["reason"] or ""))
        assert ours.peers()[0]["presence"] == "active"
        answer = ours.request("POST", "/sync/trigger?force_activate=true").json()
        assert answer["peers_synced"] == 1


def test_a_file_too_large_for_aeordb_is_omitted_and_listed_until_it_is_gone(
    tmp_path: Path,
) -> None:
    def attention() -> list[dict[str, str]]:
        return list(two.ours.get("/attention")["items"])

    lower_limit = "from aeorsync.wire import limits; limits.MAX_AEORDB_FILE = 1000"
    with joined(tmp_path, **patched(lower_limit)) as two:
        two.put("/grown", b"small")
        two.settle()
        two.put("/grown", bytes(1001))
        two.put("/large", bytes(1001))
        two.put("/later", bytes(1000))
        two.exchange_until(lambda: "/later" in two.theirs.files())
        two.exchange()
        assert two.theirs.files() == {"/grown": b"small", "/later": bytes(1000)}
        assert two.read("/grown") == two.read("/large") == bytes(1001)
        two.ours.restart()
        wait_until(attention)
        [entry] = attention()
        assert_mentions(entry["text"], "/grown", "/large")
        two.put("/grown", b"small again")
        two.delete("/large")
        assert attention() == []
        two.settle()
