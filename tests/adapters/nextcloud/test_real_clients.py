"""The real desktop client and rclone sync with a node, and delete nothing that nobody deleted."""

import io
import os
import random
import resource
import shutil
import sqlite3
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from PIL import Image

from aeorsync.core.private.layout import KDF_FILE
from tests.support.api.apps import DESKTOP, FILES, UPLOADS, approve_app, rows_of
from tests.support.checkout import ROOT
from tests.support.commands.machines import accept
from tests.support.disks.failing_disk import limit
from tests.support.networks import programs
from tests.support.nodes.processes import NodeProcess, wait_until

FILM = random.Random(1).randbytes(11_000_001)
NEW_CLIENT = ROOT / ".venv/nextcloudcmd/nextcloudcmd"
RETRY_PAUSE_S = 26
"""How long the desktop client skips a file after an error. No setting shortens it."""


@pytest.fixture
def node(tmp_path):
    with NodeProcess(tmp_path / "data") as node:
        yield node


@pytest.fixture
def password(node):
    login = accept(node, None, person="ada", sign_in=True).key
    return node.request("POST", "/auth/keys", login, json={"label": "app"}).json()["key"]


def run(home, *words, **variables):
    environment = {"PATH": os.environ["PATH"], "HOME": str(home), "LC_ALL": "C.UTF-8", **variables}
    return subprocess.run(words, env=environment, capture_output=True, check=False, timeout=120)


class Computer:
    """A folder that ``nextcloudcmd`` syncs. It hangs at a question if all its files are gone."""

    def __init__(self, folder: Path, node: NodeProcess, password: str, program: str) -> None:
        self.program = program
        self.folder, self.node, self.password = folder, node, password
        folder.mkdir()

    def sync(self, *options: str, **settings: str) -> int:
        words = "--non-interactive", "-u", "ada", "-p", self.password, self.folder, self.node.url
        settings |= dict.fromkeys(("OWNCLOUD_CHUNK_SIZE", "OWNCLOUD_MAX_CHUNK_SIZE"), "5000000")
        return run(self.folder.parent, self.program, *options, *words, **settings).returncode

    def write(self, path: str, data: bytes) -> None:
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_bytes(data)
        os.utime(self.folder / path, (1_700_000_000 + len(data),) * 2)  # it waits for new files

    @property
    def files(self) -> dict[str, bytes]:
        paths = (path for path in self.folder.rglob("[!.]*") if path.is_file())
        return {str(path.relative_to(self.folder)): path.read_bytes() for path in paths}


@pytest.fixture(params=["3.7", "3.16"])
def program(request):
    if request.param == "3.7":
        return programs.require("nextcloudcmd")
    if not NEW_CLIENT.exists():
        pytest.skip("needs nextcloudcmd 3.16")
    return str(NEW_CLIENT)


@pytest.fixture
def laptop(tmp_path, node, password, program):
    return Computer(tmp_path / "laptop", node, password, program)


def test_files_renames_and_conflicts_sync_both_ways(node, laptop):
    node.put("/ada/trip/plan.txt", b"plan")
    laptop.write("ada/Büro & #1/film.bin", FILM)
    assert laptop.sync() == 0
    assert node.read("/ada/Büro & %231/film.bin") == FILM
    os.link(laptop.folder / "ada/trip/plan.txt", laptop.folder.with_name("same-inode"))
    node.request_json("PATCH", "/files/ada/trip", json={"to": "/ada/norway"})
    assert laptop.sync() == 0
    assert (laptop.folder / "ada/norway/plan.txt").stat().st_nlink == 2  # not downloaded again
    node.put("/ada/norway/plan.txt", b"theirs")
    laptop.write("ada/norway/plan.txt", b"my version")
    laptop.sync()
    assert laptop.sync() == 0
    stored = {node.read(path) for path in node.paths() if "norway" in path}
    assert stored == set(laptop.files.values()) - {FILM} == {b"theirs", b"my version"}


@pytest.fixture
def home_password(node):
    login = accept(node, None, person="ada", sign_in=True).key
    for path in ("/ada/own.txt", "/bo/trip/plan.txt", "/bo/trip/days/1.txt"):
        node.put(path, path.encode())
    node.post("/auth/shares", path="/bo/trip", person="ada", role="edit")
    with node.client(login) as browser:
        return approve_app(browser.request)


def test_removing_or_moving_a_share_in_a_home_leaves_it_to_its_owner(
    node, home_password, tmp_path, program
):
    laptop = Computer(tmp_path / "laptop", node, home_password, program)
    laptop.write("film.bin", FILM)
    assert laptop.sync() == 0
    (laptop.folder / "film.bin").rename(laptop.folder / "Shared with me/bo/trip/film.bin")
    assert laptop.sync() == 0
    shared = {f"/bo/trip/{name}" for name in ("plan.txt", "days/1.txt", "film.bin")}
    assert node.paths() == {"/ada/own.txt", *shared}
    for directory in ("Shared with me", "Shared with me/bo", "Shared with me/bo/trip"):
        shutil.rmtree(laptop.folder / directory)
        node.put("/bo/trip/plan.txt", directory.encode())  # the client then looks at each file
        laptop.sync()
        assert laptop.files.keys() == {"own.txt", *(f"Shared with me{path}" for path in shared)}
    (laptop.folder / directory).rename(laptop.folder / "mine")
    for content in (b"changed", b"changed again"):
        laptop.sync()
        assert node.paths() >= shared
        node.put("/bo/trip/plan.txt", content)


def test_a_thumbnail_is_found_by_its_path_in_the_home(node, home_password):
    Image.new("RGB", (8, 8)).save(photo := io.BytesIO(), "JPEG")
    node.put("/ada/a.jpg", photo.getvalue())
    url = "/index.php/apps/files/api/v1/thumbnail/8/8/a.jpg"
    assert node.request("GET", url, home_password).status_code == 200


def test_a_read_only_folder_keeps_an_unsent_file_and_an_ended_share_keeps_all(node, laptop):
    node.put("/club/news.txt", b"news")
    node.put("/ada/own.txt", b"own")
    node.post("/auth/shares", path="/club", person="ada")
    assert laptop.sync() == 0
    laptop.write("club/mine.txt", b"mine")
    expected = {"club/news.txt": b"news", "club/mine.txt": b"mine", "ada/own.txt": b"own"}
    laptop.sync()
    assert laptop.files == expected
    node.request_json("DELETE", "/auth/shares?path=/club&person=ada")
    for _ in range(3):
        laptop.sync()
        assert laptop.files == expected
    assert node.paths() == {"/club/news.txt", "/ada/own.txt"}


def test_unsent_work_follows_a_renamed_share_and_the_next_folder_stays_hidden(node, laptop):
    node.put("/club/trip/plan.txt", b"plan")
    node.put("/ada/own.txt", b"own")
    node.post("/auth/shares", path="/club/trip", person="ada", role="edit")
    assert laptop.sync() == 0
    laptop.write("club/trip/plan.txt", b"my edit")
    node.request_json("PATCH", "/files/club/trip", json={"to": "/club/norway"})
    node.put("/club/trip/next.txt", b"not for Ada")
    assert laptop.sync() == 0
    assert laptop.files == {"club/norway/plan.txt": b"my edit", "ada/own.txt": b"own"}
    assert node.read("/club/norway/plan.txt") == b"my edit"


@pytest.fixture
def home(tmp_path, node, home_password, program):
    """A computer that has synced Ada's home."""
    computer = Computer(tmp_path / "home", node, home_password, program)
    assert computer.sync() == 0
    return computer


TAXES = {"a.txt": b"a", "b.txt": b"b", "receipts/c.txt": b"c"}


@pytest.fixture
def read_as_guest(node, home):
    """Shares Ada's synced folder ``taxes``, and returns the status of a read by its guest."""
    for name, content in TAXES.items():
        home.write(f"taxes/{name}", content)
    assert home.sync() == 0
    key = accept(node, None, person="cy", sign_in=True).key
    node.post("/auth/shares", path="/ada/taxes", person="cy")
    return lambda path: node.request("GET", f"/files/ada/{path}", key).status_code


@pytest.mark.parametrize("archive", ["2025", "taxes 2025", "old/taxes"])
def test_a_folder_that_takes_the_name_of_a_shared_one_is_not_shared(
    node, home, read_as_guest, archive
):
    os.renames(home.folder / "taxes", home.folder / archive)
    home.write("taxes/receipts/next.txt", b"not for Cy")
    expected = home.files
    for _ in range(2):
        assert (home.sync(), home.files) == (0, expected)
        assert read_as_guest("taxes/receipts/next.txt") == 404
    assert {name: node.read(f"/ada/{archive}/{name}") for name in TAXES} == TAXES
    suspensions = node.request_json("GET", "/auth/suspensions")["suspensions"]
    assert [suspension["path"] for suspension in suspensions] == ["/ada/taxes"]


def test_a_reused_name_is_not_shared_if_the_archived_files_were_renamed_too(home, read_as_guest):
    archive = (home.folder / "taxes").rename(home.folder / "old")
    for entry in list(archive.iterdir()):
        entry.rename(archive / f"2025 {entry.name}")
    home.write("taxes/next.txt", b"not for Cy")
    assert (home.sync(), read_as_guest("taxes/next.txt")) == (0, 404)


DIARY = {"may.txt": b"rain", "june.txt": b"sun", "receipts/ring.txt": b"not for Cy"}


def sync_diary(home, folder):
    for name, content in DIARY.items():
        home.write(f"{folder}/{name}", content)
    assert home.sync() == 0


def swap(first, second):
    aside = first.rename(first.with_name("aside"))
    second.rename(first)
    aside.rename(second)


@pytest.mark.parametrize("other", ["diary", "years", "old/diary"])
def test_a_folder_that_is_swapped_with_a_shared_one_is_not_shared(home, read_as_guest, other):
    sync_diary(home, other)
    swap(home.folder / "taxes", home.folder / other)
    expected = home.files
    for _ in range(2):
        assert (home.sync(), home.files) == (0, expected)
        assert {read_as_guest(f"taxes/{name}") for name in DIARY} == {404}


def test_a_swap_is_recognized_although_a_private_folder_stays_behind(node, home, read_as_guest):
    for name in (KDF_FILE, *"ABCDEF"):
        node.put(f"/ada/diary/locked.private/{name}", b"{}")
    sync_diary(home, "diary")
    swap(home.folder / "taxes", home.folder / "diary")
    assert (home.sync(), read_as_guest("taxes/may.txt")) == (0, 404)


def test_a_guest_who_swaps_two_shares_shows_neither_to_the_others_audience(node, home):
    for name, content in DIARY.items():
        node.put(f"/bo/diary/{name}", content)
    key = accept(node, None, person="cy", sign_in=True).key
    node.post("/auth/shares", path="/bo/trip", person="cy")
    node.post("/auth/shares", path="/bo/diary", person="ada", role="edit")
    assert home.sync() == 0
    contents = {node.read(path) for path in node.paths()}
    swap(home.folder / "Shared with me/bo/trip", home.folder / "Shared with me/bo/diary")
    for _ in range(2):
        home.sync()
        for name in DIARY:
            assert node.request("GET", f"/files/bo/trip/{name}", key).status_code == 404
        assert {node.read(path) for path in node.paths()} == contents


@pytest.mark.parametrize("archived", [["a.txt"], TAXES])
def test_archiving_files_and_fetching_one_keeps_a_folder_shared(home, read_as_guest, archived):
    sync_diary(home, "diary")
    for name in archived:
        os.renames(home.folder / "taxes" / name, home.folder / "diary" / name)
    os.renames(home.folder / "diary/may.txt", home.folder / "taxes/may.txt")
    assert (home.sync(), read_as_guest("taxes/may.txt")) == (0, 200)


@pytest.mark.parametrize(
    ("names", "target", "is_synced"),
    [(["a.txt"], "new", False), (TAXES, "taxes/done", False), (TAXES, "done", True)],
)
def test_tidying_a_shared_folder_keeps_it_shared(home, read_as_guest, names, target, is_synced):
    if is_synced:
        (home.folder / target).mkdir()
        assert home.sync() == 0
    home.write("taxes/next.txt", b"for Cy")
    for name in names:
        os.renames(home.folder / "taxes" / name, home.folder / target / name)
    assert (home.sync(), read_as_guest("taxes/next.txt")) == (0, 200)


def back_up(node):
    backup = node.data.with_name("backup")
    node.stop()
    shutil.copytree(node.data, backup, ignore=shutil.ignore_patterns("reserve"))
    node.start()
    return backup


def restore(node, backup):
    node.stop()
    shutil.rmtree(node.data)
    backup.rename(node.data)
    node.start()


def roll_back(node, backup):
    """Restore a node so that its data folder shows no trace of that, like a disk's snapshot."""
    with closing(sqlite3.connect(backup / "meta.sqlite3")) as db, db:
        db.execute("DELETE FROM notes WHERE space = 'life' AND name = 'place'")
    restore(node, backup)


def holds(node):
    apps = node.get("/devices/holds")["items"]
    return {held["path"]: held["reason"] for app in apps for held in app["paths"]}


def release(node, *paths, delete=False):
    [app] = node.get("/devices/holds")["items"]
    reply = node.post(f"/devices/holds/{app['id']}", paths=paths, delete=delete)
    assert len(reply["released"]) == len(paths)


def test_an_ended_share_affects_no_other_folder_and_resumes_with_its_unsent_work(node, home):
    home.write("kept.txt", b"kept")
    assert home.sync() == 0
    home.write("Shared with me/bo/trip/plan.txt", b"my edit")
    home.write("Shared with me/bo/trip/new.txt", b"new")
    expected = {path: data for path, data in home.files.items() if path != "own.txt"}
    node.request_json("DELETE", "/auth/shares?path=/bo/trip&person=ada")
    node.delete("/ada/own.txt")
    assert (home.sync(), home.files) == (0, expected)
    node.delete("/bo/trip/days/1.txt")
    node.post("/auth/shares", path="/bo/trip", person="ada", role="edit")
    assert home.sync() == 0
    assert {node.read(path) for path in node.paths()} == {b"kept", b"my edit", b"new"}


def test_clearing_out_an_ended_share_deletes_nothing_when_it_is_shared_again(node, home):
    trip, stored, synced = home.folder / "Shared with me/bo/trip", node.paths(), home.files
    node.request_json("DELETE", "/auth/shares?path=/bo/trip&person=ada")
    home.sync()
    (trip / "plan.txt").unlink()
    shutil.rmtree(trip / "days")
    node.post("/auth/shares", path="/bo/trip", person="ada", role="edit")
    for _ in range(2):
        home.sync()
        assert (node.paths(), home.files) == (stored, synced)
    node.put("/bo/unshared.txt", b"changes the ETags of the folders that lead to the share")
    stored.add("/bo/unshared.txt")
    home.write("own.txt", b"an upload shows that the app has finished with the share")
    assert home.sync() == 0
    (trip / "days/1.txt").unlink()
    assert home.sync() == 0
    assert (node.paths(), holds(node)) == (stored - {"/bo/trip/days/1.txt"}, {})


@pytest.mark.parametrize("event", ["no-sync", "restore", "rollback", "interruption"])
def test_a_cleared_share_deletes_nothing_however_it_returns(node, home, event):
    trip, stored, synced = home.folder / "Shared with me/bo/trip", node.paths(), home.files
    backup = back_up(node) if event in {"restore", "rollback"} else None
    node.request_json("DELETE", "/auth/shares?path=/bo/trip&person=ada")
    if event != "no-sync":
        home.sync()
    (trip / "plan.txt").unlink()
    shutil.rmtree(trip / "days")
    if backup:
        (restore if event == "restore" else roll_back)(node, backup)
    else:
        node.post("/auth/shares", path="/bo/trip", person="ada", role="edit")
    for _ in range(4 if event == "interruption" else 0):  # runs that end after their first request
        body = '<propfind xmlns="DAV:"><prop><data-fingerprint xmlns="http://owncloud.org/ns"/>'
        node.request(
            "PROPFIND",
            FILES,
            home.password,
            headers={"user-agent": DESKTOP, "depth": "1"},
            content=body + "</prop></propfind>",
        ).raise_for_status()
    for _ in range(2):
        home.sync()
        assert node.paths() == stored
    assert (home.files, holds(node)) == (synced, {"/bo/trip": "returned"})
    release(node, "/bo/trip")
    (trip / "plan.txt").unlink()
    assert home.sync() == 0
    assert node.paths() == stored - {"/bo/trip/plan.txt"}


def test_a_cleared_share_deletes_nothing_while_its_downloads_fail(node, home):
    stored = node.paths()
    node.request_json("DELETE", "/auth/shares?path=/bo/trip&person=ada")
    home.sync()
    (home.folder / "Shared with me/bo/trip/days/1.txt").unlink()
    remaining = home.files
    node.post("/auth/shares", path="/bo/trip", person="ada", role="edit")
    for _ in range(5):
        home.sync(OWNCLOUD_FREE_SPACE_BYTES=str(2**60))  # the disk is too full
        assert (node.paths(), home.files) == (stored, remaining)


def test_files_that_were_dragged_out_of_an_ended_share_stay_with_their_owner(node, home):
    stored = node.paths()
    node.request_json("DELETE", "/auth/shares?path=/bo/trip&person=ada")
    for name in ("plan.txt", "days"):
        (home.folder / "Shared with me/bo/trip" / name).rename(home.folder / name)
    node.post("/auth/shares", path="/bo/trip", person="ada", role="edit")
    for _ in range(5):
        home.sync()
        assert node.paths() >= stored
    assert home.files.keys() >= {f"Shared with me{path}" for path in stored - {"/ada/own.txt"}}


def test_an_ended_share_deletes_nothing_when_it_returns_under_another_name(node, home):
    shares = home.folder / "Shared with me/bo"
    node.request_json("DELETE", "/auth/shares?path=/bo/trip&person=ada")
    home.sync()
    shutil.rmtree(shares / "trip/days")
    node.request_json("PATCH", "/files/bo/trip", json={"to": "/bo/norway"})
    stored = node.paths()
    node.post("/auth/shares", path="/bo/norway", person="ada", role="edit")
    for _ in range(2):
        home.sync()
        assert node.paths() == stored
    release(node, "/bo/norway")
    (shares / "norway/days/1.txt").unlink()
    assert home.sync() == 0
    assert node.paths() == stored - {"/bo/norway/days/1.txt"}


@pytest.mark.parametrize("synced_path", ["/bo", "/bo/trip", "/bo/trip/days"])
def test_an_ended_share_that_is_synced_on_its_own_deletes_nothing_when_it_returns(
    node, home_password, tmp_path, program, synced_path
):
    for path in ("/bo/trip/days/2.txt", "/ada/work/todo.txt"):
        node.put(path, b"text")
    trip = Computer(tmp_path / "trip", node, home_password, program)
    work = Computer(tmp_path / "work", node, home_password, program)
    options = "--path", f"/Shared with me{synced_path}"
    assert trip.sync(*options) == 0
    stored, synced = node.paths(), trip.files
    node.request_json("DELETE", "/auth/shares?path=/bo/trip&person=ada")
    trip.sync(*options)
    [first_day] = trip.folder.rglob("1.txt")
    first_day.unlink()
    node.post("/auth/shares", path="/bo/trip", person="ada", role="edit")
    for _ in range(2):
        assert work.sync("--path", "/work") == 0  # another folder of the same account
        trip.sync(*options)
        assert (node.paths(), trip.files) == (stored, synced)
    release(node, "/bo/trip")
    first_day.unlink()
    assert trip.sync(*options) == 0
    assert node.paths() == stored - {"/bo/trip/days/1.txt"}


def test_a_returning_share_is_protected_in_each_folder_that_syncs_a_part_of_it(
    node, home_password, tmp_path, program
):
    for path in ("days/2.txt", "maps/1.txt", "maps/2.txt"):
        node.put(f"/bo/trip/{path}", b"text")
    stored = node.paths()
    parts = [Computer(tmp_path / name, node, home_password, program) for name in ("days", "maps")]

    def sync_and_remove_first_files():
        for part in parts:
            part.sync("--path", f"/Shared with me/bo/trip/{part.folder.name}")
            assert node.paths() == stored
            (part.folder / "1.txt").unlink()

    for part in parts:
        assert part.sync("--path", f"/Shared with me/bo/trip/{part.folder.name}") == 0
    node.request_json("DELETE", "/auth/shares?path=/bo/trip&person=ada")
    sync_and_remove_first_files()
    node.post("/auth/shares", path="/bo/trip", person="ada", role="edit")
    sync_and_remove_first_files()
    for _ in range(2):
        parts[1].sync("--path", "/Shared with me/bo/trip/maps")
        assert node.paths() == stored
    release(node, "/bo/trip")
    (parts[1].folder / "1.txt").unlink()
    assert parts[1].sync("--path", "/Shared with me/bo/trip/maps") == 0
    assert node.paths() == stored - {"/bo/trip/maps/1.txt"}


def test_the_only_folder_of_a_person_deletes_nothing_when_it_is_shared_again(
    node, tmp_path, program
):
    stored = {"/club/news.txt", "/club/rules.txt"}
    for path in stored:
        node.put(path, b"text")
    login = accept(node, None, person="ada", sign_in=True, has_folder=False).key
    node.post("/auth/shares", path="/club", person="ada", role="edit")
    with node.client(login) as browser:
        laptop = Computer(tmp_path / "laptop", node, approve_app(browser.request), program)
    assert laptop.sync() == 0
    node.request_json("DELETE", "/auth/shares?path=/club&person=ada")
    laptop.sync()
    (laptop.folder / "club/news.txt").unlink()
    node.post("/auth/shares", path="/club", person="ada", role="edit")
    laptop.sync()
    assert node.paths() == {f"/{path}" for path in laptop.files} == stored


def test_a_share_that_was_dragged_away_returns_complete_and_current(node, home):
    stored = node.paths()
    (home.folder / "Shared with me/bo/trip").rename(home.folder / "mine")
    (home.folder / "mine/days/1.txt").unlink()
    node.put("/bo/trip/plan.txt", b"newer")
    for _ in range(3):
        home.sync()
        assert node.paths() == stored
    assert home.files["Shared with me/bo/trip/plan.txt"] == b"newer"
    release(node, "/bo/trip")
    (home.folder / "Shared with me/bo/trip/days/1.txt").unlink()
    assert home.sync() == 0
    assert node.paths() == stored - {"/bo/trip/days/1.txt"}


def test_a_restored_node_keeps_listing_all_files_that_it_refused_in_parallel(node, home_password):
    node.post("/auth/shares", path="/bo/trip", person="ada", role="view")
    restore(node, back_up(node))
    trip = "/Shared with me/bo/trip"
    lost = {f"{trip}/{number}.txt" for number in range(24)}

    def send(method, path):
        headers = {"user-agent": DESKTOP, "depth": "1"}
        return node.request(method, FILES + path, home_password, headers=headers)

    send("PROPFIND", trip)
    with ThreadPoolExecutor(6) as pool:
        assert set(pool.map(lambda path: send("PUT", path).status_code, lost)) == {412}
    assert lost <= {path.rstrip("/") for path in rows_of(send("PROPFIND", trip))}


def test_files_that_a_restored_node_refuses_outlast_the_retry_pause(node, home):
    node.post("/auth/shares", path="/bo/trip", person="ada", role="view")
    backup = back_up(node)
    lost = {"/bo/trip/late.txt": b"late", "/bo/trip/film": FILM, "/club/minutes.txt": b"minutes"}
    for path, data in lost.items():
        node.put(path, data)
    node.post("/auth/shares", path="/club", person="ada", role="edit")
    assert home.sync() == 0
    restore(node, backup)
    home.sync()
    home.sync()
    if home.program == str(NEW_CLIENT):  # 3.7 does the same during the pause as after it
        time.sleep(RETRY_PAUSE_S)
    node.delete("/ada/own.txt")
    node.put("/bo/trip/plan.txt", b"newer")
    home.sync()
    assert set(home.files.values()) == {*lost.values(), b"newer", b"/bo/trip/days/1.txt"}
    node.put("/club/news.txt", b"news")
    for path in ("/club", "/bo/trip"):
        node.post("/auth/shares", path=path, person="ada", role="edit")
    assert home.sync() == 0
    assert all(node.read(path) == data for path, data in lost.items())


def test_a_restored_node_gets_the_newer_files_once_its_disk_works_again(node, home):
    backup = back_up(node)
    lost = ("new.txt", "folder/new.txt")
    for path in lost:
        home.write(path, b"new")
    assert home.sync() == 0
    restore(node, backup)
    node.request("PROPFIND", FILES, home.password, headers={"user-agent": DESKTOP})
    limit(node, resource.RLIMIT_FSIZE, 1)
    assert all(home.sync() != 0 for _ in range(2))
    limit(node, resource.RLIMIT_FSIZE, None)
    assert home.sync() == 0
    assert all(node.read(f"/ada/{path}") == b"new" for path in lost)


def test_a_refused_file_follows_its_folder_and_is_uploaded_after_a_release(node, home):
    home.write("films/old.txt", b"old")
    assert home.sync() == 0
    node.request_json("PUT", "/links/ada/films/new.txt", json={"target": "old.txt"})
    backup = back_up(node)  # in which a symlink is in the way
    node.delete("/ada/films/new.txt")
    home.write("films/new.txt", b"new" * 1000)
    assert home.sync() == 0
    restore(node, backup)
    home.sync()
    assert (home.sync(), holds(node)["/ada/films/new.txt"]) == (0, "refused")
    (home.folder / "films").rename(home.folder / "movies")
    for _ in range(2):
        home.sync()
        assert home.files["movies/new.txt"] == b"new" * 1000
    node.delete("/ada/movies/new.txt")
    release(node, "/ada/movies/new.txt")
    assert (home.sync(), node.read("/ada/movies/new.txt")) == (0, b"new" * 1000)


@pytest.mark.parametrize("event", ["move", "login"])
def test_a_new_fingerprint_brings_back_no_deleted_or_purged_file(node, home, event):
    synced = home.files
    node.put("/ada/own.txt", b"a version that the app has missed")
    node.delete("/ada/own.txt")
    node.post("/system/purges", path="/bo/trip/days")
    wait_until(lambda: node.paths() == {"/bo/trip/plan.txt"})
    if event == "move":
        restore(node, back_up(node))
    else:
        with node.client(accept(node, None, person="ada", sign_in=True).key) as browser:
            home.password = approve_app(browser.request)
    home.sync()
    assert (home.sync(), node.paths(), home.files) == (0, {"/bo/trip/plan.txt"}, synced)
    release(node, "/ada/own.txt", "/bo/trip/days/1.txt", delete=True)
    assert (home.sync(), node.paths()) == (0, {"/bo/trip/plan.txt"})
    assert list(home.files) == ["Shared with me/bo/trip/plan.txt"]


def test_a_return_from_another_node_brings_back_no_deleted_file(node, laptop, tmp_path):
    for name in ("first", "second", "kept"):
        node.put(f"/ada/{name}", b"x")
    assert laptop.sync() == 0
    with node.start_peer(tmp_path / "peer") as peer:
        wait_until(lambda: peer.request("PROPFIND", FILES, laptop.password).is_success)
        for name, laptop.node in (("first", peer), ("second", node)):
            node.delete(f"/ada/{name}")
            wait_until(lambda: peer.paths() == node.paths())
            laptop.sync()
            assert f"/ada/{name}" not in laptop.node.paths()
    assert node.paths() == {"/ada/kept"}


@pytest.mark.parametrize("is_moved", [False, True])
def test_a_file_that_is_put_back_is_never_deleted(node, home, is_moved):
    home.write("back.txt", b"back")
    assert home.sync() == 0
    node.delete("/ada/back.txt")
    assert home.sync() == 0
    if is_moved:
        restore(node, back_up(node))
    home.write("back.txt", b"back")
    for _ in range(2):
        home.sync()
        assert home.files["back.txt"] == b"back"
    if is_moved:
        release(node, "/ada/back.txt")
    assert (home.sync(), node.read("/ada/back.txt")) == (0, b"back")


def test_an_unsent_edit_outlives_a_deletion(node, home):
    home.write("own.txt", b"an edit with an older date")
    node.delete("/ada/own.txt")
    assert (home.sync(), node.read("/ada/own.txt")) == (0, b"an edit with an older date")


def test_a_folder_that_replaces_a_file_is_uploaded(node, home):
    (home.folder / "own.txt").unlink()
    home.write("own.txt/new.txt", b"unsent")
    home.sync()
    assert node.read("/ada/own.txt/new.txt") == b"unsent"


def test_a_file_that_is_moved_away_just_after_its_upload_leaves_the_computer(node, home):
    home.write("Shared with me/bo/trip/scan.pdf", b"scan")
    assert home.sync() == 0
    node.request_json("PATCH", "/files/bo/trip/scan.pdf", json={"to": "/scan.pdf"})
    assert home.sync() == 0
    assert b"scan" not in home.files.values()


@pytest.mark.parametrize("is_snapshot", [False, True], ids=["copy", "rolled-back-disk"])
def test_a_restored_node_gets_the_newer_files_back(node, laptop, is_snapshot):
    node.put("/ada/old.txt", b"old")
    assert laptop.sync() == 0
    backup = back_up(node)
    laptop.write("ada/new.txt", b"new")
    assert laptop.sync() == 0
    (roll_back if is_snapshot else restore)(node, backup)
    node.put("/ada/later.txt", b"a change that reuses the lost position")
    assert laptop.sync() == 0
    assert (laptop.files["ada/new.txt"], node.read("/ada/new.txt")) == (b"new", b"new")


def test_a_restart_causes_no_conflict_copy_hold_or_returned_file(node, laptop):
    for name in ("edited", "gone", "kept"):
        node.put(f"/ada/{name}", b"x")
    assert laptop.sync() == 0
    node.restart()
    node.put("/ada/edited", b"edit")
    node.delete("/ada/gone")
    assert laptop.sync() == 0
    assert (laptop.files, holds(node)) == ({"ada/edited": b"edit", "ada/kept": b"x"}, {})


def test_a_node_that_has_just_joined_causes_no_deletion(node, laptop, tmp_path):
    node.put("/ada/plan.txt", b"plan")
    assert laptop.sync() == 0
    with node.start_peer(tmp_path / "peer", "--auto-sync", "off") as laptop.node:
        assert laptop.node.request("PROPFIND", FILES, laptop.password).status_code == 503
        assert (laptop.sync() != 0, list(laptop.files)) == (True, ["ada/plan.txt"])
        laptop.node.restart("--auto-sync", "on")
        wait_until(lambda: laptop.node.request("PROPFIND", FILES, laptop.password).is_success)
        assert (laptop.sync(), list(laptop.files)) == (0, ["ada/plan.txt"])
    assert node.request("PROPFIND", FILES, laptop.password).is_success


def test_an_upload_resumes_and_previews_work_after_a_crash(node, password):
    Image.new("RGB", (800, 600)).save(photo := io.BytesIO(), "JPEG")
    with node.client(password) as app:
        app.request("MKCOL", f"{UPLOADS}/up").raise_for_status()
        app.put(f"{UPLOADS}/up/1", content=FILM).raise_for_status()
        app.put(f"{FILES}/ada/a.jpg", content=photo.getvalue()).raise_for_status()
        row = rows_of(app.request("PROPFIND", f"{FILES}/ada/a.jpg"))["/ada/a.jpg"]
    node.kill()
    node.start()
    with node.client(password) as app:
        assert f">{len(FILM)}<" in app.request("PROPFIND", f"{UPLOADS}/up").text
        app.put(f"{UPLOADS}/up/2", content=b"end").raise_for_status()
        app.request("MOVE", f"{UPLOADS}/up/.file", headers={"destination": f"{FILES}/ada/film"})
        by_id = f"/index.php/core/preview?fileId={row['fileid']}&x=256&y=256&a=1"
        for url in (by_id, "/index.php/apps/files/api/v1/thumbnail/256/256/ada/a.jpg"):
            assert Image.open(io.BytesIO(app.get(url).content)).size == (512, 384)
    assert (node.read("/ada/film"), row["has-preview"]) == (FILM + b"end", "true")
    assert (
        node.request("GET", by_id, accept(node, None, person="bob", sign_in=True).key).status_code
        == 404
    )


@pytest.fixture
def rclone():
    program = ROOT / ".venv/rclone/bin/rclone"
    if not program.exists():
        pytest.skip("needs rclone")
    return program


def rclone_remote(home, rclone, url, password, vendor="nextcloud"):
    """Return the variables that define the remote ``nas``."""
    secret = run(home, rclone, "obscure", password).stdout.decode().strip()
    remote = {"TYPE": "webdav", "URL": url, "VENDOR": vendor, "USER": "ada"}
    remote |= {"PASS": secret, "NEXTCLOUD_CHUNK_SIZE": "5Mi"}
    return {f"RCLONE_CONFIG_NAS_{name}": text for name, text in remote.items()}


@pytest.mark.parametrize(
    ("route", "vendor", "size"),
    [("/dav/ada/", "owncloud", None), (FILES, "nextcloud", 4_000_000), (FILES, "nextcloud", None)],
    ids=["webdav", "nextcloud", "in-parts"],
)
def test_an_update_by_rclone_that_the_disk_refuses_leaves_the_earlier_file(
    node, password, home_password, rclone, tmp_path, route, vendor, size
):
    secret = home_password if route == FILES else password
    variables = rclone_remote(tmp_path, rclone, node.url + route, secret, vendor)
    once = "--retries=1", "--low-level-retries=1"
    (tmp_path / "own.txt").write_bytes(FILM[:size])
    limit(node, resource.RLIMIT_FSIZE, 3_000_000)
    update = run(tmp_path, rclone, "copy", *once, tmp_path / "own.txt", "nas:", **variables)
    limit(node, resource.RLIMIT_FSIZE, None)
    assert update.returncode != 0
    assert node.read("/ada/own.txt") == b"/ada/own.txt"
    deletion = run(tmp_path, rclone, "deletefile", *once, "nas:own.txt", **variables)
    assert deletion.returncode == 0, deletion.stderr
    assert "/ada/own.txt" not in node.paths()


def test_rclone_uploads_in_parts_and_finds_no_difference(node, home_password, rclone, tmp_path):
    variables = rclone_remote(tmp_path, rclone, node.url + FILES, home_password)
    (tmp_path / "local").mkdir()
    (tmp_path / "local/film.bin").write_bytes(FILM)
    for command in (["copy"], ["check", "--download"]):
        done = run(tmp_path, rclone, *command, tmp_path / "local", "nas:films", **variables)
        assert done.returncode == 0, done.stderr
    assert node.read("/ada/films/film.bin") == FILM
    share, once = "nas:Shared with me/bo/trip", ("--retries=1", "--low-level-retries=1")
    run(tmp_path, rclone, "moveto", "nas:own.txt", f"{share}/own.txt", **variables)
    for command in (["purge", share], ["move", share, "nas:mine"]):
        assert b"as a whole" in run(tmp_path, rclone, *command, *once, **variables).stderr
    listing = run(tmp_path, rclone, "lsf", "-R", "--files-only", share, **variables).stdout
    assert sorted(listing.split()) == [b"days/1.txt", b"own.txt", b"plan.txt"]


def test_a_new_signing_key_changes_nothing_for_unsent_work_on_both_sides(node, home):
    for side in ("here", "there"):
        for name in ("edited", "deleted", "renamed", "folder/a", "folder/b", "kept"):
            home.write(f"{side}/{name}", f"{side} {name}".encode())
    assert home.sync() == 0
    untouched = {"there/folder/a": "there/moved/a", "there/renamed": "there/new name"}
    untouched |= {"there/kept": "there/kept"}
    for number, path in enumerate(untouched):
        os.link(home.folder / path, home.folder.with_name(f"same-inode-{number}"))
    home.write("here/edited", b"my edit")
    home.write("there/folder/b", b"my edit in a renamed folder")
    (home.folder / "here/deleted").unlink()
    (home.folder / "here/renamed").rename(home.folder / "here/new name")
    (home.folder / "here/folder").rename(home.folder / "here/moved")
    node.put("/ada/there/edited", b"their edit")
    node.delete("/ada/there/deleted")
    for old, new in (("renamed", "new name"), ("folder", "moved")):
        node.request_json("PATCH", f"/files/ada/there/{old}", json={"to": f"/ada/there/{new}"})
    node.rotate_key()
    expected = {
        "here/edited": b"my edit",
        "here/new name": b"here renamed",
        "here/moved/a": b"here folder/a",
        "here/moved/b": b"here folder/b",
        "here/kept": b"here kept",
        "there/edited": b"their edit",
        "there/new name": b"there renamed",
        "there/moved/a": b"there folder/a",
        "there/moved/b": b"my edit in a renamed folder",
        "there/kept": b"there kept",
    }
    for _ in range(2):
        assert home.sync() == 0
    assert {path: data for path, data in home.files.items() if "here/" in path} == expected
    stored = {path.removeprefix("/ada/") for path in node.paths() if "here/" in path}
    assert {path: node.read(f"/ada/{path}") for path in stored} == expected
    assert {(home.folder / path).stat().st_nlink for path in untouched.values()} == {2}
