"""`/versions/export`, `diff`, `import` and `promote`."""

import random
from pathlib import Path

import pytest

from aeorsync.node.storage.transfer.archive import MAGIC
from tests.api.api_requests import put, snapshot
from tests.support.api.nodes import NodeClient, Start

FULL = Path("/dev/full")


@pytest.fixture
def other(start: Start, tmp_path: Path) -> NodeClient:
    """A second node with no shared history."""
    return start(tmp_path / "other")


def test_export_of_one_node_is_imported_by_another(call: NodeClient, other: NodeClient) -> None:
    put(call, "/d/a", b"a" * 300_000)
    put(call, "/gone", b"1")
    call("DELETE", "/files/gone")
    sent = call("POST", "/versions/export")
    assert sent.status_code == 200
    assert sent.headers["content-type"] == "application/octet-stream"
    assert "attachment" in sent.headers["content-disposition"]
    assert sent.content.startswith(MAGIC)
    put(other, "/mine", b"mine")
    reply = other("POST", "/versions/import?force=true&promote=true", content=sent.content)
    told = reply.json()
    assert (reply.status_code, told["status"], told["backup_type"]) == (200, "success", "export")
    assert (told["head_promoted"], told["conflicts"]) == (True, 0)
    assert told["version_hash"] == call.repository.head.root.hex()
    assert other.read("/d/a") == b"a" * 300_000
    assert other("GET", "/files/mine").content == b"mine"
    again = other.json("POST", "/versions/import", content=sent.content)
    assert (again["changed"], again["head_promoted"]) == (0, False)
    assert not list((other.here.node.folder or Path()).glob("incoming/*"))


def test_a_snapshot_is_exported_by_name_id_or_root(call: NodeClient, other: NodeClient) -> None:
    put(call, "/a", b"old")
    made = snapshot(call, "s")
    put(call, "/a", b"new")
    for query in ("snapshot=s", f"snapshot={made['id']}", f"hash={made['root_hash']}"):
        sent = call("POST", f"/versions/export?{query}")
        assert sent.status_code == 200
        other("POST", "/versions/import", content=sent.content)
    assert other("GET", "/files/a").content == b"old"
    assert call.status("POST", "/versions/export?snapshot=no") == 404
    assert call.status("POST", f"/versions/export?hash={'00' * 32}") == 404


def test_patch_export_is_smaller_and_applies_on_top_of_its_base(
    call: NodeClient, other: NodeClient
) -> None:
    put(call, "/same", random.Random(1).randbytes(200_000))
    put(call, "/a", b"old")
    snapshot(call, "before")
    whole = call("POST", "/versions/export?snapshot=before").content
    put(call, "/a", b"new")
    patch = call("POST", "/versions/diff?from=before").content
    assert len(patch) < len(whole)
    assert call.status("POST", "/versions/diff") == 400
    assert call.status("POST", "/versions/diff?from=no") == 404
    other("POST", "/versions/import", content=whole)
    told = other.json("POST", "/versions/import", content=patch)
    assert told["backup_type"] == "patch"
    assert other("GET", "/files/a").content == b"new"


def test_truncated_altered_or_invalid_export_changes_nothing(call: NodeClient) -> None:
    put(call, "/a", b"1")
    sent = call("POST", "/versions/export").content
    call("DELETE", "/files/a")
    root = call.repository.head.root
    middle = len(sent) // 2
    altered = sent[:middle] + bytes([sent[middle] ^ 1]) + sent[middle + 1 :]
    for bad in (b"", b"no", sent[:-1], altered):
        reply = call("POST", "/versions/import", content=bad)
        assert reply.status_code == 400
        assert "incoming" not in reply.text
    assert call.repository.head.root == root
    assert call.status("POST", "/versions/import?mode=restore", content=sent) == 400
    assert call.status("POST", "/versions/import?mode=other", content=sent) == 400


def test_keys_are_imported_only_with_the_system_option(
    call: NodeClient, other: NodeClient
) -> None:
    key, _ = call.here.make_key()
    put(call, "/a", b"1")
    sent = call("POST", "/versions/export").content
    told = other.json("POST", "/versions/import", content=sent)
    assert told["entries_skipped"] >= 1
    assert other.status("GET", "/files/a", token=key) == 401
    other("POST", "/versions/import?system=true", content=sent)
    assert other("GET", "/files/a", token=key).content == b"1"


def test_promoting_a_retained_root_snapshots_the_current_tree(call: NodeClient) -> None:
    put(call, "/a", b"old")
    made = snapshot(call, "s")
    put(call, "/a", b"new")
    reply = call.json("POST", f"/versions/promote?hash={made['root_hash']}")
    assert (reply["status"], reply["head"], reply["changed"]) == ("promoted", made["root_hash"], 1)
    assert call.read("/a") == b"old"
    kept = call("GET", f"/files/a?snapshot={reply['auto_snapshot']}")
    assert kept.content == b"new"
    now = call.repository.head.root.hex()
    assert call.json("POST", f"/versions/promote?hash={now}")["changed"] == 0
    assert call.status("POST", f"/versions/promote?hash={'ab' * 32}") == 404
    for bad in ("", "?hash=xyz"):
        assert call.status("POST", f"/versions/promote{bad}") == 400


@pytest.mark.skipif(not FULL.exists(), reason="needs /dev/full")
def test_an_import_onto_a_full_disk_is_refused_as_such(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = Path.open
    monkeypatch.setattr(
        Path,
        "open",
        lambda at, mode="r", *how, **more: real(
            *((FULL, "wb") if mode == "xb" else (at, mode)), *how, **more
        ),
    )
    reply = call("POST", "/versions/import", content=MAGIC)
    assert (reply.status_code, "nothing was changed" in reply.text) == (507, True)
