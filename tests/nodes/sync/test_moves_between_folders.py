"""The synced folders of one login on one disk are one place: a move between them is a move."""

from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from aeorsync.config.settings import Exit
from aeorsync.device.folder.ledger.registry import ARRIVAL_SUFFIX, DEPARTURE_SUFFIX
from tests.folder.scenarios import back_up_node, restore_node
from tests.support.api.public_links import CURL
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.desktop.page import Computer, computer_with_page
from tests.support.nodes.processes import NodeProcess

__all__ = ["commands_in_one_process", "runner"]

OLD, NEW = "/Ada/Documents/Trip", "/Ada/2027/Trip"
NAMES = [f"{number}.txt" for number in range(15)]


@pytest.fixture
def server(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "data") as node:
        yield node


@pytest.fixture
def is_admin() -> bool:
    return False


@pytest.fixture
def ada(server: NodeProcess, tmp_path: Path, *, is_admin: bool) -> Iterator[Computer]:
    """A computer with a home, and with a folder that has a shared directory."""
    code = server.post("/invitations", person="Ada", sign_in=True, is_admin=is_admin)["code"]
    server.post("/invitations", person="Bo", sign_in=True)
    for path in ("/Ada/own.txt", *(f"{OLD}/{name}" for name in NAMES)):
        server.put(path, b"first")
    server.post("/auth/shares", path=OLD, person="Bo", role="edit")
    with computer_with_page(tmp_path / "ada") as computer:
        computer.run("login", server.url, "--key", code)
        computer.config.write_text(
            f'[[sync]]\nlocal = "~/Documents"\nremote = "{server.url}/Ada/Documents"\n'
            'exclude = ["*.key"]\n'
            f'[[sync]]\nlocal = "~/files"\nremote = "{server.url}/Ada"\nhome = true\n'
            'exclude = ["/Documents/", "/ignored/"]\n'
        )
        computer.run("sync", "--all")
        yield computer


def move(computer: Computer, old: str, new: str) -> Path:
    target = computer.home / new
    target.parent.mkdir(exist_ok=True)
    return (computer.home / old).rename(target)


def sync_alone(computer: Computer, name: str, code: int | None = 0) -> None:
    """Sync one of the listed folders, as if the other one's turn came later."""
    listed = computer.config.read_text()
    [entry] = [entry for entry in listed.split("[[sync]]") if f'"~/{name}"' in entry]
    computer.config.write_text(f"[[sync]]{entry}")
    try:
        computer.run("sync", "--all", code=code)
    finally:
        computer.config.write_text(listed)


def shared_paths(server: NodeProcess) -> list[str]:
    with server.client() as client:
        shares = client.get("/auth/shares").json()["items"]
    return [share["path"] for share in shares if share["path"] not in {"/Ada", "/Bo"}]


@pytest.mark.parametrize("order", [("Documents", "files"), ("files", "Documents")])
def test_the_share_and_everyones_changes_follow_whichever_folder_syncs_first(
    ada: Computer, server: NodeProcess, order: tuple[str, str]
) -> None:
    trip = move(ada, "Documents/Trip", "files/2027/Trip")
    (trip / "0.txt").write_text("by Ada")
    (trip / "1.txt").unlink()
    server.put(f"{OLD}/2.txt", b"by Bo")
    server.delete(f"{OLD}/3.txt")
    server.put(f"{OLD}/new.txt", b"by Bo")
    for name in order:
        sync_alone(ada, name)
        assert shared_paths(server) == [NEW]
    expected = dict.fromkeys(NAMES[4:], b"first")
    expected |= {"0.txt": b"by Ada", "2.txt": b"by Bo", "new.txt": b"by Bo"}
    assert {file.name: file.read_bytes() for file in trip.iterdir()} == expected
    assert {path: server.read(path) for path in server.paths() if path.endswith(".txt")} == {
        "/Ada/own.txt": b"first",
        **{f"{NEW}/{name}": content for name, content in expected.items()},
    }
    assert not (ada.home / "Documents/Trip").exists()
    ada.run("sync", "status")

    move(ada, "files/2027/Trip", "Documents/Trip")
    ada.run("sync", "--all")
    assert shared_paths(server) == [OLD]
    assert {file.name for file in (ada.home / "Documents/Trip").iterdir()} == expected.keys()
    ada.run("sync", "status")


def test_what_only_the_old_folder_ignored_does_not_reach_the_share(
    ada: Computer, server: NodeProcess
) -> None:
    (ada.home / "Documents/Trip/door.key").write_text("secret")
    trip = move(ada, "Documents/Trip", "files/2027/Trip")
    sync_alone(ada, "Documents")
    sync_alone(ada, "files", Exit.PROBLEMS)
    assert shared_paths(server) == [NEW]
    assert server.read(f"{NEW}/door.key") is None
    assert (trip / "door.key").read_text() == "secret"


def test_only_a_move_that_the_new_folder_would_upload_is_sent(
    ada: Computer, server: NodeProcess
) -> None:
    (ada.home / "files/link.txt").hardlink_to(ada.home / "Documents/Trip/0.txt")
    move(ada, "Documents/Trip/1.txt", "files/ignored/1.txt")
    move(ada, "Documents/Trip/2.txt", "files/moved.txt")
    move(ada, "Documents/Trip/3.txt", "files/taken.txt")
    server.put("/Ada/taken.txt", b"other")
    before = server.paths()
    ada.run("sync", "--all", "--dry-run", code=None)
    assert server.paths() == before
    sync_alone(ada, "Documents")
    assert server.read("/Ada/moved.txt") == server.read(f"{OLD}/0.txt") == b"first"
    assert server.read("/Ada/ignored/1.txt") is None
    assert server.read("/Ada/taken.txt") == b"other"

    ada.run("sync", "pause", str(ada.home / "files"))
    move(ada, "Documents/Trip/4.txt", "files/paused.txt")
    sync_alone(ada, "Documents")
    assert server.read("/Ada/paused.txt") is None

    ada.run("sync", "resume")
    sync_alone(ada, "files", Exit.CONFLICTS)
    assert server.read("/Ada/link.txt") == server.read(f"{OLD}/0.txt") == b"first"


def test_what_leaves_a_folder_that_sends_no_deletions_is_copied_on_the_server(
    ada: Computer, server: NodeProcess
) -> None:
    excluded = 'exclude = ["*.key"]\n'
    listed = ada.config.read_text().replace(excluded, excluded + "delete_remote = false\n")
    ada.config.write_text(listed)
    sync_alone(ada, "Documents")
    move(ada, "Documents/Trip/0.txt", "files/0.txt")
    sync_alone(ada, "files")
    assert server.read(f"{OLD}/0.txt") == server.read("/Ada/0.txt") == b"first"


@pytest.mark.parametrize("order", [("Documents", "files"), ("files", "Documents")])
def test_a_move_that_is_undone_before_the_old_folder_syncs_deletes_nothing(
    ada: Computer, server: NodeProcess, order: tuple[str, str]
) -> None:
    move(ada, "Documents/Trip/0.txt", "files/0.txt")
    sync_alone(ada, "files")
    file = move(ada, "files/0.txt", "Documents/Trip/0.txt")
    for name in order:
        # Other patterns start a search for stale copies.
        ada.config.write_text(ada.config.read_text().replace("*.key", "*.pem"))
        sync_alone(ada, name)
    assert file.read_bytes() == server.read(f"{OLD}/0.txt") == b"first"
    assert server.read("/Ada/0.txt") is None


def test_a_directory_that_is_moved_back_keeps_its_files_and_its_share(
    ada: Computer, server: NodeProcess
) -> None:
    move(ada, "Documents/Trip", "files/2027/Trip")
    sync_alone(ada, "files")
    trip = move(ada, "files/2027/Trip", "Documents/Trip")
    sync_alone(ada, "Documents")
    sync_alone(ada, "files")
    assert shared_paths(server) == [OLD]
    assert {file.name for file in trip.iterdir()} == set(NAMES)
    assert all(server.read(f"{OLD}/{name}") == b"first" for name in NAMES)


def test_a_refused_move_does_not_delete_an_item_that_is_later_moved_there(
    ada: Computer, server: NodeProcess
) -> None:
    server.put("/Ada/Trip", b"in the way")
    move(ada, "Documents/Trip", "files/Trip")
    sync_alone(ada, "Documents", None)
    move(ada, "files/Trip", "Documents/Trip")
    server.delete("/Ada/Trip")
    server.request_json("PATCH", f"/files{OLD}", json={"to": "/Ada/Trip"})
    (ada.home / "files/new.txt").write_text("new")
    sync_alone(ada, "files")
    assert {file.name for file in (ada.home / "files/Trip").iterdir()} == set(NAMES)


@pytest.mark.parametrize("is_parent_synced", [False, True])
def test_nothing_is_moved_into_a_share_that_only_has_the_name_of_the_new_parent(
    ada: Computer, server: NodeProcess, *, is_parent_synced: bool
) -> None:
    (ada.home / "Documents/diary.txt").write_text("secret")
    if is_parent_synced:
        server.put("/Ada/2027/old.txt", b"first")
    ada.run("sync", "--all")
    if is_parent_synced:
        server.request_json("PATCH", "/files/Ada/2027", json={"to": "/Ada/Archive"})
    server.put("/Ada/2027/plan.txt", b"for Bo")
    server.post("/auth/shares", path="/Ada/2027", person="Bo", role="edit")
    move(ada, "Documents/diary.txt", "files/2027/diary.txt")
    sync_alone(ada, "Documents")
    assert server.read("/Ada/2027/diary.txt") is None


@pytest.mark.parametrize("is_admin", [False, True])
def test_a_file_that_is_dragged_out_of_a_view_only_share_is_copied(
    ada: Computer, server: NodeProcess
) -> None:
    for name in ("a.txt", "b.txt"):
        server.put(f"/Bo/Scans/{name}", name.encode())
    server.post("/auth/shares", path="/Bo/Scans", person="Ada", role="view")
    ada.run("sync", "--all")
    move(ada, "files/Shared with me/Bo/Scans/a.txt", "Documents/a.txt")
    for name in ("Documents", "files", "Documents"):
        sync_alone(ada, name, None)
    assert server.read("/Ada/Documents/a.txt") == server.read("/Bo/Scans/a.txt") == b"a.txt"
    assert not list(ada.home.parent.rglob(f"*{ARRIVAL_SUFFIX}"))


@pytest.mark.parametrize("is_admin", [True])
def test_an_administrator_moves_files_only_into_shares_that_they_may_edit(
    ada: Computer, server: NodeProcess
) -> None:
    for number, role in enumerate(("view", "edit")):
        server.put(f"/Bo/{role}/a.txt", b"by Bo")
        server.post("/auth/shares", path=f"/Bo/{role}", person="Ada", role=role)
        sync_alone(ada, "files", None)
        move(ada, f"Documents/Trip/{number}.txt", f"files/Shared with me/Bo/{role}/new.txt")
    sync_alone(ada, "Documents")
    assert server.read("/Bo/view/new.txt") is None
    assert server.read("/Bo/edit/new.txt") == b"first"


def test_the_files_of_a_received_share_stay_in_it_if_its_directory_has_left(
    ada: Computer, server: NodeProcess
) -> None:
    server.put("/Bo/Scans/a.txt", b"by Bo")
    server.post("/auth/shares", path="/Bo/Scans", person="Ada", role="edit")
    ada.run("sync", "--all")
    move(ada, "files/Shared with me/Bo/Scans", "outside")
    move(ada, "outside/a.txt", "Documents/a.txt")
    sync_alone(ada, "Documents")
    assert server.read("/Ada/Documents/a.txt") == server.read("/Bo/Scans/a.txt") == b"by Bo"


@pytest.mark.parametrize("order", [("Documents", "files"), ("files", "Documents")])
def test_a_file_that_takes_the_name_of_a_moved_one_is_new_unless_it_is_a_save(
    ada: Computer, server: NodeProcess, order: tuple[str, str]
) -> None:
    for name in ("0.txt", "1.txt"):
        server.post("/auth/shares", path=f"{OLD}/{name}", person="Bo", role="edit")
    server.put(f"{OLD}/0.txt", b"by Bo")
    trip = ada.home / "Documents/Trip"
    archived = move(ada, "Documents/Trip/0.txt", "files/archived.txt")
    (trip / "0.txt").write_text("next")
    (ada.home / "saved").write_text("saved")
    move(ada, "Documents/Trip/1.txt", "files/1.txt.old")
    move(ada, "saved", "Documents/Trip/1.txt")
    for name in order:
        sync_alone(ada, name)
    assert set(shared_paths(server)) == {OLD, "/Ada/archived.txt", f"{OLD}/1.txt"}
    assert archived.read_bytes() == server.read("/Ada/archived.txt") == b"by Bo"
    assert (trip / "0.txt").read_bytes() == server.read(f"{OLD}/0.txt") == b"next"
    assert server.read(f"{OLD}/1.txt") == b"saved"
    assert {file.name for file in trip.iterdir()} == set(NAMES)


def test_a_refused_move_is_forgotten_once_another_file_is_synced_at_the_old_path(
    ada: Computer, server: NodeProcess
) -> None:
    server.put("/Ada/taken.txt", b"other")
    move(ada, "Documents/Trip/0.txt", "files/taken.txt")
    (ada.home / "Documents/Trip/0.txt").write_text("next")
    sync_alone(ada, "Documents")
    assert server.read(f"{OLD}/0.txt") == b"next"
    sync_alone(ada, "Documents")
    assert not list(ada.home.parent.rglob(f"*{DEPARTURE_SUFFIX}"))


@pytest.mark.parametrize("order", [("Documents", "files"), ("files", "Documents")])
def test_an_item_that_is_copied_because_it_cannot_be_moved_suspends_its_denied_readers(
    ada: Computer, server: NodeProcess, order: tuple[str, str]
) -> None:
    names = ("taken", "in-renamed", "moved-by-others")
    for name in names:
        server.put(f"/Ada/Documents/{name}/inner/secret.txt", name.encode())
    server.put("/Ada/Documents/in-renamed/open.txt", b"open")
    server.put("/Ada/2026/old.txt", b"open")
    ada.run("sync", "--all")
    denied = [f"/Ada/Documents/{path}" for path in ("taken", "in-renamed/inner", names[2])]
    rules = [{glob: "--------"} for path in denied for glob in (path, f"{path}/**")]
    rules.append({"/Ada/**": "-r--l---"})
    key = server.post("/auth/keys", rules=rules, follow=denied)["key"]

    server.put("/Ada/taken/other.txt", b"other")
    move(ada, "Documents/taken", "files/taken")
    move(ada, "files/2026", "files/2027")
    move(ada, "Documents/in-renamed", "files/2027/in-renamed")
    server.request_json("PATCH", f"/files{denied[2]}", json={"to": "/Ada/Documents/elsewhere"})
    move(ada, "Documents/moved-by-others", "files/moved-by-others")
    for name in order:
        sync_alone(ada, name, None)

    assert server.read("/Ada/2027/in-renamed/inner/secret.txt") == b"in-renamed"
    with server.client(key) as client:
        readable = [path for path in server.paths() if client.get(f"/files{path}").is_success]
    assert server.read("/Ada/2027/in-renamed/open.txt") == b"open"
    assert readable == []


def visit(server: NodeProcess, link: str) -> bytes:
    url = f"{server.url}/s/{link.rpartition('/')[2]}"
    return httpx.get(url, headers=CURL, trust_env=False).content


def key_without(server: NodeProcess, path: str) -> str:
    """Return a key that reads all of Ada's files except one item."""
    rules = [{path: "--------"}, {f"{path}/**": "--------"}, {"/Ada/**": "-r--l---"}]
    return server.post("/auth/keys", rules=rules, follow=[path])["key"]


def readable_contents(server: NodeProcess, key: str) -> set[bytes]:
    with server.client(key) as client:
        responses = [client.get(f"/files{path}") for path in server.paths()]
    return {response.content for response in responses if response.is_success}


@pytest.mark.parametrize("order", [("Documents", "files"), ("files", "Documents")])
def test_a_link_follows_a_moved_file_that_is_then_edited_in_place(
    ada: Computer, server: NodeProcess, order: tuple[str, str]
) -> None:
    link = server.post("/auth/keys", public_link={"path": f"{OLD}/0.txt"})["url"]
    move(ada, "Documents/Trip/0.txt", "files/moved.txt").write_text("edited")
    for name in order:
        sync_alone(ada, name)
    ada.run("sync", "--all")
    assert visit(server, link) == b"edited"


MOVES_OF_DENIED_FILES = {
    # name: its new path, the backups of the saves there, and whether the reader keeps access
    "moved": ("files/1/moved.odt", [], True),
    "renamed": ("Documents/2/renamed.odt", [], True),
    "replacing": ("files/own.txt", [], False),
    "saved": ("files/3/wages.xlsx", [""], False),
    "backed-up": ("files/4/wages.odt", ["files/4/wages.odt~"], False),
    "kept": ("files/5/wages.odt", ["files/5/wages.bak"], False),
    "saved-twice": ("files/6/wages.odt", ["files/6/wages.bak"] * 2, False),
}


@pytest.mark.parametrize("order", [("Documents", "files"), ("files", "Documents")])
def test_a_denial_follows_a_move_to_the_other_folder_and_otherwise_suspends(
    ada: Computer, server: NodeProcess, order: tuple[str, str]
) -> None:
    keys = {}
    for name in MOVES_OF_DENIED_FILES:
        server.put(f"/Ada/Documents/{name}.odt", name.encode())
        keys[name] = key_without(server, f"/Ada/Documents/{name}.odt")
    ada.run("sync", "--all")
    for name, (path, backups, _) in MOVES_OF_DENIED_FILES.items():
        move(ada, f"Documents/{name}.odt", path)
        for backup in backups:
            (ada.home / "saving").write_text(name)
            if backup:
                move(ada, path, backup)
            move(ada, "saving", path)
    for folder in order:
        sync_alone(ada, folder)
        has_new_files = server.read("/Ada/own.txt") == b"replacing"
        for name, (_, _, keeps_access) in MOVES_OF_DENIED_FILES.items():
            readable = readable_contents(server, keys[name])
            assert name.encode() not in readable
            assert not has_new_files or bool(readable) == keeps_access, name
    assert {name.encode() for name in keys} <= set(map(server.read, server.paths()))


def add_third_folder(ada: Computer, server: NodeProcess) -> None:
    listed = ada.config.read_text().replace('"/ignored/"', '"/ignored/", "/Third/"')
    server.put("/Ada/Third/old.txt", b"first")
    entry = f'[[sync]]\nlocal = "~/Third"\nremote = "{server.url}/Ada/Third"\n'
    ada.config.write_text(listed + entry)
    sync_alone(ada, "Third")


def resume(server: NodeProcess) -> None:
    [suspension] = server.request_json("GET", "/auth/suspensions")["suspensions"]
    server.post("/auth/suspensions/resume", id=suspension["id"], path=suspension["path"])


@pytest.mark.parametrize("state", ["unsent", "sent", "paused"])
def test_a_third_folder_reports_a_move_only_if_the_other_two_cannot_send_it(
    ada: Computer, server: NodeProcess, state: str
) -> None:
    add_third_folder(ada, server)
    key = key_without(server, f"{OLD}/0.txt")
    move(ada, "Documents/Trip", "files/2027/Trip")
    if state == "sent":
        sync_alone(ada, "files")
    elif state == "paused":
        ada.run("sync", "pause", str(ada.home / "files"))
    (ada.home / "Third/news.txt").write_text("news")
    sync_alone(ada, "Third")
    assert readable_contents(server, key) == (set() if state == "paused" else {b"first", b"news"})


def test_a_whole_synced_folder_that_is_moved_into_another_is_reported_once(
    ada: Computer, server: NodeProcess
) -> None:
    key = key_without(server, f"{OLD}/0.txt")
    move(ada, "Documents", "files/Archive")
    sync_alone(ada, "files")
    assert readable_contents(server, key) == set()
    resume(server)
    (ada.home / "files/news.txt").write_text("news")
    sync_alone(ada, "files")
    assert b"news" in readable_contents(server, key)


def test_no_folder_repeats_the_report_of_another_unless_the_item_has_returned(
    ada: Computer, server: NodeProcess
) -> None:
    add_third_folder(ada, server)
    key = key_without(server, f"{OLD}/0.txt")
    move(ada, "Documents/Trip/0.txt", "aside")
    for name in ("Third", "files"):
        (ada.home / name / "news.txt").write_text(name)
        sync_alone(ada, name)
        if name == "Third":
            resume(server)
    assert b"files" in readable_contents(server, key)
    move(ada, "aside", "Documents/Trip/0.txt")
    move(ada, "Documents/Trip/0.txt", "aside")
    sync_alone(ada, "Documents")
    assert readable_contents(server, key) == set()


@pytest.mark.parametrize(
    "option", ["", "delete_remote = false\n"], ids=["two-way", "no deletions"]
)
def test_the_new_folder_reports_what_the_old_one_is_missing_only_once(
    ada: Computer, server: NodeProcess, option: str
) -> None:
    excluded = 'exclude = ["*.key"]\n'
    ada.config.write_text(ada.config.read_text().replace(excluded, excluded + option))
    sync_alone(ada, "Documents")
    key = key_without(server, f"{OLD}/0.txt")
    (ada.home / "saving").write_text("secret")
    move(ada, "saving", "files/own.txt")
    (ada.home / "Documents/Trip/0.txt").unlink()
    sync_alone(ada, "files")
    assert readable_contents(server, key) == set()
    resume(server)
    (ada.home / "files/news.txt").write_text("news")
    for name in ("files", "Documents"):
        sync_alone(ada, name)
        assert b"news" in readable_contents(server, key)


@pytest.mark.parametrize("order", [("Documents", "files"), ("files", "Documents")])
def test_a_denial_covers_a_copied_directory_in_which_one_path_has_become_too_long(
    ada: Computer, server: NodeProcess, order: tuple[str, str]
) -> None:
    deep_directory = "/Ada/taken/" + "/".join(["d" * 250] * 16)
    server.put(f"{deep_directory}/".ljust(4090, "f"), b"deep")
    server.put("/Ada/taken/pay.txt", b"secret")
    ada.run("sync", "--all")
    key = key_without(server, "/Ada/taken/pay.txt")
    server.request_json("PATCH", "/files/Ada/taken", json={"to": "/Ada/other"})
    move(ada, "files/taken", "Documents/taken")
    for name in order:
        sync_alone(ada, name, None)
    assert server.read("/Ada/Documents/taken/pay.txt") == b"secret"
    assert b"secret" not in readable_contents(server, key)


@pytest.mark.parametrize("order", [("Documents", "files"), ("files", "Documents")])
@pytest.mark.parametrize(
    ("item", "invalid_path"),
    [("Trip/0.txt", "two\nlines"), ("Trip", "B\udcfcro"), ("Trip", "B\udcfcro/Trip")],
    ids=["file", "directory", "inside"],
)
def test_a_move_to_an_invalid_name_stops_neither_folder_and_is_sent_once_the_name_is_repaired(
    ada: Computer, server: NodeProcess, order: tuple[str, str], item: str, invalid_path: str
) -> None:
    server.put(f"{OLD}/0.txt", b"secret")
    ada.run("sync", "--all")
    key = key_without(server, f"{OLD}/0.txt")
    move(ada, f"Documents/{item}", f"files/{invalid_path}")
    for name in order:
        (ada.home / name / "later.txt").write_text(name)
        sync_alone(ada, name, Exit.PROBLEMS)
    assert server.read("/Ada/later.txt") == b"files"
    assert server.read("/Ada/Documents/later.txt") == b"Documents"
    ada.run("sync", "pause", str(ada.home / "files"))
    sync_alone(ada, "Documents", Exit.PROBLEMS)
    ada.run("sync", "resume")
    assert server.read(f"{OLD}/0.txt") == b"secret"

    move(ada, f"files/{invalid_path}", "files/repaired")
    if empty_parent := invalid_path.rpartition("/")[0]:
        (ada.home / "files" / empty_parent).rmdir()
    for name in order:
        sync_alone(ada, name)
    [path] = [path for path in server.paths() if server.read(path) == b"secret"]
    assert path.startswith("/Ada/repaired")
    assert b"secret" not in readable_contents(server, key)


@pytest.mark.parametrize("order", [("Documents", "files"), ("files", "Documents")])
@pytest.mark.parametrize("keeps_backup", [False, True])
def test_a_denial_covers_a_file_that_was_saved_under_an_invalid_name_in_the_other_folder(
    ada: Computer, server: NodeProcess, order: tuple[str, str], *, keeps_backup: bool
) -> None:
    key = key_without(server, f"{OLD}/0.txt")
    document = move(ada, "Documents/Trip/0.txt", "files/two\nlines.txt")
    sync_alone(ada, "Documents", Exit.PROBLEMS)
    (ada.home / "files/saving").write_text("secret")
    if keeps_backup:
        document.rename(f"{document}~")
    (ada.home / "files/saving").rename(document)
    sync_alone(ada, "Documents", Exit.PROBLEMS)
    document.rename(ada.home / "files/repaired.txt")
    for name in order:
        sync_alone(ada, name, Exit.PROBLEMS if keeps_backup else 0)
    assert server.read("/Ada/repaired.txt") == b"secret"
    assert readable_contents(server, key) == set()


@pytest.mark.parametrize("order", [("Documents", "files"), ("files", "Documents")])
def test_no_link_serves_the_other_file_after_a_swap_between_two_folders(
    ada: Computer, server: NodeProcess, order: tuple[str, str]
) -> None:
    paths = {"/Ada/Documents/offer.txt": b"offer", "/Ada/diary.txt": b"diary"}
    for path, content in paths.items():
        server.put(path, content)
    ada.run("sync", "--all")
    links = {path: server.post("/auth/keys", public_link={"path": path})["url"] for path in paths}
    assert {path: visit(server, links[path]) for path in paths} == paths
    move(ada, "Documents/offer.txt", "aside")
    move(ada, "files/diary.txt", "Documents/offer.txt")
    move(ada, "aside", "files/diary.txt")
    for name in order:
        # The older file takes the place of a newer one, which is therefore kept as a conflict.
        sync_alone(ada, name, Exit.CONFLICTS if name == "files" else Exit.OK)
    assert [server.read(path) for path in paths] == [b"diary", b"offer"]
    assert visit(server, links["/Ada/Documents/offer.txt"]) != b"diary"
    assert visit(server, links["/Ada/diary.txt"]) != b"offer"


def test_an_edit_that_a_restored_node_has_lost_survives_a_move_to_the_other_folder(
    ada: Computer, server: NodeProcess
) -> None:
    backup = back_up_node(server)
    (ada.home / "Documents/Trip/0.txt").write_text("by Ada")
    sync_alone(ada, "Documents")
    restore_node(server, backup)
    trip = move(ada, "Documents/Trip", "files/2027/Trip")
    sync_alone(ada, "files", None)
    assert shared_paths(server) == [NEW]
    assert "by Ada" in {file.read_text() for file in trip.iterdir()}


@pytest.mark.parametrize("denied", ["Taxes", "Taxes/2026/pay.txt"])
def test_a_denial_covers_a_moved_item_on_a_node_that_was_restored(
    ada: Computer, server: NodeProcess, denied: str
) -> None:
    server.put("/Ada/Documents/Taxes/2026/pay.txt", b"secret")
    ada.run("sync", "--all")
    key = key_without(server, f"/Ada/Documents/{denied}")
    backup = back_up_node(server)
    move(ada, "Documents/Taxes", "files/Taxes")
    for name in ("Documents", "files"):
        sync_alone(ada, name)
    move(ada, "files/Taxes", "files/Archive")
    sync_alone(ada, "files")
    restore_node(server, backup)
    sync_alone(ada, "files")
    assert server.read("/Ada/Archive/2026/pay.txt") == b"secret"
    assert readable_contents(server, key) == set()


@pytest.mark.parametrize(
    ("item", "path", "edit"),
    [
        ("Taxes", "Archive/pay.txt", "none"),
        ("Taxes", "Taxes/wages.txt", "written"),
        ("Taxes/pay.txt", "Taxes/wages.txt", "saved"),
    ],
)
def test_a_denial_covers_a_moved_item_that_is_changed_after_the_node_was_restored(
    ada: Computer, server: NodeProcess, item: str, path: str, edit: str
) -> None:
    server.put("/Ada/Documents/Taxes/pay.txt", b"secret")
    ada.run("sync", "--all")
    key = key_without(server, f"/Ada/Documents/{item}")
    backup = back_up_node(server)
    move(ada, f"Documents/{item}", f"files/{item}")
    ada.run("sync", "--all")
    restore_node(server, backup)
    directory = path.partition("/")[0]
    move(ada, "files/Taxes", f"files/{directory}")
    file = move(ada, f"files/{directory}/pay.txt", f"files/{path}")
    if edit == "written":
        file.write_text("new pay")
    elif edit == "saved":
        (ada.home / "saving").write_text("new pay")
        (ada.home / "saving").rename(file)
    sync_alone(ada, "files")
    assert server.read(f"/Ada/{path}") == (b"secret" if edit == "none" else b"new pay")
    assert readable_contents(server, key) == set()


@pytest.mark.parametrize("order", [("Documents", "files"), ("files", "Documents")])
def test_a_restored_node_suspends_again_for_a_file_that_was_moved_and_saved(
    ada: Computer, server: NodeProcess, order: tuple[str, str]
) -> None:
    key = key_without(server, f"{OLD}/0.txt")
    backup = back_up_node(server)
    document = move(ada, "Documents/Trip/0.txt", "files/Taxes/pay.txt")
    (ada.home / "saving").write_text("new pay")
    (ada.home / "saving").rename(document)
    for name in order:
        sync_alone(ada, name)
    restore_node(server, backup)
    for name in order:
        sync_alone(ada, name)
    assert b"new pay" in map(server.read, server.paths())
    assert readable_contents(server, key) == set()


@pytest.mark.parametrize("is_moved_elsewhere", [False, True], ids=["twice", "elsewhere"])
def test_a_denial_covers_a_directory_whose_first_move_a_folder_has_not_seen_after_a_restore(
    ada: Computer, server: NodeProcess, *, is_moved_elsewhere: bool
) -> None:
    server.put("/Ada/Documents/Taxes/pay.txt", b"secret")
    ada.run("sync", "--all")
    key = key_without(server, "/Ada/Documents/Taxes")
    backup = back_up_node(server)
    if is_moved_elsewhere:
        ada.run("mv", "/Ada/Documents/Taxes", "/Ada/Taxes")
    else:
        move(ada, "Documents/Taxes", "files/Taxes")
        ada.run("sync", "--all")
        move(ada, "files/Taxes", "Documents/Archive/Taxes")
    ada.run("sync", "--all")
    restore_node(server, backup)
    for name in ("files", "Documents"):
        sync_alone(ada, name)
    new_path = "/Ada/Taxes" if is_moved_elsewhere else "/Ada/Documents/Archive/Taxes"
    assert server.read(f"{new_path}/pay.txt") == b"secret"
    assert readable_contents(server, key) == set()


def test_a_denial_covers_a_folder_whose_rename_a_restored_node_has_lost(
    ada: Computer, server: NodeProcess
) -> None:
    server.put("/Ada/Documents/pay.txt", b"secret")
    ada.run("sync", "--all")
    key = key_without(server, "/Ada/Documents/pay.txt")
    backup = back_up_node(server)
    ada.run("mv", "/Ada/Documents", "/Ada/Papers")
    ada.run("sync", "--all")
    ada.config.write_text(ada.config.read_text().replace("/Ada/Documents", "/Ada/Papers"))
    restore_node(server, backup)
    sync_alone(ada, "Documents")
    assert server.read("/Ada/Papers/pay.txt") == b"secret"
    assert readable_contents(server, key) == set()


def test_a_save_keeps_the_link_of_a_file_that_has_a_hard_link_in_the_other_folder(
    ada: Computer, server: NodeProcess
) -> None:
    (ada.home / "files/final.txt").hardlink_to(ada.home / "Documents/Trip/0.txt")
    ada.run("sync", "--all")
    link = server.post("/auth/keys", public_link={"path": f"{OLD}/0.txt"})["url"]
    (ada.home / "saved").write_text("second")
    move(ada, "saved", "Documents/Trip/0.txt")
    sync_alone(ada, "Documents")
    assert visit(server, link) == b"second"
