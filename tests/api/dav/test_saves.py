"""A save is a sequence of requests by one key, and never drops an edit that is unread."""

import asyncio
from base64 import b64encode
from collections.abc import Callable, Sequence

import pytest

from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.times import DAY_MS
from aeorsync.core.versions import decode_entry
from aeorsync.node.api.dav.saves import REREAD_WINDOW_MS, SAVE_WINDOW_MS, ClientReads
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.records.dav_reads import digest, parse_slot
from aeorsync.node.storage.tree.snapshot_records import DAV_READS
from tests.api.api_requests import listed_paths, put
from tests.api.conflict_requests import conflict_paths
from tests.support.api.dav import LOCK_BODY, Dav
from tests.support.api.nodes import NodeClient, client_of

Step = tuple[str, ...]
WRITE_TEMP_FILE: Step = ("PUT", "/~WRD1.tmp", "bob")
MOVE_TO_BACKUP: Step = ("MOVE", "/doc", "/~WRL2.tmp")
MOVE_TEMP_OVER_DOCUMENT: Step = ("MOVE", "/~WRD1.tmp", "/doc")
WRITE: Step = ("PUT", "/doc", "bob")
DELETE: Step = ("DELETE", "/doc")
SAVES: dict[str, Sequence[Step]] = {
    "in place": [WRITE],
    "emptied first": [("PUT", "/doc", ""), WRITE],
    "moved over": [WRITE_TEMP_FILE, MOVE_TEMP_OVER_DOCUMENT],
    "copied over": [WRITE_TEMP_FILE, ("COPY", "/~WRD1.tmp", "/doc"), ("DELETE", "/~WRD1.tmp")],
    "KeePass": [WRITE_TEMP_FILE, DELETE, MOVE_TEMP_OVER_DOCUMENT],
    "deleted and written": [DELETE, WRITE],
    "deleted and created empty": [DELETE, ("PUT", "/doc", ""), WRITE],
    "Word": [WRITE_TEMP_FILE, MOVE_TO_BACKUP, MOVE_TEMP_OVER_DOCUMENT, ("DELETE", "/~WRL2.tmp")],
    "vim": [("MOVE", "/doc", "/doc~"), WRITE, ("DELETE", "/doc~")],
    "macOS": [
        ("MKCOL", "/doc.sb"),
        ("PUT", "/doc.sb/new", "bob"),
        ("MOVE", "/doc", "/doc.sb/old"),
        ("MOVE", "/doc.sb/new", "/doc"),
        ("DELETE", "/doc.sb"),
    ],
}
each_save = pytest.mark.parametrize("steps", SAVES.values(), ids=SAVES)


def send_save_steps(dav: Dav, steps: Sequence[Step], **fields: str) -> None:
    """Send the requests of a save. A refused deletion is repeated, as programs and people do."""
    for method, path, *rest in steps:
        extra = {"body": rest[0]} if method == "PUT" else {"destination": rest[0]} if rest else {}
        reply = dav(method, path, **extra, **fields)
        if (method, path.removeprefix("/client"), reply.status_code) == (*DELETE, 403):
            reply = dav(method, path, **fields)
        assert reply.is_success, f"{method} {path}: {reply.text}"


def conflict_contents(call: NodeClient, path: str = "/doc") -> list[bytes]:
    """The contents at a path, the visible one first."""
    with call.repository.view() as view:
        visible = view.visible_at(TreePath(path))
    versions = (visible.winner, *visible.losers) if visible else ()
    return [b"".join(call.repository.read(one.content)) for one in versions]


@pytest.fixture
def unread_edit(call: NodeClient, dav: Dav) -> None:
    """The client has read /doc, and Ada has changed it since."""
    put(call, "/doc", b"first")
    dav("GET", "/doc")
    put(call, "/doc", b"ada")


@each_save
@pytest.mark.usefixtures("unread_edit")
def test_a_save_over_an_unread_edit_is_a_conflict_on_the_document(
    call: NodeClient, dav: Dav, steps: Sequence[Step]
) -> None:
    send_save_steps(dav, steps)
    assert (conflict_contents(call), listed_paths(call)) == ([b"bob", b"ada"], ["/doc"])


@each_save
@pytest.mark.usefixtures("unread_edit")
def test_the_next_save_keeps_the_other_side_of_the_conflict(
    call: NodeClient, dav: Dav, steps: Sequence[Step]
) -> None:
    send_save_steps(dav, steps)
    send_save_steps(
        dav, [tuple(part.replace("bob", "bob again") for part in step) for step in steps]
    )
    texts = [text for path in listed_paths(call) for text in conflict_contents(call, path)]
    assert (sorted(texts), call.read("/doc")) == ([b"ada", b"bob again"], b"bob again")
    assert all(path.startswith("/doc") for path in listed_paths(call))


@pytest.mark.parametrize(
    "steps",
    [*SAVES.values(), [("MOVE", "/doc", "/doc~"), WRITE]],
    ids=[*SAVES, "Emacs"],
)
@pytest.mark.usefixtures("unread_edit")
def test_a_discarded_side_does_not_come_back_with_the_next_save(
    call: NodeClient, dav: Dav, steps: Sequence[Step]
) -> None:
    send_save_steps(dav, steps)
    call.json("POST", "/sync/conflicts/doc", json={"pick": "winner"})
    send_save_steps(dav, steps)
    assert {text for path in listed_paths(call) for text in conflict_contents(call, path)} == {
        b"bob"
    }


@each_save
def test_saves_of_what_was_read_cause_no_conflict_and_keep_the_mode(
    call: NodeClient, dav: Dav, steps: Sequence[Step]
) -> None:
    call("PUT", "/files/doc", content=b"first", headers={"x-aeorsync-mode": "700"})
    dav("GET", "/doc")
    for _ in range(2):
        send_save_steps(dav, steps)
    assert (conflict_contents(call), listed_paths(call), conflict_paths(call)) == (
        [b"bob"],
        ["/doc"],
        [],
    )
    assert call("HEAD", "/files/doc").headers["x-aeorsync-mode"] == "700"


@pytest.mark.usefixtures("unread_edit")
def test_a_file_that_a_lock_creates_continues_the_save(call: NodeClient, dav: Dav) -> None:
    dav("MOVE", "/doc", destination="/doc~")
    token = dav("LOCK", "/doc", LOCK_BODY).headers["lock-token"]
    dav("PUT", "/doc", b"bob", holds=token, if_match=dav("HEAD", "/doc").headers["etag"])
    assert conflict_contents(call) == [b"bob", b"ada"]


def test_a_file_created_by_someone_else_in_the_middle_of_a_save_stays(
    call: NodeClient, dav: Dav
) -> None:
    send_save_steps(dav, [("PUT", "/doc", "first"), DELETE])
    put(call, "/doc", b"ada")
    send_save_steps(dav, [WRITE])
    assert conflict_contents(call) == [b"bob", b"ada"]


@pytest.mark.usefixtures("unread_edit")
def test_deleting_an_unread_edit_is_refused_once_for_each_edit(call: NodeClient, dav: Dav) -> None:
    reply = dav("DELETE", "/doc")
    assert (reply.status_code, "nothing was deleted" in reply.text) == (403, True)
    assert (conflict_contents(call), conflict_paths(call)) == ([b"ada"], [])
    put(call, "/doc", b"ada again")
    assert [dav("DELETE", "/doc").status_code for _ in range(2)] == [403, 204]
    assert listed_paths(call) == []


@pytest.mark.usefixtures("unread_edit")
def test_an_edit_can_be_deleted_after_reading_it(call: NodeClient, dav: Dav) -> None:
    dav("GET", "/doc")
    assert (dav("DELETE", "/doc").status_code, listed_paths(call)) == (204, [])


@pytest.mark.parametrize("method", ["DELETE", "MOVE", "COPY"])
def test_a_folder_with_an_unread_edit_is_neither_deleted_nor_replaced_at_first(
    call: NodeClient, dav: Dav, method: str
) -> None:
    send_save_steps(
        dav, [("MKCOL", "/a"), ("MKCOL", "/new"), ("PUT", "/a/doc", "1"), ("PUT", "/a/b", "2")]
    )
    put(call, "/a/doc", b"ada")
    send_save_steps(dav, [("MOVE", "/a", "/d")])
    assert dav("DELETE", "/d/doc").status_code == 403  # confirms nothing about the folder
    path, fields = ("/d", {}) if method == "DELETE" else ("/new", {"destination": "/d"})
    assert dav(method, path, **fields).status_code == 403
    assert (call.read("/d/doc"), call.read("/d/b")) == (b"ada", b"2")
    assert (dav(method, path, **fields).status_code, call.read("/d/doc")) == (204, None)


@pytest.mark.usefixtures("unread_edit")
def test_a_much_later_file_of_the_same_name_is_no_save(call: NodeClient, dav: Dav) -> None:
    send_save_steps(dav, [("MOVE", "/doc", "/old")])
    call.here.wait(SAVE_WINDOW_MS + 1)
    send_save_steps(dav, [WRITE])
    assert (conflict_contents(call), conflict_contents(call, "/old")) == ([b"bob"], [b"ada"])


def test_a_new_date_or_a_resolution_for_the_clients_text_is_no_unread_edit(
    call: NodeClient, dav: Dav
) -> None:
    dav("PUT", "/doc", b"first")
    put(call, "/doc", b"first", mtime="1700000000000")
    dav("PUT", "/doc", b"second")
    assert conflict_paths(call) == []
    put(call, "/doc", b"ada")
    dav("PUT", "/doc", b"third")
    call.json("POST", "/sync/conflicts/doc", json={"pick": "winner"})
    dav("PUT", "/doc", b"fourth")
    assert conflict_contents(call) == [b"fourth"]


@pytest.mark.parametrize(
    ("agent", "pause_ms", "expected"),
    [
        ("davfs2/1.6.1 neon/0.32.5", 10_000, [b"bob", b"ada"]),
        ("WebDAVFS/3.0.0 (03008000) Darwin/23.1.0", 0, [b"bob", b"ada"]),
        ("davfs2/1.6.1 neon/0.32.5", REREAD_WINDOW_MS + 1, [b"bob"]),
        ("Microsoft Office Word 2014", 0, [b"bob"]),
    ],
)
def test_the_download_of_a_mount_between_lock_and_put_is_no_read(
    call: NodeClient, dav: Dav, agent: str, pause_ms: int, expected: list[bytes]
) -> None:
    put(call, "/doc", b"first")
    dav("GET", "/doc", agent=agent)
    put(call, "/doc", b"ada")
    token = dav("LOCK", "/doc", LOCK_BODY, agent=agent).headers["lock-token"]
    tag = dav("GET", "/doc", agent=agent).headers["etag"]
    call.here.wait(pause_ms)
    dav("PUT", "/doc", b"bob", agent=agent, holds=token, if_match=tag)
    assert conflict_contents(call) == expected


PLAN, VET, HIKE = "Monday: pack\nTuesday: drive\n", "Call the vet about Rex\n", "Friday: hike\n"


def saving(steps: Sequence[Step], text: str) -> list[Step]:
    return [tuple(text if part == "bob" else part for part in step) for step in steps]


@pytest.fixture
def previewed_edit(call: NodeClient, dav: Dav) -> None:
    """An editor has /doc open, Ada has changed it, and a preview has read her version."""
    put(call, "/doc", PLAN.encode())
    dav("GET", "/doc")
    put(call, "/doc", (VET + PLAN).encode())
    dav("GET", "/doc")


@each_save
@pytest.mark.usefixtures("previewed_edit")
def test_saves_from_an_earlier_text_conflict_even_after_a_preview(
    call: NodeClient, dav: Dav, steps: Sequence[Step]
) -> None:
    send_save_steps(dav, saving(steps, PLAN + HIKE))
    assert conflict_contents(call) == [(PLAN + HIKE).encode(), (VET + PLAN).encode()]
    assert listed_paths(call) == ["/doc"]
    send_save_steps(dav, saving([WRITE], PLAN + 2 * HIKE))
    assert conflict_contents(call) == [(PLAN + 2 * HIKE).encode(), (VET + PLAN).encode()]


@each_save
@pytest.mark.usefixtures("previewed_edit")
def test_a_stale_save_after_a_preview_can_be_merged(
    call: NodeClient, dav: Dav, steps: Sequence[Step]
) -> None:
    send_save_steps(dav, saving(steps, PLAN + HIKE))
    call.json("POST", "/sync/conflicts/doc", json={"pick": "merge"})
    assert conflict_contents(call) == [(VET + PLAN + HIKE).encode()]


@pytest.mark.parametrize("previews", [0, 1])
@pytest.mark.parametrize("save", ["in place", "moved over"])
@pytest.mark.usefixtures("previewed_edit")
def test_a_merge_after_several_edits_drops_none(
    call: NodeClient, dav: Dav, save: str, previews: int
) -> None:
    theirs = VET + PLAN.replace("pack\n", "pack\nBuy a map\n")
    put(call, "/doc", theirs.encode())
    for _ in range(previews):
        dav("GET", "/doc")
    send_save_steps(dav, saving(SAVES[save], PLAN + HIKE))
    call("POST", "/sync/conflicts/doc", json={"pick": "merge"})
    kept = [one.decode() for one in conflict_contents(call)]
    assert kept in ([theirs + HIKE], [PLAN + HIKE, theirs])


@pytest.mark.parametrize("save", ["in place", "moved over", "Word"])
@pytest.mark.usefixtures("previewed_edit")
def test_a_public_link_survives_a_stale_save(call: NodeClient, dav: Dav, save: str) -> None:
    link = call.json("POST", "/auth/keys", json={"public_link": {"path": "/doc"}})["url"]
    send_save_steps(dav, saving(SAVES[save], PLAN + HIKE))
    assert call.status("GET", link, token="") == 200


@each_save
@pytest.mark.parametrize("text", [VET + PLAN + HIKE, VET.replace("Rex", "Tom") + PLAN, PLAN])
@pytest.mark.usefixtures("previewed_edit")
def test_taking_turns_causes_no_conflict(
    call: NodeClient, dav: Dav, steps: Sequence[Step], text: str
) -> None:
    send_save_steps(dav, saving(steps, text))
    assert conflict_contents(call) == [text.encode()]
    send_save_steps(dav, saving(steps, PLAN + "A new idea\n"))
    assert conflict_contents(call) == [(PLAN + "A new idea\n").encode()]


@pytest.mark.parametrize("save", ["in place", "moved over"])
@pytest.mark.parametrize(
    ("text", "is_kept"),
    [(PLAN + HIKE, True), (PLAN, True), (VET + PLAN + HIKE, False), ("a new export", False)],
)
def test_without_a_record_only_a_save_from_an_earlier_text_conflicts(
    call: NodeClient, dav: Dav, save: str, text: str, *, is_kept: bool
) -> None:
    put(call, "/doc", PLAN.encode())
    put(call, "/doc", (VET + PLAN).encode())
    send_save_steps(dav, saving(SAVES[save], text), token=call.here.make_key()[0])
    assert conflict_contents(call) == [text.encode(), *[(VET + PLAN).encode()] * is_kept]


@pytest.mark.parametrize(("start", "is_stale"), [("", True), (VET, False)])
def test_a_text_is_compared_although_its_version_was_thinned_out(call, dav, start, is_stale):
    key = call.here.make_key()[0]
    put(call, "/doc", PLAN.encode())
    call.here.wait(DAY_MS)
    draft = PLAN + "Buy a map, a compass and two bottles\n"
    put(call, "/doc", draft.encode())
    dav("GET", "/doc", token=key)
    for line in ("Call\n", VET):
        call.here.wait(5000)
        put(call, "/doc", (line + draft).encode())
    call.here.wait(DAY_MS)
    assert remove_surplus_versions(call.repository) == 1
    dav("GET", "/doc", token=key)
    saved = (start + draft + HIKE).encode()
    dav("PUT", "/doc", saved, token=key)
    assert conflict_contents(call) == [saved, *[(VET + draft).encode()] * is_stale]


def test_a_binary_save_with_a_lost_record_keeps_the_edit_of_the_keys_own_version(
    call: NodeClient, dav: Dav
) -> None:
    key, reads = call.here.make_key()[0], call.here.node.files.dav_reads
    dav("PUT", "/doc", b"\0first", token=key)
    reads.pending.discard(reads.pending.batch())
    put(call, "/doc", b"\0ada")
    dav("PUT", "/doc", b"\0bob", token=key)
    assert conflict_contents(call) == [b"\0bob", b"\0ada"]


def test_a_key_that_may_not_read_learns_nothing_about_earlier_texts(
    call: NodeClient, dav: Dav
) -> None:
    put(call, "/doc", PLAN.encode())
    put(call, "/doc", (VET + PLAN).encode())
    dav("PUT", "/doc", PLAN.encode(), token=call.here.key(("/**", "c-u-----")))
    assert conflict_contents(call) == [PLAN.encode()]


def client_at_address(call: NodeClient, address: str, key: str) -> Callable[..., int]:
    client = client_of(call.here.app, address)
    headers = {"authorization": f"Bearer {key}"}
    return lambda method, body=b"": (
        call.run(client.request(method, "/dav/doc", content=body, headers=headers)).status_code
    )


def test_client_is_identified_by_its_key_not_its_address(call: NodeClient) -> None:
    key, _ = call.here.make_key()
    home, train = (client_at_address(call, one, key) for one in ("192.0.2.5", "198.51.100.7"))
    assert [home("PUT", b"1"), train("PUT", b"2"), home("PUT", b"3")] == [201, 204, 204]
    assert conflict_contents(call) == [b"3"]
    put(call, "/doc", b"ada")
    train("PUT", b"bob")
    assert conflict_contents(call) == [b"bob", b"ada"]


def test_two_devices_with_one_key_keep_each_others_edits(call: NodeClient) -> None:
    key, _ = call.here.make_key()
    laptop, phone = (client_at_address(call, one, key) for one in ("192.0.2.5", "192.0.2.6"))
    laptop("PUT", PLAN.encode())
    phone("GET")
    laptop("PUT", (VET + PLAN).encode())
    phone("PUT", (PLAN + HIKE).encode())
    assert conflict_contents(call) == [(PLAN + HIKE).encode(), (VET + PLAN).encode()]


@pytest.mark.usefixtures("unread_edit")
def test_new_program_version_inherits_the_reads_of_its_key(call: NodeClient, dav: Dav) -> None:
    send_save_steps(dav, [WRITE], agent="test/2")
    assert conflict_contents(call) == [b"bob", b"ada"]


@pytest.mark.usefixtures("unread_edit")
def test_the_read_of_another_key_or_program_does_not_count(call: NodeClient, dav: Dav) -> None:
    dav("GET", "/doc", token=call.here.make_key()[0])
    dav("GET", "/doc", agent="indexer")
    send_save_steps(dav, [WRITE])
    assert conflict_contents(call) == [b"bob", b"ada"]


def test_reads_share_one_commit_and_change_no_file(call: NodeClient, dav: Dav) -> None:
    paths = [f"/{number}" for number in range(20)]
    for path in paths:
        put(call, path)
    before, commits = call.repository.head, []
    call.repository.add_commit_listener(commits.append)
    for _ in range(2):
        for path in paths:
            dav("GET", path)
        call.run(call.here.node.files.dav_reads.flush())
    assert (len(commits), call.repository.head.root) == (1, before.root)


def test_reads_of_a_read_only_key_are_not_stored(call: NodeClient, dav: Dav) -> None:
    put(call, "/doc")
    assert dav("GET", "/doc", token=call.here.key(("/**", "-r--l---"))).status_code == 200
    assert call.here.node.files.dav_reads.pending.batch() == {}


def test_a_restored_file_is_dated_no_earlier_than_what_it_replaces(
    call: NodeClient, dav: Dav
) -> None:
    put(call, "/doc", b"good", mtime="1700000000000")
    good = call("HEAD", "/files/doc").headers["x-aeorsync-version"]
    call.here.wait(5000)
    put(call, "/doc", b"damaged")
    call.here.wait(5000)
    call.json("POST", "/versions/restore/doc", json={"version": good})
    restored = "Fri, 15 Jan 2027 08:00:10 GMT"
    assert dav("GET", "/doc").headers["last-modified"] == restored
    assert restored in dav("PROPFIND", "/doc").text
    assert call("HEAD", "/files/doc").headers["x-aeorsync-mtime"] == "1700000000000"
    # A client that sets a date gets that date, or rclone would upload the file forever.
    dav("PUT", "/doc", b"good", x_oc_mtime="1700000000")
    assert dav("HEAD", "/doc").headers["last-modified"] == "Tue, 14 Nov 2023 22:13:20 GMT"


def test_a_change_within_the_same_second_is_never_304(call: NodeClient, dav: Dav) -> None:
    put(call, "/doc", b"first")
    date = dav("GET", "/doc").headers["last-modified"]
    put(call, "/doc", b"other")
    assert dav("GET", "/doc", range="bytes=2-", if_range=date).content == b"other"
    put(call, "/doc", b"third")
    assert dav("GET", "/doc", if_modified_since=date).content == b"third"
    assert dav("GET", "/doc", if_modified_since=date).status_code == 304


def test_stored_reads_confirm_no_guess_at_a_path_or_content_without_the_key(
    call: NodeClient, dav: Dav
) -> None:
    """They reach peers behind a filter and exports, and outlast a purge."""
    key, record = call.here.make_key()
    dav("PUT", "/doc", b"hunter2", token=key)
    call.run(call.here.node.files.dav_reads.flush())
    with call.repository.view() as view:
        [(_, slot)] = view.tombstones(DAV_READS, system=True)
        visible = view.visible_at(TreePath("/doc"))
    [read] = parse_slot(decode_entry(slot).versions[0].target)
    assert visible is not None
    for known in (record.key_id.bytes, bytes.fromhex(record.key_hash)):
        assert read.file != digest(known, to_key(TreePath("/doc")))
        assert read.seen.content != digest(known, visible.winner.content.hash)


def test_key_is_the_same_client_as_a_password_and_as_a_bearer_token(
    call: NodeClient, dav: Dav
) -> None:
    key, _ = call.here.make_key()
    put(call, "/doc", b"first")
    password = b64encode(f"bob:{key}".encode()).decode()
    assert dav("GET", "/doc", authorization=f"Basic {password}").content == b"first"
    put(call, "/doc", b"ada")
    send_save_steps(dav, [WRITE], token=key)
    assert conflict_contents(call) == [b"bob", b"ada"]


def test_new_files_share_one_commit_for_their_records(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/first", b"1")
    before = call.repository.head.tombstone_root
    dav("PUT", "/doc", b"first")
    assert call.repository.head.tombstone_root == before
    put(call, "/doc", b"ada")
    send_save_steps(dav, [WRITE])
    assert conflict_contents(call) == [b"bob", b"ada"]


def test_a_write_replaces_a_stored_record_in_its_own_commit(call: NodeClient, dav: Dav) -> None:
    """Otherwise a crash would make the next save conflict with this one."""
    reads = call.here.node.files.dav_reads
    dav("PUT", "/doc", b"first")
    call.run(reads.flush())
    dav("PUT", "/doc", b"second")
    reads.pending.discard(reads.pending.batch())
    send_save_steps(dav, [WRITE])
    assert conflict_contents(call) == [b"bob"]


def test_a_read_that_is_committed_during_the_next_save_still_counts(
    call: NodeClient, dav: Dav, monkeypatch: pytest.MonkeyPatch
) -> None:
    reads, base = call.here.node.files.dav_reads, ClientReads.base_vector_for_write
    for text in (b"first", b"ada"):
        call.run(reads.flush())
        put(call, "/doc", text)
        dav("GET", "/doc")

    def commit_first(client: ClientReads, path: TreePath, *, names_etag: bool) -> object:
        asyncio.run(reads.flush())  # the request has opened its view by now
        return base(client, path, names_etag=names_etag)

    monkeypatch.setattr(ClientReads, "base_vector_for_write", commit_first)
    send_save_steps(dav, [WRITE])
    assert conflict_contents(call) == [b"bob"]


@pytest.mark.usefixtures("unread_edit")
def test_reads_leave_the_reserve_of_a_full_disk_alone_and_still_count(
    call: NodeClient, dav: Dav, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = call.repository.head
    with monkeypatch.context() as patch:
        patch.setattr(call.repository.store.disk_space, "available_bytes", lambda: 0)
        call.run(call.here.node.files.dav_reads.flush())
    assert call.repository.head == before
    send_save_steps(dav, [WRITE])
    assert conflict_contents(call) == [b"bob", b"ada"]


def archive_and_share_next(call: NodeClient, dav: Dav, created: str, shared: str) -> str:
    """Archive /client after a read of /client/doc. Return a link into the next /client."""
    put(call, "/client/doc", b"miller")
    dav("GET", "/client/doc")
    call.here.wait(5000)
    call.json("PATCH", "/files/client", json={"to": "/archive"})
    call.here.wait(5000)
    put(call, created, b"novak")
    call.here.wait(5000)
    return call.json("POST", "/auth/keys", json={"public_link": {"path": shared}})["url"]


def in_client_folder(steps: Sequence[Step]) -> list[Step]:
    return [tuple(f"/client{s}" if s.startswith("/") else s for s in step) for step in steps]


@pytest.mark.parametrize(
    ("save", "created", "shared"),
    [
        *((save, "/client/doc", at) for save in SAVES for at in ("/client", "/client/doc")),
        *((save, "/client/other", "/client") for save in ("in place", "moved over")),
    ],
)
def test_a_save_of_an_archived_file_is_kept_but_not_served_by_the_next_link(
    call: NodeClient, dav: Dav, save: str, created: str, shared: str
) -> None:
    url = archive_and_share_next(call, dav, created, shared)
    send_save_steps(dav, in_client_folder(SAVES[save]))
    kept = [b"bob", b"novak"] if created == "/client/doc" else [b"bob"]
    assert conflict_contents(call, "/client/doc") == kept
    assert call.status("GET", url, token="") == 404
    if shared == "/client":
        [suspension] = call.json("GET", "/auth/suspensions")["suspensions"]
        assert suspension["path"] == shared


@each_save
def test_a_save_of_a_file_that_was_read_after_an_archiving_keeps_the_link(
    call: NodeClient, dav: Dav, steps: Sequence[Step]
) -> None:
    url = archive_and_share_next(call, dav, "/client/doc", "/client")
    dav("GET", "/client/doc")
    send_save_steps(dav, in_client_folder(steps))
    assert call("GET", f"{url}/doc?download=1", token="").content == b"bob"
