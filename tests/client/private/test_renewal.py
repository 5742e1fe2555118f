"""Renewing a private folder's key loses no data after a crash or a concurrent write."""

import asyncio
from itertools import count
from random import Random

import pytest

from aeorsync import AsyncClient, ConflictError, FolderMismatchError, ForgedError, PassphraseError
from aeorsync.client.private.deletion_records import DeletionRecords
from tests.support.library.private_folders import chunks_of, contents, plant, renew


class CrashError(Exception):
    """A simulated crash of the process."""


def beside(client, root):
    return sorted(one.path[len(root) :] for one in client.list("/") if one.path.startswith(root))


def test_renewal_copies_everything_and_only_new_passphrases_unlock_it(node, client, diary, folder):
    diary.put(f"{folder}/d/long", Random(1).randbytes(5_000_000), mtime_ns=5, executable=True)
    diary.put(f"{folder}/{'n' * 255}", b"")
    diary.mkdir(f"{folder}/empty")
    diary.link(f"{folder}/link", "d/long")
    for text in (b"1", b"22", b"333"):
        diary.put(f"{folder}/both", text, base="")
    before = contents(diary)
    done = renew(node, folder)
    new = client.private(folder, passphrase=done.passphrases["recovery"])
    assert contents(new) == contents(client.private(folder, passphrase="barley")) == before
    assert [one.size for one in new.conflict(f"{folder}/both").versions] == [3, 2, 1]
    long = new.stat(f"{folder}/d/long")
    assert (long.mtime_ns, long.executable, done.files) == (5, True, 4)
    assert beside(client, folder) == ["", ".private"]
    with pytest.raises(PassphraseError):
        client.private(folder, passphrase="sesame")
    for act in (lambda: diary.put(f"{folder}/a", b""), lambda: list(diary.list())):
        with pytest.raises(FolderMismatchError):
            act()


def test_renewal_can_be_resumed_after_a_crash_before_any_write(node, client, folder):
    for limit in count():
        root, writes = f"{folder}-{limit:02}", count()
        client.make_private(root, passphrase="sesame")
        client.private(root, passphrase="sesame").put(f"{root}/d/a", b"a")

        async def crash(*_, limit=limit, writes=writes):
            if next(writes) == limit:
                raise CrashError

        try:
            renew(node, root, crash)
        except CrashError:
            recovery = renew(node, root).passphrases["recovery"]
        else:
            break
        for passphrase in ("barley", recovery):
            assert contents(client.private(root, passphrase=passphrase)) == {
                "d": None,
                "d/a": b"a",
            }
        assert beside(client, root) == ["", ".private"]
    assert limit > 6


def test_concurrent_writes_are_copied_during_renewal(node, client, diary, folder, monkeypatch):
    for name in ("edited", "deleted", "late"):
        diary.put(f"{folder}/{name}", b"old")
    moves = count()

    async def unchecked(_self, **_how):
        pass

    async def meanwhile(name, *_):
        if name != "move":
            return
        async with AsyncClient(node.url, node.key) as other:
            old = type(diary.inner)(other, folder, diary.inner.store.key)
            number = next(moves)
            if number == 0:
                await old.put(f"{folder}/edited", b"new")
                await old.delete(f"{folder}/deleted")
            elif number == 1:  # these writes checked the key before the old store was moved
                with monkeypatch.context() as patch:
                    patch.setattr(DeletionRecords, "refresh", unchecked)
                    await old.put(f"{folder}/late", b"later", base="")
                    await old.put(f"{folder}/d/{'n' * 255}", b"n", base="")

    renew(node, folder, meanwhile)
    new = client.private(folder, passphrase="barley")
    assert contents(new) == {"edited": b"new", "late": b"later", "d": None, f"d/{'n' * 255}": b"n"}
    assert [one.path for one in new.conflicts()] == [f"{folder}/late"]


def test_forged_file_stops_renewal_and_the_folder_stays_usable(node, client, diary, folder):
    diary.put(f"{folder}/a", b"a")
    plant(client, diary, f"{folder}/b", [])
    with pytest.raises(ForgedError, match=f"{folder}/b"):
        renew(node, folder)
    diary.delete(f"{folder}/b")
    assert renew(node, folder).files == 1


def test_different_folder_at_the_same_path_is_not_mistaken_for_the_renewed_one(
    node, client, diary, folder
):
    diary.put(f"{folder}/a", b"a")
    moves = count()

    async def crash(name, *_):
        if name == "move" and next(moves):
            raise CrashError

    with pytest.raises(CrashError):
        renew(node, folder, crash)
    client.delete(folder)
    client.make_private(folder, passphrase="barley")
    with pytest.raises(ConflictError, match=f"mv {folder}.aeorsync-old "):
        renew(node, folder)
    assert contents(client.private(f"{folder}.aeorsync-old", passphrase="sesame")) == {"a": b"a"}


@pytest.mark.parametrize("move", [0, 1])
def test_a_replayed_deleted_file_is_not_copied_during_renewal(node, client, folder, move):
    folder += f"-{move}"
    client.make_private(folder, passphrase="sesame")
    diary = client.private(folder, passphrase="sesame")
    diary.put(f"{folder}/a", b"a")
    ids, moves = chunks_of(client, diary, f"{folder}/a"), count()
    diary.delete(f"{folder}/a")

    async def put_back(name, *_):
        if name == "move" and next(moves) == move:
            await asyncio.to_thread(plant, client, diary, f"{folder}/a", ids)

    if move == 0:
        with pytest.raises(ForgedError, match="/a is forged"):
            renew(node, folder, put_back)
    else:  # the replay looks like a late write
        renew(node, folder, put_back)
        assert contents(client.private(folder, passphrase="barley")) == {}
