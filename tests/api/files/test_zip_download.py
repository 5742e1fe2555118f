"""`POST /files/download`: a ZIP archive that unpacks to the original files."""

import io
import random
import struct
import time
import zipfile
from pathlib import Path, PurePosixPath, PureWindowsPath
from typing import Any

import pytest
from httpx import Response
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.paths import TreePath, parse
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.node.api.files.zip_download import TopLevelNames, safe_name
from aeorsync.wire import limits
from aeorsync.wire.headers import format_attachment
from tests.api.api_requests import corrupt_pack, put, put_files, put_symlink, snapshot
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import put_many


def download(call: NodeClient, *paths: str, **fields: Any) -> Response:
    return call("POST", "/files/download", json={"paths": list(paths)}, **fields)


def unpacked(reply: Response) -> zipfile.ZipFile:
    assert reply.status_code == 200, reply.text
    assert reply.headers["content-type"] == "application/zip"
    archive = zipfile.ZipFile(io.BytesIO(reply.content))
    assert archive.testzip() is None
    return archive


def test_archive_includes_all_contents_of_a_folder(call: NodeClient) -> None:
    put_files(call, "/d/a.txt", "/d/deep/é ü.bin", "/other")
    call("POST", "/files/mkdir", json={"path": "/d/empty"})
    archive = unpacked(download(call, "/d"))
    assert sorted(archive.namelist()) == ["d/", "d/a.txt", "d/deep/", "d/deep/é ü.bin", "d/empty/"]
    assert archive.read("d/deep/é ü.bin") == "/d/deep/é ü.bin".encode()
    put_many(call.repository, [f"/many/{n % 7}/{n}" for n in range(300)])
    assert len(unpacked(download(call, "/many")).namelist()) == 300 + 7 + 1


def test_several_paths_get_unique_top_level_names(call: NodeClient) -> None:
    for path in ("/a/x.txt", "/b/x.txt", "/c/d/y"):
        put(call, path, path.encode())
    archive = unpacked(download(call, "/a/x.txt", "b/x.txt", "/c", "/a/x.txt"))
    assert archive.namelist() == ["x.txt", "x (2).txt", "c/", "c/d/", "c/d/y"]
    assert archive.read("x (2).txt") == b"/b/x.txt"


def test_root_archive_has_no_enclosing_folder_and_no_system_files(
    call: NodeClient,
) -> None:
    put(call, "/a", b"1")
    put(call, "/.aeordb-config/x", b"1")
    call.here.make_key()
    assert unpacked(download(call, "/")).namelist() == ["a"]
    assert download(call, "/.aeordb-config").status_code == 404
    assert download(call, "/.aeordb-system").status_code == 404


def test_times_executable_bits_and_links_are_kept(call: NodeClient) -> None:
    put(call, "/d/run.sh", mode="755")
    put(call, "/d/plain", b"1" * 1000, mtime="1700000000000")
    put(call, "/d/old", mtime="-999999999999")
    put(call, "/d/far", mtime="4100000000000")
    put_symlink(call, "/d/l", "plain")
    put_symlink(call, "/d/out", "../../etc/passwd")
    archive = unpacked(download(call, "/d"))
    assert {info.filename: info.external_attr >> 16 for info in archive.infolist()} == {
        "d/": 0o40755,
        "d/run.sh": 0o100755,
        "d/l": 0o120777,
        "d/out": 0o120777,
        **dict.fromkeys(("d/plain", "d/old", "d/far"), 0o100644),
    }
    assert archive.read("d/l") == b"plain"
    assert archive.getinfo("d/plain").date_time == time.localtime(1_700_000_000)[:6]
    assert archive.getinfo("d/old").date_time[0] == 1980
    assert archive.getinfo("d/plain").compress_size < 100


def test_the_basic_time_field_has_local_time_and_the_extra_field_utc(call: NodeClient) -> None:
    put(call, "/a", mtime="1700000000000")  # 22:13:20 UTC
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", "JST-9")
            time.tzset()
            info = unpacked(download(call, "/a")).getinfo("a")
    finally:
        time.tzset()
    assert info.date_time == (2023, 11, 15, 7, 13, 20)
    assert struct.unpack("<2sHBl", info.extra) == (b"UT", 5, 1, 1_700_000_000)


def test_archive_can_be_downloaded_with_get(call: NodeClient) -> None:
    for path in ("/d/a b", "/d/c&path=e", "/f"):
        put(call, path, path.encode())
    query = {"path": ["/d/a b", "/d/c&path=e", "/f"]}
    reply = call("GET", "/files/download", params=query)
    assert unpacked(reply).namelist() == ["a b", "c&path=e", "f"]
    snapshot(call, "s")
    put(call, "/f", b"new")
    reply = call("GET", "/files/download?path=/f&snapshot=s")
    assert unpacked(reply).read("f") == b"/f"
    assert unpacked(download(call, "/f", params={"snapshot": "s"})).read("f") == b"/f"
    assert call.read("/download?path=/f&path=/no") is None
    assert call.status("GET", "/files/download?path=/f&depth=1") == 400


def test_a_file_called_download_is_read_as_every_file(call: NodeClient) -> None:
    put(call, "/download", b"0123456789")
    assert call("GET", "/files/download", headers={"range": "bytes=2-3"}).content == b"23"
    assert call("HEAD", "/files/download").headers["x-aeordb-size"] == "10"


def test_archive_is_named_after_its_contents(call: NodeClient) -> None:
    put_files(call, "/d/a", "/d/é.txt", "/f", '/x"; filename="y.exe')
    for chosen, name in (
        (["/"], "files"),
        (["/d"], "d"),
        (["/d/é.txt"], "é.txt"),
        (["/d/a", "/d/é.txt"], "d"),
        (["/d/a", "/f"], "files"),
        (["/d/a", "/d"], "files"),
        (["/f", "/d"], "files"),
        (['/x"; filename="y.exe'], 'x"; filename="y.exe'),
    ):
        stated = download(call, *chosen).headers["content-disposition"]
        assert stated == format_attachment(f"{name}.zip"), chosen


def test_entries_below_a_path_that_is_a_file_are_omitted(call: NodeClient) -> None:
    put(call, "/d/a", b"file")
    node = call.here.node
    with node.repository.view() as view:
        copy = view.live_entry(parse("/d/a"))
    assert copy is not None
    node.repository.merge_peer_entries([(b"d\0a\0inside", copy)], 9).result()
    assert unpacked(download(call, "/d")).namelist() == ["d/", "d/a"]


def test_missing_invalid_or_too_many_paths_are_rejected(
    still: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert download(still, "/a", "/no").status_code == 404
    assert download(still).status_code == download(still, "/../a").status_code == 400
    monkeypatch.setattr(limits, "MAX_DOWNLOAD_ENTRIES", 1)
    assert download(still, "/").status_code == 413


def test_large_archive_uses_zip64(call: NodeClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(zipfile, "ZIP64_LIMIT", 1000)
    data = random.Random(1).randbytes(5000)
    for name in ("a", "b", "c"):
        put(call, f"/{name}.pdf", data, content_type="application/pdf")
    archive = unpacked(download(call, "/"))
    assert [archive.read(name) for name in archive.namelist()] == [data] * 3
    assert archive.getinfo("c.pdf").extract_version == zipfile.ZIP64_VERSION


def test_symlink_whose_name_may_collide_with_a_folder_is_omitted(call: NodeClient) -> None:
    put(call, "/d/é/x")
    for name in ("É", "e\u0301", "other"):
        put_symlink(call, f"/d/{name}", "/etc")
    archive = unpacked(download(call, "/d"))
    assert sorted(archive.namelist()) == ["d/", "d/other", "d/é/", "d/é/x"]


def test_files_whose_sanitized_names_collide_are_both_included(call: NodeClient) -> None:
    put(call, "/d/a%5Cb", b"1")
    put(call, "/d/a_b", b"2")
    archive = unpacked(download(call, "/d"))
    assert sorted(archive.read(one) for one in archive.infolist()) == [b"", b"1", b"2"]


@pytest.mark.usefixtures("in_folder")
def test_damage_found_while_sending_aborts_the_archive(call: NodeClient, tmp_path: Path) -> None:
    put(call, "/d/a", random.Random(1).randbytes(4 * limits.MIB))
    put(call, "/d/b", b"after it")
    corrupt_pack(tmp_path, 7 * limits.MIB // 2)
    with pytest.raises(zipfile.BadZipFile):
        unpacked(download(call, "/d"))


def test_large_file_that_starts_incompressible_is_not_compressed(call: NodeClient) -> None:
    noise, text = random.Random(1).randbytes(70_000), b"text " * (limits.MIB // 4)
    put(call, "/noise.bin", noise + text)
    put(call, "/text.bin", text + noise)
    archive = unpacked(download(call, "/"))
    assert (archive.read("noise.bin"), archive.read("text.bin")) == (noise + text, text + noise)
    assert archive.getinfo("noise.bin").compress_size > len(text)
    assert archive.getinfo("text.bin").compress_size < 2 * len(noise)


NAMES = st.text(alphabet="ab.\\:C/ é", min_size=1, max_size=8)


def test_names_at_the_top_do_not_clash() -> None:
    names = TopLevelNames()
    paths = ["/a/x.txt", "/b/x.txt", "/c/X.TXT", "/.hidden", "/d/.hidden", "/", "/e/x"]
    tops = [names.assign_name(TreePath(path)) for path in paths]
    assert tops == ["x.txt", "x (2).txt", "X (3).TXT", ".hidden", ".hidden (2)", "", "x"]


def test_backslashes_and_drive_colons_are_replaced_in_names() -> None:
    assert safe_name("..\\..\\evil") == ".._.._evil"
    assert (safe_name("C:evil"), safe_name("a:b/c:d")) == ("C_evil", "a_b/c:d")
    assert safe_name("1:evil") == "1_evil"


@settings(max_examples=30)
@given(st.lists(NAMES, min_size=1, max_size=4))
def test_no_name_leaves_the_folder_it_is_unpacked_into(parts: list[str]) -> None:
    try:
        path = parse("/".join(parts))
    except BadRequestError, NotFoundError:
        return
    name = safe_name(path.lstrip("/"))
    for kind in (PurePosixPath, PureWindowsPath):
        assert not kind(name).is_absolute()
        assert ".." not in kind(name).parts
    assert not PureWindowsPath(name).drive


def test_file_comes_before_a_symlink_whose_name_may_collide_with_it(call: NodeClient) -> None:
    put_symlink(call, "/d/A", "../outside")
    put(call, "/d/a")
    assert unpacked(download(call, "/d")).namelist() == ["d/", "d/a", "d/A"]
