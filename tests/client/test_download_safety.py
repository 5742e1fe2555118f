"""`aeorsync get` and `Client.get` write safely despite hostile servers and local users."""

import os
import threading
import time
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import pytest

from aeorsync.cli.files.get import ReadSource, _Downloader, _Planner
from aeorsync.cli.files.transfer_report import TransferReport, progress_bar
from aeorsync.client.calls.downloads import TEMP_PREFIX, PartialDownload
from aeorsync.client.model import Entry
from aeorsync.core.hashing import content_hash
from aeorsync.errors import BusyError, ConflictError, CorruptError, NotFoundError
from aeorsync.system import volumes
from tests.support.folders.hostile import HostileServer, diff_page, file_entry, link_entry
from tests.support.timing.loops import run
from tools.fuzz.bad_names import NAMES, Verdict

BODY = b"theirs"


def entry(**changed: object) -> Entry:
    plain: dict[str, Any] = {
        "path": "/a",
        "size": len(BODY),
        "content_hash": content_hash(BODY).hex(),
        "etag": '"e"',
        "mtime_ns": 1,
    }
    return Entry(**{**plain, **changed})


def fetch(to: Path, told: Entry, body: bytes = BODY, *, overwrite: bool = True) -> None:
    with PartialDownload(to, told, overwrite=overwrite) as part:
        at = part.begin()
        part.add([body[at:]])
        part.finish()


def staged_name(to: Path) -> Path:
    """Return the temporary path that a download uses until it is complete."""
    with PartialDownload(to, entry(), overwrite=True):
        [name] = [one for one in to.parent.iterdir() if one.name.startswith(TEMP_PREFIX)]
    return name


@pytest.fixture
def bystander(tmp_path: Path) -> Path:
    (tmp_path / "outside").mkdir()
    made = tmp_path / "outside/secret"
    made.write_text("bystander")
    return made


def test_a_temporary_file_of_another_user_is_not_written_to(
    tmp_path: Path, bystander: Path
) -> None:
    """Class A: a hard link or symlink is planted at the download's temporary path."""
    to = tmp_path / "a"
    staged = staged_name(to)
    os.link(bystander, staged)
    fetch(to, entry())
    assert to.read_bytes() == BODY
    to.unlink()
    staged.symlink_to(bystander)
    with pytest.raises(OSError, match="symbolic links"):
        fetch(to, entry())
    staged.unlink()
    os.mkfifo(staged)
    with pytest.raises(ConflictError):
        fetch(to, entry())
    assert bystander.read_text() == "bystander"
    assert not to.exists()


def test_concurrent_downloads_are_locked_out_on_a_disk_that_reports_another_owner(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the first download would rename the second one's partial file into place."""
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    with PartialDownload(tmp_path / "a", entry(), overwrite=True), pytest.raises(BusyError):
        fetch(tmp_path / "a", entry())


def test_download_works_on_a_file_system_without_permission_bits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "fchmod", Mock(side_effect=PermissionError))
    fetch(tmp_path / "a", entry(executable=True))
    assert (tmp_path / "a").read_bytes() == BODY


def test_symlink_at_the_destination_is_replaced_and_not_followed(
    tmp_path: Path, bystander: Path
) -> None:
    """Class A: rsync CVE-2024-12747."""
    to = tmp_path / "a"
    to.symlink_to(bystander)
    with pytest.raises(ConflictError):
        fetch(to, entry(), overwrite=False)
    fetch(to, entry())
    assert to.read_bytes() == BODY
    assert bystander.read_text() == "bystander"


LARGE = bytes(2 << 20)
LARGE_ENTRY = entry(size=len(LARGE), content_hash=content_hash(LARGE).hex(), etag='"large"')


@pytest.mark.parametrize(("free_mib", "kept"), [([33], []), ([35, 35, 32], [1 << 20])])
def test_a_download_that_would_use_the_reserve_fails_and_names_the_part_that_it_keeps(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, free_mib: list[int], kept: list[int]
) -> None:
    spaces = [Mock(total=1 << 30, free=free << 20) for free in (*free_mib, 0)]
    monkeypatch.setattr(volumes, "space", Mock(side_effect=spaces))

    def download() -> None:
        with PartialDownload(tmp_path / "a", LARGE_ENTRY, overwrite=False) as part:
            part.begin()
            part.add([LARGE[: 1 << 20]])
            part.add([LARGE[1 << 20 :]])

    with pytest.raises(OSError, match="downloads leave 32 MiB free") as failure:
        download()
    assert [part.stat().st_size for part in tmp_path.iterdir()] == kept
    assert all(part.name in str(failure.value) for part in tmp_path.iterdir())


def test_a_download_deletes_only_abandoned_parts_of_its_other_versions(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aeorsync.client.calls.downloads.MIN_SIZE_FOR_CLEANUP", len(LARGE))
    for name in ("a", "b"):
        with PartialDownload(tmp_path / name, entry(), overwrite=False) as part:
            part.add([f"old {name}".encode()])
    with PartialDownload(tmp_path / "a", entry(etag='"other"'), overwrite=False) as running:
        running.add([b"active"])
        fetch(tmp_path / "a", LARGE_ENTRY, LARGE)
    left = sorted(one.read_bytes() for one in tmp_path.glob(f"{TEMP_PREFIX}*"))
    assert left == [b"active", b"old b"]


def test_bytes_beyond_the_announced_size_are_not_written(tmp_path: Path) -> None:
    """Class E, F: an endless response body."""
    to = tmp_path / "a"
    with PartialDownload(to, entry(), overwrite=False) as part:
        part.begin()
        with pytest.raises(CorruptError):
            part.add([bytes(1 << 20)] * 100)
    assert sum(one.stat().st_size for one in tmp_path.iterdir()) < 2 << 20
    with pytest.raises(CorruptError):
        fetch(to, entry(), b"THEIRS")
    assert not to.exists()


@pytest.mark.parametrize("number", [1 << 62, 1 << 63, -(1 << 63) - 1, 1 << 80])
def test_an_out_of_range_mtime_is_not_set(tmp_path: Path, number: int) -> None:
    """Class E: timestamps that no file system can store."""
    fetch(tmp_path / "a", entry(mtime_ns=number))
    assert abs((tmp_path / "a").stat().st_mtime - time.time()) < 600


class Teller(HostileServer):
    """A hostile server with the additional methods that `aeorsync get` needs."""

    is_private = False

    async def call(self, *_: object, **__: object) -> dict[str, list[object]]:
        return {"items": []}

    async def stat(self, path: str, **_: object) -> Entry:
        raise NotFoundError(f"{path} has no entry of its own")


def get(folder: Path, *, force: bool = False, **changes: object) -> dict[str, str]:
    """Download the server's listing into a folder and return the problems by path."""
    honest = {"files_added": [file_entry("/honest"), *changes.pop("files_added", [])]}  # type: ignore[misc]
    server = cast("Any", Teller([diff_page(**changes, **honest)]))
    report = TransferReport()
    with progress_bar(is_quiet=True) as shown:
        plan = run(_Planner(server, ReadSource()).plan_folder("/", folder), 60)
        run(_Downloader(server, report, shown, force=force).fetch_folder(plan), 60)
    assert (folder / "honest").read_bytes() == BODY
    return dict(report.problems)


@pytest.mark.parametrize("target", ["", "a\0b", "x" * 5000])
def test_an_invalid_symlink_target_is_reported(tmp_path: Path, target: str) -> None:
    """Class G: symlink targets."""
    assert [*get(tmp_path / "in", symlinks_added=[link_entry("/l", target)])] == ["/l"]


def test_no_name_from_the_server_escapes_the_destination_folder(
    tmp_path: Path, bystander: Path
) -> None:
    """Class B: tarfile CVE-2007-4559, Actual Sync CVE-2026-3089."""
    bad = {one.text for one in NAMES if one.verdict is not Verdict.KEPT and one.text.isprintable()}
    bad |= {"../outside/secret", "../outside/new", "/etc/passwd", "d/../../outside/new"}
    files = [file_entry(f"/{text}") for text in bad if text]
    problems = get(tmp_path / "in", force=True, files_added=files)
    for text in filter(None, bad):
        # Files below an invalid folder are not reported separately.
        assert any(f"/{text}".startswith(path) for path in problems), text
    assert [one.name for one in (tmp_path / "in").rglob("*") if one.is_file()] == ["honest"]
    assert bystander.read_text() == "bystander"
    assert [one.name for one in bystander.parent.iterdir()] == ["secret"]


def test_nothing_is_written_through_a_symlink(tmp_path: Path, bystander: Path) -> None:
    """Class A: git CVE-2024-32002: an existing symlink, and one sent along with its contents."""
    (tmp_path / "in").mkdir()
    (tmp_path / "in/here").symlink_to(bystander.parent)
    names = [f"/{folder}/{name}" for folder in ("here", "told") for name in ("secret", "new")]
    problems = get(
        tmp_path / "in",
        force=True,
        symlinks_added=[link_entry("/told", str(bystander.parent))],
        files_added=[file_entry(name) for name in names],
    )
    assert "/here" in problems
    assert bystander.read_text() == "bystander"
    assert [one.name for one in bystander.parent.iterdir()] == ["secret"]


def test_nothing_is_written_through_a_symlink_swapped_in_concurrently(
    tmp_path: Path, bystander: Path
) -> None:
    """Class A: rsync CVE-2026-53795: a parent directory changes between check and use."""
    root, away = tmp_path / "in", tmp_path / "away"
    (root / "d").mkdir(parents=True)
    done = threading.Event()

    def swap() -> None:
        place = root / "d"
        while not done.is_set():
            try:
                place.rename(away)
                place.symlink_to(bystander.parent)
                time.sleep(0.0002)
                place.unlink()
                away.rename(place)
            except OSError:
                continue

    thread = threading.Thread(target=swap)
    thread.start()
    try:
        end = time.monotonic() + 2
        while time.monotonic() < end:
            files = [file_entry("/d/secret"), file_entry("/d/new")]
            get(root, force=True, files_added=files, directories_added=[{"path": "/d"}])
    finally:
        done.set()
        thread.join()
    assert bystander.read_text() == "bystander"
    assert [one.name for one in bystander.parent.iterdir()] == ["secret"]
