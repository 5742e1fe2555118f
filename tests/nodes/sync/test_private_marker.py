"""Running syncs and passphrase errors around private folders, with real processes."""

import subprocess
import sys

from aeorsync.config.settings import Exit
from aeorsync.runtime import private_marker
from tests.support.commands.private_folders import NAME, TEXT, home, is_on_the_node
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import wait_until


def has_event(folder, text):
    return any(text in str(event) for event in folder.events())


def test_a_watching_sync_skips_a_new_private_folder_until_it_is_unmarked(node, tmp_path):
    outer = home(node, tmp_path, "outer")
    diary = outer.root / "diary"
    (diary / "sub").mkdir(parents=True)
    (diary / "old").write_text("uploaded before")
    with outer:
        outer.start()
        outer.await_in_sync()
        other_user = home(node, tmp_path, "other", "green meadow")
        done = other_user.aeorsync("sync", str(diary), f"{outer.url}-diary", "--private")
        assert done.returncode == 0
        (diary / "sub" / f"{NAME}-watched").write_text(f"{TEXT} watched")
        node.request_json("DELETE", f"/files/{tmp_path.name}/diary/old")
        wait_until(lambda: has_event(outer, "diary is a private folder"))
        (outer.root / "later").write_text("later")
        wait_until(lambda: has_event(outer, "later"))
        await_idle(outer)
        assert not is_on_the_node(node, f"{NAME}-watched")
        assert (diary / "old").exists()

        (diary / "sub" / f"{NAME}-watched").unlink()
        assert other_user.aeorsync("sync", "forget", str(diary)).returncode == 0
        assert other_user.aeorsync("private", "unmark", str(diary), "-y").returncode == 0
        for name in ("first", "second"):  # the second needs a watch on the directory
            (diary / "sub" / name).write_text(name)
            wait_until(lambda name=name: has_event(outer, f"diary/sub/{name}"))


def test_a_watching_sync_waits_when_its_folder_becomes_private(node, tmp_path):
    one = home(node, tmp_path, "one")
    with one:
        one.start()
        one.await_in_sync()
        private_marker.mark(one.root)
        (one.root / f"{NAME}-stopped").write_text(TEXT)
        wait_until(lambda: one.note()["cause"] == "private")
        assert one.aeorsync("sync", "status").returncode == Exit.FOLDER_GONE
        assert not is_on_the_node(node, f"{NAME}-stopped")
        (one.root / f"{NAME}-stopped").unlink()
        assert one.aeorsync("private", "unmark", str(one.root), "-y").returncode == 0
        one.await_in_sync()


def test_a_latin_1_passphrase_is_explained(node, tmp_path):
    latin = "grüne Wiese".encode("latin-1").decode(errors="surrogateescape")
    refused = home(node, tmp_path, "first", latin).once("--private")
    assert "not valid UTF-8" in refused.stdout + refused.stderr
    assert home(node, tmp_path, "second", "grüne Wiese").once("--private").returncode == 0
    wrong = home(node, tmp_path, "third", latin).once()
    assert wrong.returncode == Exit.LOCKED
    assert "not valid UTF-8" in wrong.stdout + wrong.stderr


def test_too_little_memory_for_a_passphrase_is_explained():
    program = (
        "import resource; from aeorsync.core.private.slots import Kdf;"
        " resource.setrlimit(resource.RLIMIT_DATA, (200 << 20, 200 << 20));"
        " Kdf(1, '', bytes(16)).derive_keys('sesame')"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert_mentions(done.stderr, "AeorError", "not enough memory", "256 MiB")
