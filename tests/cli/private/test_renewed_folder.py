"""After a key renewal, a device that was behind changes only what its user has changed."""

import os
from unittest.mock import patch

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.laptops import Laptop, Make, laptop, node
from tests.support.nodes.processes import NodeProcess
from tests.support.private.fast_kdf import quick_stretch

__all__ = ["laptop", "node", "quick_stretch"]

pytestmark = pytest.mark.parametrize("laptop", ["private"], indirect=True)

NAMES = ("edited", "deleted", "old/x", "moved", "later", "mine", "both", "kept", "same")
FILES = {name: f"{name} at first" for name in NAMES}


def renew(who: Laptop) -> None:
    with patch.dict(os.environ, AEORSYNC_NEW_PASSPHRASE=os.environ["AEORSYNC_PASSPHRASE"]):
        who.run("private", "renew", who.url, "--yes")
    set_up_again(who)


def set_up_again(who: Laptop, code: int = Exit.OK) -> None:
    who.sync(code=Exit.FOLDER_GONE)
    who.run("sync", "forget", who.folder)
    who.sync("--dry-run")
    who.sync(code=code)
    assert [one.name for one in who.folder.glob(".aeorsync-tmp-last*")] == []


@pytest.mark.parametrize("renewals", [1, 2])
def test_a_device_that_was_behind_brings_back_no_deleted_file_or_old_version(
    laptop: Make, renewals: int
) -> None:
    ada = laptop(files=FILES)
    (ada.folder / "link").symlink_to("nowhere")
    ada.sync()
    bob = laptop()
    ada.write({"edited": "newer"})
    ada.delete("deleted", "old", "link")
    (ada.folder / "moved").rename(ada.folder / "arrived")
    ada.sync()
    for _ in range(renewals):
        renew(ada)
    ada.write({"later": "after the renewal"})
    ada.sync()
    wanted = ada.files()
    set_up_again(bob)
    ada.sync()
    assert ada.files() == bob.files() == wanted
    for who in (ada, bob):
        assert {"old", "link"}.isdisjoint(one.name for one in who.folder.iterdir())


def test_a_device_without_any_record_brings_back_no_deleted_file(laptop: Make) -> None:
    ada, bob = laptop(files=FILES), laptop()
    ada.delete("deleted")
    ada.sync()
    renew(ada)
    bob.run("sync", "forget", bob.folder)
    (bob.folder / ".aeorsync-tmp-last-synced").unlink()
    bob.sync(code=Exit.PROBLEMS)
    ada.sync()
    assert bob.files().keys() - ada.files().keys() == {"deleted"}


def test_an_unsent_deletion_is_held_after_a_renewal(laptop: Make) -> None:
    ada, bob = laptop(files=FILES), laptop()
    renew(ada)
    bob.delete("deleted")
    bob.run("sync", "forget", bob.folder)
    bob.sync(code=Exit.MASS_DELETION)
    bob.run("sync", "release", bob.folder)
    bob.sync()
    ada.sync()
    assert ada.files().keys() == bob.files().keys() == FILES.keys() - {"deleted"}


def test_changes_that_a_device_made_before_it_was_set_up_again_are_kept(laptop: Make) -> None:
    ada, bob = laptop(files=FILES), laptop()
    ada.write({"both": "by ada"})
    ada.delete("kept", "old")
    ada.sync()
    renew(ada)
    changes = {"mine": "mine by bob", "kept": "kept by bob", "new": "new", "old/y": "y"}
    bob.write(changes | {"both": "by bob"})
    set_up_again(bob, Exit.CONFLICTS)
    ada.sync(code=Exit.CONFLICTS)
    files = ada.files()
    assert files == bob.files()
    both = {name: files.pop(name) for name in list(files) if name.startswith("both")}
    assert sorted(both.values()) == ["by ada", "by bob"]
    assert files == {n: text for n, text in FILES.items() if n not in {"both", "old/x"}} | changes


def test_a_version_that_the_renewal_has_not_seen_is_uploaded_again(
    laptop: Make, node: NodeProcess
) -> None:
    ada, bob = laptop(files=FILES), laptop()
    store = f"{ada.url.removeprefix(node.url)}.private"
    before = node.paths()
    bob.write({"only copy": "by bob"})
    bob.sync()
    (lost,) = (path for path in node.paths() - before if path.startswith(store))
    node.delete(lost)  # without the key, like a write that is still on an offline node
    renew(ada)
    set_up_again(bob)
    ada.sync()
    assert ada.files() == bob.files() == FILES | {"only copy": "by bob"}
