"""A ``chmod`` that crosses an edit or a deletion applies to the version that survives."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from aeorsync.client.blocking import Client, PrivateFolder
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.wire.sync import Loser
from tests.folder.scenarios import Person, PersonFactory, sync
from tests.support.nodes.hosts import Host, pull
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, pair, pause
from tests.support.private.folders import PrivateFolderSetup
from tests.support.timing.clock import FastForwardClock

MODE_CHANGES = pytest.mark.parametrize(
    ("old", "new"), [(0o644, 0o755), (0o755, 0o644), (0o644, 0o600), (0o600, 0o644)], ids=oct
)
ORDERS = pytest.mark.parametrize("first", ["chmod", "other"])
OTHER_CHANGES = pytest.mark.parametrize("other", ["edit", "deletion"])


@pytest.fixture(autouse=True)
def _umask() -> Iterator[None]:
    before = os.umask(0o022)
    yield
    os.umask(before)


@pytest.fixture
def host(hosts: Callable[..., Host]) -> Host:
    return hosts(1, wall=FastForwardClock())


@pytest.fixture
def person(hosted: PersonFactory) -> PersonFactory:
    return hosted


def create(who: Person, mode: int) -> None:
    who.write("f", "f")
    who.write("bystander", "bystander")
    (who.path / "f").chmod(mode)
    who.sync()


def cross(a: Person, b: Person, mode: int, other: str) -> None:
    """Let ``a`` change the mode, and ``b`` edit or delete the file."""
    (a.path / "f").chmod(mode)
    if other == "edit":
        b.write("f", "edited")
    else:
        (b.path / "f").unlink()


def assert_settled(mode: int, other: str, *people: Person) -> None:
    for who in people:
        assert who.sync().changes == 0
        if other == "edit":
            assert (who.names, who.read("f")) == (["bystander", "f"], "edited")
            assert oct((who.path / "f").stat().st_mode & 0o777) == oct(mode)
        else:
            assert who.names == ["bystander"]


@MODE_CHANGES
@ORDERS
@OTHER_CHANGES
def test_a_client_finds_the_other_change_on_the_server(a, b, c, old, new, first, other):
    create(a, old)
    b.sync()
    cross(a, b, new, other)
    sync(a, b, a, c) if first == "chmod" else sync(b, a, b, c)
    assert_settled(new, other, a, b, c)


@ORDERS
@OTHER_CHANGES
@pytest.mark.parametrize(("old", "new"), [(0o644, 0o700), (0o600, 0o755)], ids=oct)
def test_a_client_of_a_private_folder_finds_it_too(
    node: NodeProcess, tmp_path: Path, old: int, new: int, first: str, other: str
) -> None:
    diary = PrivateFolderSetup(node, f"/{tmp_path.name}", tmp_path)
    a, b = diary.add_device(), diary.add_device()
    create(a, old)
    b.sync()
    cross(a, b, new, other)
    sync(a, b, a) if first == "chmod" else sync(b, a, b)
    assert_settled(new, other, a, b)


@MODE_CHANGES
@ORDERS
@OTHER_CHANGES
def test_two_nodes_accept_the_changes_while_disconnected(
    a, b, hosts: Callable[..., Host], loop: asyncio.Runner, old, new, first, other
):
    b.host = hosts(2, wall=a.host.wall)
    create(a, old)
    loop.run(pull(b.host, a.host))
    b.sync()
    cross(a, b, new, other)
    sync(a, b) if first == "chmod" else sync(b, a)
    for asker, server in [(a.host, b.host), (b.host, a.host)] * 2:
        loop.run(pull(asker, server))
    sync(a, b)
    assert_settled(new, other, a, b)
    assert a.host.repository.head.root == b.host.repository.head.root
    assert list(a.host.repository.conflicts()) == []


@pytest.mark.parametrize(("old", "new"), [(0o644, 0o700), (0o600, 0o755)], ids=oct)
@ORDERS
@pytest.mark.parametrize("move", ["file", "directory", "directory and edit"])
def test_a_chmod_follows_a_move_on_another_node(
    a, b, hosts: Callable[..., Host], loop: asyncio.Runner, old, new, first, move
):
    source, target = ("d/f", "g") if move == "file" else ("d", "e")
    is_edited = "edit" in move
    b.host = hosts(2, wall=a.host.wall)
    a.create_files("d/f", "bystander")
    (a.path / "d/f").chmod(old)
    a.sync()
    loop.run(pull(b.host, a.host))
    b.sync()
    moved = "d/f".replace(source, target)
    (a.path / "d/f").chmod(new)
    b.move(source, target)
    sync(a, b) if first == "chmod" else sync(b, a)
    if is_edited:
        b.write(moved, "edited")
        b.sync()
    for asker, server in [(a.host, b.host), (b.host, a.host)] * 2:
        loop.run(pull(asker, server))
    sync(a, b)
    for who in (a, b):
        assert who.texts == {"bystander": "bystander", moved: "edited" if is_edited else "d/f"}
        assert oct((who.path / moved).stat().st_mode & 0o777) == oct(new)
    assert a.names == b.names
    assert a.host.repository.head.root == b.host.repository.head.root


@ORDERS
def test_the_clients_combine_what_two_nodes_accept_in_a_private_folder(tmp_path, first):
    cases = {
        f"{other} {old:o} {new:o}": (other, old, new)
        for other in ("edit", "deletion", "chmod", "move")
        for old, new in [(0o644, 0o700), (0o600, 0o644), (0o755, 0o644)]
    }
    with pair(tmp_path) as nodes:
        diary = PrivateFolderSetup(nodes[0], "/diary", tmp_path)
        a, b = map(diary.add_device, nodes)
        for name, (_, old, _) in cases.items():
            a.write(name, name)
            (a.path / name).chmod(old)
        a.write("both edit", "old")
        a.sync()
        await_idle(*nodes)
        b.sync()
        pause(*nodes, is_paused=True)
        expected = {}
        for name, (other, old, new) in cases.items():
            (a.path / name).chmod(new)
            if other == "edit":
                b.write(name, "edited")
                expected[name] = "edited", oct(new)
            elif other == "chmod":
                (b.path / name).chmod(0o640)
                expected[name] = name, oct(new & 0o750)
            elif other == "move":  # which leaves no trace that a chmod could follow
                (b.path / name).rename(b.path / f"{name} moved")
                expected[f"{name} moved"] = name, oct(old)
            else:
                (b.path / name).unlink()
        a.write("both edit", "by a")
        b.write("both edit", "by b")
        sync(a, b) if first == "chmod" else sync(b, a)
        pause(*nodes, is_paused=False)
        for who in (a, b, a):
            await_idle(*nodes)
            assert not who.sync().problems
    for who in (a, b):
        found = {n: (who.read(n), oct((who.path / n).stat().st_mode & 0o777)) for n in who.names}
        edits = [found.pop(name)[0] for name in who.names if name.startswith("both edit")]
        assert (found, sorted(edits)) == (expected, ["by a", "by b"])


def test_a_deletion_without_the_key_does_not_win_over_a_chmod(tmp_path):
    with pair(tmp_path) as nodes:
        diary = PrivateFolderSetup(nodes[0], "/diary", tmp_path)
        a = diary.add_device()
        create(a, 0o644)
        await_idle(*nodes)
        pause(*nodes, is_paused=True)
        (a.path / "f").chmod(0o700)
        a.sync()
        nodes[1].delete(diary.encrypted_path("f"))
        pause(*nodes, is_paused=False)
        await_idle(*nodes)
        sync(a, a)
    assert a.read("f") == "f"


@pytest.mark.parametrize("new", [0o755, 0o600], ids=oct)
@ORDERS
@OTHER_CHANGES
def test_a_change_arrives_just_before_the_commit_of_the_other(a, b, new, first, other):
    create(a, 0o644)
    b.sync()
    cross(a, b, new, other)
    early, late = (a, b) if first == "chmod" else (b, a)

    async def sync_early() -> None:
        async with early.opened() as folder:
            await folder.run_once()

    def overtake(path: str, _is_done: object) -> Awaitable[None] | None:
        if "commit" not in path or has_overtaken:
            return None
        has_overtaken.append(True)
        return sync_early()

    has_overtaken: list[bool] = []
    late.hook = overtake
    sync(late, early, late)
    assert has_overtaken
    assert_settled(new, other, a, b)


def test_a_touch_does_not_undo_the_chmod_of_an_edit_on_another_node(
    a, b, hosts: Callable[..., Host], loop: asyncio.Runner
):
    b.host = hosts(2, wall=a.host.wall)
    create(a, 0o644)
    loop.run(pull(b.host, a.host))
    b.sync()
    os.utime(a.path / "f", ns=(1, 1))
    cross(b, b, 0o755, "edit")
    sync(a, b)
    for asker, server in [(a.host, b.host), (b.host, a.host)] * 2:
        loop.run(pull(asker, server))
    sync(a, b)
    assert_settled(0o755, "edit", a, b)


def test_a_reader_who_has_changed_the_mode_still_gets_the_edit(a, b):
    create(b, 0o644)
    a.token = a.host.here.make_key(rules=(KeyRule("/**", "-r--l---"), KeyRule("/", "-r--l---")))[0]
    a.sync()
    cross(a, b, 0o755, "edit")
    sync(b, a)
    assert a.read("f") == "edited"


@ORDERS
@pytest.mark.parametrize("nodes", [1, 2])
def test_a_chmod_does_not_open_an_edit_that_was_restricted(
    a, b, hosts: Callable[..., Host], loop: asyncio.Runner, first, nodes
):
    def replicate() -> None:
        for asker, server in [(a.host, b.host), (b.host, a.host)] * 2 if nodes > 1 else []:
            loop.run(pull(asker, server))

    if nodes > 1:
        b.host = hosts(2, wall=a.host.wall)
    create(a, 0o640)
    replicate()
    b.sync()
    cross(a, b, 0o644, "edit")
    (b.path / "f").chmod(0o600)
    sync(a, b) if first == "chmod" else sync(b, a)
    replicate()
    sync(a, b)
    assert_settled(0o600, "edit", a, b)


def test_lifting_the_umask_does_not_open_an_edit_that_was_restricted(a, b):
    create(b, 0o644)
    os.umask(0o077)
    a.sync()
    os.umask(0o022)
    cross(a, b, 0o644, "edit")
    (b.path / "f").chmod(0o600)
    sync(b, a, b)
    assert_settled(0o600, "edit", a, b)


@ORDERS
def test_a_new_execute_bit_does_not_close_an_edit_that_was_opened(a, b, first):
    create(a, 0o600)
    b.sync()
    cross(a, b, 0o700, "edit")
    (b.path / "f").chmod(0o644)
    sync(a, b, a) if first == "chmod" else sync(b, a, b)
    assert_settled(0o755, "edit", a, b)


@pytest.mark.parametrize("decision", ["resolve", "discard"])
def test_a_node_cannot_revive_a_private_deletion_that_the_user_has_rejected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, decision: str
) -> None:
    with pair(tmp_path) as nodes:
        diary = PrivateFolderSetup(nodes[0], "/diary", tmp_path)
        a, b = map(diary.add_device, nodes)
        create(a, 0o644)
        await_idle(*nodes)
        b.sync()
        pause(*nodes, is_paused=True)
        cross(a, b, 0o755, "deletion")
        sync(a, b)
        pause(*nodes, is_paused=False)
        await_idle(*nodes)
        with Client(nodes[0].url, nodes[0].key) as client:
            private = PrivateFolder(client, "/diary", diary.key.secret)
            if decision == "resolve":
                private.resolve("/diary/f", "winner")
            else:
                _, deletion = private.conflict("/diary/f").versions
                private.discard_version("/diary/f", deletion.id)

        async def with_invented_deletion(*arguments, original=SyncCalls.diff, **options):
            page = await original(*arguments, **options)
            invented = [Loser(version="1-1", etag="1-1", kind="file", deleted=True)]
            for files in (page.changes.files_added, page.changes.files_modified):
                files[:] = (replace(one, losers=invented) for one in files)
            return page

        monkeypatch.setattr(SyncCalls, "diff", with_invented_deletion)
        sync(a, a)
        monkeypatch.undo()
        sync(a, a)
        assert a.read("f") == "f"
