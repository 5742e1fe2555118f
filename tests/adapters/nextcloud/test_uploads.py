"""An upload in parts stores the whole file or nothing, and cannot hold much space."""

import hashlib
import itertools
import random

import pytest
from blake3 import blake3

from aeorsync.node.adapters.nextcloud import upload_records
from aeorsync.node.storage.content.files import FileReader
from aeorsync.wire import limits
from tests.support.api.apps import DESKTOP, FILES, UPLOADS, App
from tests.support.messages import assert_mentions

DAY_MS = 86_400_000


@pytest.mark.parametrize(
    "names",
    [("0", "1", "2"), ("000001", "000002", "000003"), ("0-1", "2-3", "4-4")],
    ids=["desktop", "android", "rclone"],
)
def test_parts_are_joined_in_order_however_they_are_named_and_sent(call, app, names):
    app.send_parts("up", dict(reversed(list(zip(names, (b"ab", b"cd", b"e"), strict=True)))))
    assert call.read("/ada/file") is None
    assert app.finish("up", "/ada/file").status_code == 201
    assert call.read("/ada/file") == b"abcde"
    assert app("PROPFIND", f"{UPLOADS}/up").status_code == 404


def test_a_file_in_parts_may_be_larger_than_a_single_request(call, app, monkeypatch):
    monkeypatch.setattr(limits, "MAX_BODY", 3)
    app.send_parts("up", {"1": b"abc", "2": b"de"})
    assert app.finish("up", "/ada/file").status_code == 201
    assert call.read("/ada/file") == b"abcde"


def test_parts_that_add_up_to_more_than_the_limit_store_nothing(call, app, monkeypatch):
    app.send_parts("up", {"1": bytes(3000), "2": bytes(2001)})
    monkeypatch.setattr(limits, "MAX_FILE", 5000)
    assert app.finish("up", "/ada/file").status_code == 413
    assert call.read("/ada/file") is None


@pytest.mark.parametrize(
    ("parts", "headers", "status"),
    [
        ({"1": b"a", "3": b"c"}, {}, 400),
        ({}, {}, 400),
        ({"1": b"a"}, {"oc_total_length": "2"}, 400),
        ({"1": b"a"}, {"oc_checksum": "SHA1:" + "0" * 40}, 400),
        ({"1": b"a"}, {"if_match": '"old"'}, 412),
        ({"1": b"a"}, {"if": f'<{FILES}/ada/file> (["old"])'}, 412),
        ({"1": b"a"}, {"overwrite": "F"}, 412),
    ],
)
def test_an_incomplete_damaged_or_outdated_upload_stores_nothing(
    call, app, parts, headers, status
):
    call.json("PUT", "/files/ada/file", content="kept")
    app.send_parts("up", parts)
    assert app.finish("up", "/ada/file", **headers).status_code == status
    assert call.read("/ada/file") == b"kept"


@pytest.mark.parametrize("sent", ["12", "21", "112"])
@pytest.mark.parametrize("expected", [b"12", b"21", b"112"])
def test_a_checksum_applies_to_the_file_however_its_parts_arrived(call, app, sent, expected):
    app.send_parts("up", {})
    for name in sent:
        app("PUT", f"{UPLOADS}/up/{name}", name.encode())
    sha1 = hashlib.sha1(expected, usedforsecurity=False).hexdigest()
    reply = app.finish("up", "/ada/file", oc_checksum=f"SHA1:{sha1}")
    stored = (reply.status_code, call.read("/ada/file"))
    assert stored == ((201, b"12") if expected == b"12" else (400, None))


def stored_content(call, path):
    with call.repository.view() as view:
        return view.visible_at(path).winner.content


@pytest.mark.parametrize("seed", range(12))
def test_a_file_has_the_same_chunks_and_hash_wherever_it_was_divided(call, app, seed):
    generator = random.Random(seed)
    sizes = [0, 1, 2, 65_536, 262_143, 262_144, 262_145, 524_288, 1_500_001]
    data = b"".join(
        generator.choice([generator.randbytes, bytes])(generator.choice(sizes)) for _ in range(12)
    )
    offsets = [0]
    while offsets[-1] <= len(data):
        offsets.append(offsets[-1] + generator.choice(sizes))
    parts = [(str(at), data[a:b]) for at, (a, b) in enumerate(itertools.pairwise(offsets))]
    if seed % 2:
        generator.shuffle(parts)
    app.send_parts("up", dict(parts))
    assert app.finish("up", "/ada/joined").status_code == 201
    assert call.read("/ada/joined") == data
    assert stored_content(call, "/ada/joined").hash == blake3(data).digest()
    app("PUT", f"{FILES}/ada/whole", data)
    assert stored_content(call, "/ada/joined") == stored_content(call, "/ada/whole")


def test_parts_that_arrived_in_order_are_joined_without_reading_most_of_them(
    call, app, monkeypatch
):
    generator = random.Random(0)
    parts = {str(number): generator.randbytes(8 << 20) for number in range(3)}
    app.send_parts("up", parts)
    unpack, read_bytes = FileReader._unpack, []
    monkeypatch.setattr(
        FileReader,
        "_unpack",
        lambda reader, chunk: read_bytes.append(chunk.size) or unpack(reader, chunk),
    )
    assert app.finish("up", "/ada/film").status_code == 201
    assert 0 < sum(read_bytes) < 6 << 20
    assert call.read("/ada/film") == b"".join(parts.values())


@pytest.mark.parametrize(
    ("second", "media_type"), [(b"b", "text/plain"), (b"\0", "application/octet-stream")]
)
def test_a_joined_file_is_text_only_if_all_its_first_parts_are(call, app, second, media_type):
    app.send_parts("up", {"1": b"a", "2": second})
    assert app.finish("up", "/ada/file").status_code == 201
    assert call("GET", "/files/ada/file").headers["content-type"] == media_type


@pytest.mark.parametrize(("true_size", "status"), [(4, 201), (5, 400)])
def test_an_upload_of_android_without_its_last_byte_is_refused(call, app, true_size, status):
    name = hashlib.md5(b"film.mp41700000000789%d" % true_size, usedforsecurity=False).hexdigest()
    app.send_parts(name, {"000001": b"film"})
    assert app.finish(name, "/ada/film.mp4", x_oc_mtime="1700000000").status_code == status
    assert (call.read("/ada/film.mp4") is None) is (status == 400)


def test_a_part_that_was_cut_off_is_not_listed(app):
    app.send_parts("up", {"1": b"whole"})
    assert app("PUT", f"{UPLOADS}/up/2", b"cut", content_length="5").status_code == 400
    assert app("PROPFIND", f"{UPLOADS}/up").text.count("<d:getcontentlength>") == 1


def test_an_upload_belongs_to_its_key_and_to_a_place_where_it_may_write(call, app, ada):
    app.send_parts("up", {"1": b"a"})
    assert App(call, ada.key).finish("up", "/ada/file").status_code == 404
    assert app.finish("up", "/elsewhere").status_code == 403
    reader = App(call, call.here.key(("**", "-r--l---")))
    assert reader("MKCOL", f"{UPLOADS}/up").status_code == 403


def test_abandoned_and_cancelled_uploads_count_for_a_day(call, app, monkeypatch):
    monkeypatch.setattr(upload_records, "MAX_BYTES", 10)
    app.send_parts("abandoned", {"1": b"12345"})
    app.send_parts("cancelled", {"1": b"12345"})
    assert app("DELETE", f"{UPLOADS}/cancelled").status_code == 204
    app.send_parts("next", {})
    assert app("PUT", f"{UPLOADS}/next/1", b"1").status_code == 503
    call.here.wait(DAY_MS)
    assert app.finish("abandoned", "/ada/file").status_code == 404
    app.send_parts("later", {"1": b"1234567890"})
    assert len(call.repository.list_records("uploads in parts")) == 1


def test_unfinished_uploads_leave_half_of_the_free_space(call, app, monkeypatch):
    monkeypatch.setattr(call.repository.store.disk_space, "available_bytes", lambda: 1000)
    statuses = [
        app("MKCOL", f"{UPLOADS}/{size}", oc_total_length=size).status_code
        for size in ("501", "500")
    ]
    assert statuses == [503, 201]


@pytest.mark.parametrize(
    ("name", "missing", "status"),
    [("film (2).mp4", 0, 201), ("film (2).mp4", 1, 400), ("holiday.mp4", 1, 400)],
)
def test_a_missing_last_byte_is_noticed_under_another_name(app, name, missing, status):
    described = b"film.mp41700000000789%d" % (10_240_000 + missing)
    upload = hashlib.md5(described, usedforsecurity=False).hexdigest()
    app.send_parts(upload, {"000001": bytes(10_240_000)})
    assert app.finish(upload, f"/ada/{name}", x_oc_mtime="1700000000").status_code == status


def test_an_upload_that_announces_too_much_is_refused_at_once(app):
    assert app("MKCOL", f"{UPLOADS}/up", oc_total_length=str(101 << 30)).status_code == 413


def test_a_part_that_announces_too_much_is_refused(app):
    app.send_parts("up", {})
    assert app("PUT", f"{UPLOADS}/up/1", b"a", oc_total_length=str(101 << 30)).status_code == 413
    assert app("PUT", f"{UPLOADS}/up/1", b"a", oc_total_length=str(100 << 30)).status_code == 201


def test_the_part_that_passes_the_limit_is_refused_but_a_resent_part_counts_once(app, monkeypatch):
    monkeypatch.setattr(limits, "MAX_FILE", 5000)
    app.send_parts("up", {"1": bytes(3000)})
    assert app("PUT", f"{UPLOADS}/up/1", bytes(3000)).status_code == 201
    assert app("PUT", f"{UPLOADS}/up/2", bytes(2001)).status_code == 413
    assert app("PUT", f"{UPLOADS}/up/2", bytes(2000)).status_code == 201


def test_waiting_is_advised_only_if_other_uploads_take_the_space(call, app, monkeypatch):
    app.send_parts("other", {"1": bytes(100)})
    monkeypatch.setattr(call.repository.store.disk_space, "available_bytes", lambda: 1000)
    assert_mentions(app("MKCOL", f"{UPLOADS}/up", oc_total_length="500").text, "expire")
    too_large = app("MKCOL", f"{UPLOADS}/up", oc_total_length="600").text
    assert_mentions(too_large, "twice", "free space")
    assert "expire" not in too_large


@pytest.mark.parametrize("method", ["PUT", "MOVE", "COPY"])
def test_a_composed_name_does_not_replace_its_decomposed_twin(call, app, method):
    call.json("PUT", "/files/ada/e\u0301", content="old")
    if method == "PUT":
        app("PUT", f"{FILES}/ada/%C3%A9", b"new")
    else:
        app("PUT", f"{FILES}/ada/a", b"new")
        app(method, f"{FILES}/ada/a", destination=f"{FILES}/ada/%C3%A9")
    assert (call.read("/ada/e\u0301"), call.read("/ada/\xe9")) == (b"old", b"new")


@pytest.mark.parametrize("was_deleted", [False, True])
def test_a_file_that_is_created_during_a_desktops_upload_is_kept(call, app, was_deleted):
    desktop = App(call, app.key, DESKTOP)
    if was_deleted:
        desktop("PUT", f"{FILES}/ada/a", b"earlier")
        desktop("DELETE", f"{FILES}/ada/a")
    desktop.send_parts("up", {"1": b"mine"})
    call.json("PUT", "/files/ada/a", content="theirs")
    assert desktop.finish("up", "/ada/a").is_success
    _, *files = app.list("/ada")
    assert {app("GET", FILES + path).content for path in files} == {b"mine", b"theirs"}
