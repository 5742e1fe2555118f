"""Keeping both sides of a conflict gives nothing up: what does not stay is a file beside it."""

import re
from collections.abc import Iterator

import pytest

from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.paths import parse
from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError, BadRequestError, ConflictError, NotFoundError
from aeorsync.storage.changes import operations
from aeorsync.storage.changes.resolve import keep_both
from aeorsync.storage.repository import Repository
from tests.support.clock import FakeClock
from tests.support.repositories import entry_at, exchange, files, get, memory_repository, put


@pytest.fixture
def node() -> Iterator[Repository]:
    repository = memory_repository()
    yield repository
    repository.close()


def conflict(node: Repository, path: str, *texts: bytes) -> None:
    """Versions of which none had seen another; the last one wins."""
    for text in texts or (b"loser", b"winner"):
        put(node, path, text, base=())


def keep(
    node: Repository,
    path: str,
    name: str = "",
    pick: str | None = None,
    access: Access = EVERYTHING,
) -> list[str]:
    """Keep both, and return the paths of the copies."""
    done = node.commit(lambda draft: keep_both(draft, parse(path), name, pick, access))
    return [copy.path for copy in done.result(timeout=30)[1]]


def conflicts(node: Repository) -> list[str]:
    return [one.path for one in node.conflicts()]


def test_what_does_not_stay_is_saved_under_the_name(node: Repository) -> None:
    conflict(node, "/d/plan.txt")
    assert keep(node, "/d/plan.txt", "Bob's plan.txt") == ["/d/Bob's plan.txt"]
    assert files(node) == {"/d/plan.txt": b"winner", "/d/Bob's plan.txt": b"loser"}
    assert conflicts(node) == []


def test_another_than_the_winner_may_stay(node: Repository) -> None:
    conflict(node, "/plan.txt", b"third", b"second", b"first")
    assert keep(node, "/plan.txt", "old.txt", "loser") == ["/old.txt", "/old 2.txt"]
    assert files(node) == {"/plan.txt": b"second", "/old.txt": b"first", "/old 2.txt": b"third"}


@pytest.mark.parametrize(
    ("name", "second"),
    [
        ("report.tar.gz", "report 2.tar.gz"),
        (".env", ".env 2"),
        ("a.b.txt", "a.b 2.txt"),
        ("n" * 251 + ".txt", "n" * 249 + " 2.txt"),
        ("é" * 127, "é" * 126 + " 2"),
    ],
)
def test_several_are_numbered_before_their_ending_and_never_too_long(
    node: Repository, name: str, second: str
) -> None:
    conflict(node, "/f", b"third", b"second", b"first")
    assert keep(node, "/f", name) == [f"/{name}", f"/{second}"]


def test_a_number_that_is_taken_is_skipped(node: Repository) -> None:
    put(node, "/old 2", b"other")
    conflict(node, "/f", b"third", b"second", b"first")
    assert keep(node, "/f", "old") == ["/old", "/old 3"]
    assert get(node, "/old 2") == b"other"


def test_without_a_name_copies_are_called_as_synced_folders_call_them(node: Repository) -> None:
    conflict(node, "/d/" + "n" * 255, b"third", b"second", b"first")
    copies = keep(node, "/d/" + "n" * 255)
    assert len(set(copies)) == 2
    for path in copies:
        assert re.fullmatch(r"/d/n+ \(conflict [0-9a-f]{6} [-\d]{10} [-\d]{8}\)", path)
        assert len(path) == len("/d/") + 255


@pytest.mark.parametrize(
    ("name", "error"),
    [
        ("taken", ConflictError),
        ("folder", ConflictError),
        ("f.txt", ConflictError),
        ("F.TXT", ConflictError),
        ("a/b", BadRequestError),
        ("/a", BadRequestError),
        ("..", BadRequestError),
        ("n" * 256, BadRequestError),
        ("a\nb", BadRequestError),
        (".aeordb-system", NotFoundError),
    ],
)
def test_a_name_that_cannot_be_used_changes_nothing(
    node: Repository, name: str, error: type[AeorError]
) -> None:
    put(node, "/taken", b"taken")
    put(node, "/folder/a", b"inside")
    conflict(node, "/f.txt")
    before = node.head.root
    with pytest.raises(error):
        keep(node, "/f.txt", name)
    assert node.head.root == before


def test_a_name_that_some_disks_take_for_that_of_the_path_is_refused(node: Repository) -> None:
    conflict(node, "/\u00e9")
    with pytest.raises(ConflictError):
        keep(node, "/\u00e9", "e\u0301")


def test_a_symlink_is_saved_as_the_link_it_is(node: Repository) -> None:
    content = node.store_small(b"/there")
    link = operations.LinkState("/there", content)
    conditions = operations.Conditions(base=())
    put(node, "/f", b"file", base=())
    node.commit(lambda draft: operations.put_link(draft, parse("/f"), link, conditions)).result()
    keep(node, "/f", "link", "loser")
    with node.view() as view:
        sight = view.sight(parse("/link"))
    assert sight is not None
    assert (sight.winner.kind, sight.winner.target) == (Kind.SYMLINK, "/there")


def test_the_copy_has_the_time_and_the_mode_of_its_version(node: Repository) -> None:
    put(node, "/f", b"loser", base=(), mtime=5_000_000_001, executable=True)
    put(node, "/f", b"winner", base=())
    keep(node, "/f", "g")
    with node.view() as view:
        sight = view.sight(parse("/g"))
    assert sight is not None
    assert (sight.winner.mtime, sight.winner.executable) == (5_000_000_001, True)


def edited_and_deleted(node: Repository) -> None:
    version = put(node, "/f", b"first")
    put(node, "/f", b"edited")
    base = ((version.incarnation, version.n),)
    node.commit(lambda draft: operations.delete_one(draft, parse("/f"), base)).result(timeout=30)
    assert conflicts(node) == ["/f"]


def test_a_deletion_leaves_nothing_to_put_beside_the_edit(node: Repository) -> None:
    edited_and_deleted(node)
    assert keep(node, "/f", "g") == []
    assert (files(node), conflicts(node)) == ({"/f": b"edited"}, [])


def test_if_the_deletion_is_picked_the_edit_goes_on_under_the_name(node: Repository) -> None:
    edited_and_deleted(node)
    assert keep(node, "/f", "g", "loser") == ["/g"]
    assert (files(node), conflicts(node)) == ({"/g": b"edited"}, [])


def test_of_a_file_and_a_folder_the_folder_stays() -> None:
    ours, theirs = memory_repository(1, FakeClock()), memory_repository(2, FakeClock())
    put(theirs, "/f/inside", b"inside")
    put(ours, "/f", b"file")
    exchange(ours, theirs)
    assert conflicts(ours) == ["/f"]
    entry = entry_at(ours, "/f")
    assert entry is not None
    [file] = [version.id for version in entry.versions if version.kind == Kind.FILE]
    with pytest.raises(ConflictError):
        keep(ours, "/f", "g", file)
    assert keep(ours, "/f", "g") == ["/g"]
    exchange(ours, theirs)
    for node in (ours, theirs):
        assert files(node) == {"/f/inside": b"inside", "/g": b"file"}
        assert conflicts(node) == []
        node.close()


def test_where_the_client_may_not_make_the_copy_nothing_changes(node: Repository) -> None:
    conflict(node, "/f")
    with pytest.raises(NotFoundError, match="/g cannot be made with this key"):
        keep(node, "/f", "g", access=Access.of([[("/f", "cru-----")]]))
    assert (conflicts(node), get(node, "/g")) == (["/f"], None)


def test_a_path_without_a_conflict_has_nothing_to_keep(node: Repository) -> None:
    put(node, "/d/f", b"text")
    for path in ("/d/f", "/d", "/none", "/"):
        with pytest.raises(NotFoundError):
            keep(node, path, "g")
