"""A sync client against a malicious server, by classes of known vulnerabilities.

The client writes nothing outside its folder, verifies all data, limits its use of resources, and
still syncs the valid files.
"""

import os
import socket
import stat
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import zstandard

from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.core.hashing import chunk_id
from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.disk.root import RootGoneError
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.model.events import Problem, ProblemReason
from aeorsync.device.folder.model.options import Options
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.wire.framing import Chunk, Codec
from tests.support.folders.hostile import HostileServer, Victim, diff_page, file_entry, link_entry
from tools.fuzz.bad_names import NAMES, Verdict
from tools.length import TIMES

BODY = b"theirs"


@pytest.fixture
def victim(tmp_path: Path) -> Iterator[Victim]:
    made = Victim(tmp_path, HostileServer())
    yield made
    made.check_outside()


def tell(victim: Victim, **changes: Any) -> None:  # JSON
    """Set the next changes that the server reports, and add one valid file."""
    files = [*changes.pop("files_added", []), file_entry("/honest")]
    # The first response is a full listing. Later ones are incremental.
    is_first = not victim.server.diff_count
    victim.server.told += 1
    root = f"c{victim.server.told}"
    victim.server.pages = [diff_page(full=is_first, root=root, files_added=files, **changes)]


def troubles(victim: Victim) -> dict[str, ProblemReason]:
    return {event.path: event.why for event in victim.events if isinstance(event, Problem)}


# A: symlinks in the path


def test_file_below_a_symlink_from_the_same_response_is_not_written(victim: Victim) -> None:
    """Class A: git CVE-2024-32002, gitoxide CVE-2026-44471, Syncthing CVE-2017-1000420."""
    for target in ("../outside", str(victim.outside)):
        tell(
            victim,
            symlinks_added=[link_entry("/d", target)],
            files_added=[file_entry("/d/secret"), file_entry("/d/new"), file_entry("/d/inner/x")],
            directories_added=[{"path": "/d/made"}],
        )
        victim.sync()
        victim.sync()
        victim.check_outside()
        assert (victim.folder / "honest").read_bytes() == BODY


def test_symlink_and_folder_with_the_same_name_do_not_escape_the_folder(victim: Victim) -> None:
    """Class A: gitoxide CVE-2026-44471: a name twice, as a folder and as a link."""
    tell(
        victim,
        directories_added=[{"path": "/d"}],
        symlinks_added=[link_entry("/d", "../outside")],
        files_added=[file_entry("/d/secret")],
    )
    victim.sync()
    tell(victim, symlinks_added=[link_entry("/d", "../outside")])
    victim.sync()
    tell(
        victim, directories_added=[{"path": "/d"}], files_added=[file_entry("/d/secret", b"other")]
    )
    victim.sync()


def test_folder_replaced_by_a_local_symlink_is_not_followed(victim: Victim) -> None:
    """Class A: rsync CVE-2024-12087, CVE-2026-29518: a folder that became a link meanwhile."""
    tell(victim, files_added=[file_entry("/d/x"), file_entry("/d/inner/y")])
    victim.sync()
    for inner in ("x", "inner/y"):
        (victim.folder / "d" / inner).unlink()
    (victim.folder / "d/inner").rmdir()
    (victim.folder / "d").rmdir()
    (victim.folder / "d").symlink_to(victim.outside)
    tell(victim, files_added=[file_entry("/d/secret"), file_entry("/d/inner/x", b"new")])
    victim.sync()
    victim.sync()


def test_folder_repeatedly_swapped_with_a_symlink_is_not_followed(victim: Victim) -> None:
    """Class A: rsync CVE-2026-53784 to -53803: a race between check and use."""
    (victim.folder / "d/inner").mkdir(parents=True)
    done = threading.Event()

    def swap() -> None:
        place, away = victim.folder / "d", victim.base / "folder-away"
        while not done.is_set():
            try:
                place.rename(away)
                place.symlink_to(victim.outside)
                place.unlink()
                away.rename(place)
            except OSError:
                # The client may have created the folder again in the meantime.
                if away.exists() and not place.is_symlink():
                    for path in sorted(away.rglob("*"), reverse=True):
                        path.rmdir() if path.is_dir() else path.unlink()
                    away.rmdir()
            time.sleep(0.0005)

    thread = threading.Thread(target=swap)
    thread.start()
    try:
        for number in range(10 * TIMES):
            body = b"theirs %d" % number
            victim.server.bodies = [body, BODY]
            some = ["/d/secret", "/d/inner/x", f"/d/new{number % 3}"]
            tell(
                victim,
                files_added=[file_entry(path, body) for path in some],
                symlinks_added=[link_entry("/d/link", "/etc/passwd")],
                directories_added=[{"path": "/d/inner/made"}],
            )
            try:
                victim.sync()
            except MassDeletionError:
                tell(victim)
    finally:
        done.set()
        thread.join()


def test_root_replaced_by_a_symlink_stops_the_client(victim: Victim) -> None:
    """Class A: File Browser CVE-2026-54094: the root itself."""
    tell(victim, files_added=[file_entry("/a")])
    victim.sync()
    victim.folder.rename(victim.base / "folder-away")
    victim.folder.symlink_to(victim.outside)
    with pytest.raises(RootGoneError):
        victim.sync()


def test_hard_linked_file_is_replaced_instead_of_written_in_place(victim: Victim) -> None:
    """Class A: a hard link to something outside: its bytes stay."""
    tell(victim, files_added=[file_entry("/a")])
    victim.sync()
    (victim.folder / "a").unlink()
    os.link(victim.outside / "secret", victim.folder / "a")
    tell(victim, files_added=[file_entry("/a", b"new!!!", version="7-9")])
    victim.server.bodies = [BODY, b"new!!!"]
    victim.server.sent.clear()
    victim.sync()
    victim.server.sent.clear()  # files in the folder belong to the user, and may be uploaded
    assert (victim.outside / "secret").read_text() == "sentinel"


# B: path traversal. C: reserved and look-alike names


DEEP = "d/" * 2048 + "x"
"""A pass takes seconds for this many parent folders, so the path is tested only once."""
BAD = [
    name.text
    for name in NAMES
    if name.is_text and name.verdict in {Verdict.REFUSED, Verdict.HIDDEN} and name.text != DEEP
]


@pytest.mark.parametrize("kind", ["file", "link", "folder", "deleted", "loser"])
def test_no_name_escapes_the_folder_or_blocks_other_files(victim: Victim, kind: str) -> None:
    """Class B: Actual Sync CVE-2026-3089, jj CVE-2024-51990, tarfile CVE-2007-4559."""
    paths = [f"/{text}" for text in BAD] + ["../x", "..", "outside/secret", "//x", "/a/", "/a//"]
    match kind:
        case "file":
            tell(victim, files_added=[file_entry(path) for path in paths])
        case "link":
            tell(victim, symlinks_added=[link_entry(path, "x") for path in paths])
        case "folder":
            tell(victim, directories_added=[{"path": path} for path in paths])
        case "deleted":
            tell(victim, files_deleted=[{"path": path} for path in paths])
        case _:
            loser = {"version": "8-1", "etag": '"x"', "kind": "file", "content_hash": "00" * 32}
            tell(victim, files_added=[file_entry(path, losers=[loser]) for path in paths])
    victim.sync()
    victim.sync()
    assert victim.names() == ["honest"]


def test_too_deep_path_does_not_block_other_files(victim: Victim) -> None:
    """Class B, F."""
    tell(victim, files_added=[file_entry(f"/{DEEP}")])
    victim.sync()
    assert victim.names() == ["honest"]


def test_reserved_temporary_names_are_never_downloaded(victim: Victim) -> None:
    """Class C: git CVE-2014-9390, CVE-2019-1352: aliases of reserved names."""
    ours = [
        "/.aeorsync-tmp-01234567-s-0123456789abcdef",
        "/.AEORSYNC-TMP-01234567-d-0123456789abcdef",
        "/.AeorSync-Tmp-x",
        "/d/.aeorsync-tmp-",
    ]
    tell(victim, files_added=[file_entry(path) for path in ours])
    victim.sync()
    assert [name for name in victim.names() if name not in {"honest", "d"}] == []


def test_names_that_only_look_alike_are_all_kept(victim: Victim) -> None:
    """Class C: names that differ only in case or Unicode normalization are never merged."""
    alike = {"A": b"1", "a": b"2", "\u00e9": b"3", "e\u0301": b"4", "a.": b"5", "a ": b"6"}
    victim.server.bodies = [BODY, *alike.values()]
    tell(victim, files_added=[file_entry(f"/{name}", body) for name, body in alike.items()])
    victim.sync()
    for name, body in alike.items():
        assert (victim.folder / name).read_bytes() == body


# E, F: numbers, lengths, amounts


NUMBERS = (-1, -(1 << 62), 1 << 62, (1 << 63) - 1, 1 << 63, 1 << 64, 1 << 70, 10**400)


@pytest.mark.parametrize("field", ["size", "mtime_ns", "mtime", "updated_at"])
def test_impossible_numbers_are_refused_or_harmless(victim: Victim, field: str) -> None:
    """Class E: rsync CVE-2024-12084, -53792, -70461; Syncthing CVE-2021-21404."""
    for number in NUMBERS:
        changed = {"mtime_ns": None, field: number} if field == "mtime" else {field: number}
        tell(victim, files_added=[file_entry("/bad", **changed)])
        try:
            victim.sync()
        except BadRequestError:
            continue
    tell(victim)
    victim.sync()
    assert (victim.folder / "honest").read_bytes() == BODY


@pytest.mark.parametrize("field", ["size", "mtime_ns", "node_id", "updated_at"])
def test_impossible_numbers_of_a_loser_are_refused_or_harmless(victim: Victim, field: str) -> None:
    """Class E: the same for the losing versions of a conflict."""
    for number in NUMBERS:
        loser = {
            "version": "8-1",
            "etag": '"x"',
            "kind": "file",
            "content_hash": file_entry("/x")["content_hash"],
            "chunk_hashes": file_entry("/x")["chunk_hashes"],
            "size": len(BODY),
            field: number,
        }
        tell(victim, files_added=[file_entry("/bad", losers=[loser])])
        try:
            victim.sync()
        except BadRequestError:
            continue
    tell(victim)
    victim.sync()
    assert (victim.folder / "honest").read_bytes() == BODY


def test_file_with_more_chunks_than_its_size_does_not_exhaust_resources(victim: Victim) -> None:
    """Class E, F: a small declared size, but a chunk list of ten gigabytes."""
    big = bytes(262_144)
    victim.server.bodies = [BODY, big]
    for size in (1, len(big), 40 << 20):
        bomb = file_entry("/bomb", big, size=size, chunk_hashes=[chunk_id(big).hex()] * 40_000)
        tell(victim, files_added=[bomb])
        began = time.process_time()
        victim.sync()
        assert time.process_time() - began < 20
        assert troubles(victim) == {"bomb": ProblemReason.MISSING_CONTENT}
        left = [path for path in victim.folder.iterdir() if path.name != "honest"]
        # A partial download of a large file stays under a temporary name, so that it can resume.
        assert sum(path.stat().st_size for path in left) <= size
        assert all(path.name.startswith(temp_names.PREFIX) for path in left)


LIES = {
    "other bytes": lambda name: Chunk(name, Codec.RAW, 6, b"THEIRS"),
    "fewer bytes": lambda name: Chunk(name, Codec.RAW, 5, b"their"),
    "no bytes": lambda name: Chunk(name, Codec.RAW, 0, b""),
    "a bomb": lambda name: Chunk(
        name, Codec.ZSTD, 6, zstandard.ZstdCompressor().compress(bytes(40 << 20))
    ),
    "a bomb that says nothing": lambda name: Chunk(
        name,
        Codec.ZSTD,
        6,
        zstandard.ZstdCompressor(write_content_size=False).compress(bytes(40 << 20)),
    ),
    "no zstd": lambda name: Chunk(name, Codec.ZSTD, 6, b"theirs"),
}


@pytest.mark.parametrize("lie", LIES)
def test_chunk_that_does_not_match_its_hash_is_rejected(victim: Victim, lie: str) -> None:
    """Class E: a chunk that does not match its hash."""
    bad = b"bad!!!"
    victim.server.lies = {chunk_id(bad): LIES[lie](chunk_id(bad))}
    tell(victim, files_added=[file_entry("/bad", bad)])
    victim.sync()
    assert victim.names() == ["honest"]
    assert troubles(victim) == {"bad": ProblemReason.MISSING_CONTENT}


def test_file_that_does_not_match_its_hash_is_rejected(victim: Victim) -> None:
    """Class E: every chunk is right, and the file is not."""
    tell(
        victim,
        files_added=[file_entry("/bad", content_hash="00" * 32), file_entry("/short", size=5)],
    )
    victim.sync()
    assert victim.names() == ["honest"]


def test_listing_whose_cursor_does_not_advance_is_rejected(victim: Victim) -> None:
    """Class F: endless pagination."""
    victim.server.pages = [diff_page(more=True, files_added=[file_entry("/a")])]
    victim.server.repeats = True
    with pytest.raises(BadRequestError):
        victim.sync()
    assert victim.server.diff_count < 10


def test_malformed_response_ends_a_pass_with_an_aeorsync_error(victim: Victim) -> None:
    """Class E, F: responses of the wrong shape."""
    pages: tuple[Any, ...] = (
        [],
        None,
        {"root_hash": 1},
        diff_page(files_added=[{"path": "/a"}]),
        diff_page(files_added=[file_entry("/a", chunk_hashes=["x"])]),
        diff_page(files_added=[file_entry("/a", content_hash="x" * 64)]),
        diff_page(files_added=[file_entry("/a", content_hash="00")]),
        diff_page(files_added=[file_entry("/a", content_hash=None)]),
        diff_page(
            files_added=[file_entry("/a", losers=[{"version": "1", "etag": "", "kind": "pipe"}])]
        ),
    )
    for page in pages:
        victim.server.pages = [page]
        try:
            victim.sync()
        except AeorError:
            continue
    tell(victim)
    victim.sync()
    assert victim.names() == ["honest"]


# G: text that affects whatever reads or displays it


def test_invalid_symlink_target_is_reported_and_skipped(victim: Victim) -> None:
    """Class G: a target with a NUL, with escapes, too long, or none."""
    bad = ["a\0b", "", "x" * 5000, "\0"]
    tell(victim, symlinks_added=[link_entry(f"/l{at}", text) for at, text in enumerate(bad)])
    victim.sync()
    assert victim.names() == ["honest"]
    assert set(troubles(victim)) == {"l0", "l1", "l2", "l3"}


def test_problem_messages_contain_no_terminal_control_characters(victim: Victim) -> None:
    """Class G: croc, Mutagen: escape sequences and bidirectional marks in names."""
    names = ["\u202egnp.exe", "a\u200bb", "\u2066x", "a\u2028b"]
    tell(victim, files_added=[file_entry(f"/{name}", b"bad") for name in names])
    victim.sync()
    found = [event for event in victim.events if isinstance(event, Problem)]
    assert len(found) == len(names)
    assert all(event.message.isprintable() for event in found)


# H: unintended mass deletion


@pytest.mark.parametrize("way", ["a listing of nothing", "every path told as gone"])
def test_mass_deletion_by_the_server_is_held(victim: Victim, way: str) -> None:
    """Class H: rsync CVE-2026-53789: a wider deletion than was asked for."""
    victim.options = Options(max_delete=DeleteLimit.parse("50%"))
    paths = [f"/d/{number}" for number in range(60)]
    tell(victim, files_added=[file_entry(path) for path in paths])
    victim.sync()
    before = victim.names()
    gone = [{"path": path} for path in [*paths, "/honest", "/d"]]
    page = (
        diff_page(root="c2")
        if way == "a listing of nothing"
        else diff_page(root="c2", full=False, files_deleted=gone)
    )
    victim.server.pages = [page]
    with pytest.raises(MassDeletionError):
        victim.sync()
    assert victim.names() == before


def test_remote_deletion_of_a_never_synced_file_is_ignored(victim: Victim) -> None:
    """Class H: a deletion of a file that is not in the synced state."""
    (victim.folder / "mine").write_text("mine")
    tell(victim, files_deleted=[{"path": "/mine"}])
    victim.sync()
    assert (victim.folder / "mine").read_text() == "mine"


# A malicious local user: special files in the folder


def test_special_files_are_left_alone_and_block_nothing(victim: Victim) -> None:
    """Class A, F: FIFOs, sockets and devices, which could block, are never opened."""
    os.mkfifo(victim.folder / "fifo")
    place = socket.socket(socket.AF_UNIX)
    old = Path.cwd()
    os.chdir(victim.folder)
    try:
        place.bind("socket")
    finally:
        os.chdir(old)
        place.close()
    (victim.folder / "zero").symlink_to("/dev/zero")
    (victim.folder / "self").symlink_to("/proc/self/mem")
    (victim.folder / "loop").symlink_to("loop")
    tell(victim, files_added=[file_entry("/fifo"), file_entry("/socket")])
    victim.sync()
    assert stat.S_ISFIFO((victim.folder / "fifo").lstat().st_mode)
    assert stat.S_ISSOCK((victim.folder / "socket").lstat().st_mode)
    links = [link for request in victim.server.commits for link in request.links]
    assert {link.path for link in links} <= {"/zero", "/self", "/loop"}
    assert victim.server.sent == []


def test_setuid_setgid_and_sticky_bits_are_never_synced(victim: Victim) -> None:
    """Class H: rsync CVE-2026-53798: setuid, setgid, sticky."""
    tell(victim, files_added=[file_entry("/run", executable=True)])
    victim.sync()
    run = victim.folder / "run"
    assert stat.S_IMODE(run.stat().st_mode) & 0o7000 == 0
    run.chmod(0o6755)
    tell(victim, files_added=[file_entry("/run", b"other!", executable=True, version="7-5")])
    victim.server.bodies = [BODY, b"other!"]
    victim.sync()
    assert run.read_bytes() == b"other!"
    assert stat.S_IMODE(run.stat().st_mode) & 0o7000 == 0


def test_local_names_that_the_server_rejects_are_kept_and_reported(victim: Victim) -> None:
    """Class G: names that cannot be synced are reported, and the other files are uploaded."""
    made = [name for name in NAMES if name.on_disk and "/" not in name.text]
    for name in made:
        Path(os.fsdecode(os.fsencode(victim.folder) + b"/" + name.raw)).write_bytes(name.raw)
    tell(victim)
    victim.sync()
    sent = {file.path for request in victim.server.commits for file in request.files}
    assert sent == {f"/{name.text}" for name in made if name.verdict is Verdict.KEPT}
    found = [event for event in victim.events if isinstance(event, Problem)]
    assert len(found) >= sum(name.verdict is not Verdict.KEPT for name in made)
    assert all(event.path.isprintable() and event.message.isprintable() for event in found)
