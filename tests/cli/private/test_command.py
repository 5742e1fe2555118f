"""`aeorsync private`: who can open a folder, and how it is opened without a node."""

import io
import shutil
import zipfile

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.private_folders import fill
from tests.support.commands.processes import told
from tests.support.loopback.ports import REFUSING_URL
from tools.folders.trees import look


def passphrase_names(run, root, **how):
    return [one["name"] for one in told(run("private", "list", root, "--json", **how))["items"]]


def test_an_invited_user_has_access_with_the_printed_rules_until_removed(run, root, here):
    invited = told(run("private", "invite", root, "--name", "Bob", "--json"))
    run("private", "invite", root, "--name", "Bob", code=1)
    rules = [word for rule in invited["rules"] for word in ("--rule", rule)]
    made = told(run("keys", "create", "Bob", *rules, "--json"))
    bob = {"AEORSYNC_KEY": made["key"], "AEORSYNC_PASSPHRASE": invited["passphrase"]}
    fill(here / "from")
    run("put", "from", root, **bob)
    run("mv", f"{root}/SECRET dir", f"{root}/moved", **bob)
    run("mv", f"{root}/moved", f"{root}/SECRET dir", **bob)
    run("rm", "-ry", f"{root}/SECRET dir", **bob)
    run("restore", f"{root}/SECRET dir", **bob)
    run("history", f"{root}/SECRET link", **bob)
    run("restore", root, "--at", "0s", "--dry-run", **bob)
    run("rm", "-ry", root, code=Exit.NODE_REFUSED, **bob)
    run("private", "renew", root, "-y", code=Exit.NODE_REFUSED, AEORSYNC_NEW_PASSPHRASE="x", **bob)
    run("get", root, "-o", "back", **bob)
    assert look(here / "back").tree == look(here / "from").tree
    assert passphrase_names(run, root, **bob) == ["Bob", "first", "recovery"]
    run("private", "remove", root, "Bob", "-y")
    run("ls", root, code=Exit.LOCKED, **bob)


def test_the_last_passphrase_cannot_be_removed(run, root):
    run("private", "remove", root, "nobody", "-y", code=Exit.NOT_FOUND)
    run("private", "remove", root, "recovery", code=Exit.USAGE)
    run("private", "remove", root, "recovery", "-y")
    run("private", "remove", root, "first", "-y", code=1)
    assert passphrase_names(run, root) == ["first"]


def test_the_recovery_passphrase_replaces_a_lost_one_and_stays(run, client, root):
    recovery = client.make_private(root := f"{root}2", passphrase="sesame")
    run("private", "passphrase", root, code=Exit.USAGE)
    run("private", "passphrase", root, AEORSYNC_PASSPHRASE=recovery, AEORSYNC_NEW_PASSPHRASE="new")
    run("ls", root, code=Exit.LOCKED)
    for passphrase in ("new", recovery):
        assert passphrase_names(run, root, AEORSYNC_PASSPHRASE=passphrase) == ["first", "recovery"]


def test_private_path_prints_the_encrypted_path(run, client, root, diary):
    diary.put(f"{root}/d/a", b"a")
    assert client.exists(run("private", "path", f"{root}/d/a").stdout.decode().strip())
    run("private", "path", "/plain", code=Exit.NOT_FOUND)
    run("private", "list", f"{root}/d", code=Exit.USAGE)


def test_after_a_renewal_a_client_stops_and_recovers_with_the_printed_commands(
    run, node, root, here
):
    (here / "home").mkdir()
    (here / "home/a").write_text("a")
    sync = ("sync", "home", f"{node.url}{root}", "--private")
    run(*sync)
    run("private", "invite", root, "--name", "Bob")
    done = told(run("private", "renew", root, "-y", "--json", AEORSYNC_NEW_PASSPHRASE="new"))
    assert (done["files"], [*done["passphrases"]]) == (1, ["Bob", "recovery"])
    (here / "home/b").write_text("b")
    run(*sync, code=Exit.FOLDER_GONE)
    run("ls", root, code=Exit.LOCKED)
    run("sync", "forget", "home")
    run(*sync, AEORSYNC_PASSPHRASE=done["passphrases"]["Bob"])
    assert run("ls", root, AEORSYNC_PASSPHRASE="").stdout == b"a\nb\n"


@pytest.fixture
def copy(run, root, here):
    """The ciphertext of the folder `from`."""
    fill(here / "from")
    run("put", "from", root)
    run("get", f"{root}.private")
    return here / "diary.private"


def test_a_copy_and_an_archive_open_without_a_node(run, node, root, here, copy):
    with node.client() as http:
        packed = http.get("/files/download", params={"path": f"{root}.private"}).content
    zipfile.ZipFile(io.BytesIO(packed)).extractall(here / "zip")
    away = {"AEORSYNC_URL": REFUSING_URL}
    for source, goal in ((copy.name, "a"), ("zip", "b"), (copy.name, "a")):
        run("private", "decrypt", source, "-o", goal, **away)
        assert look(here / goal).tree == look(here / "from").tree
    run("private", "decrypt", "zip", "-o", "c", code=Exit.LOCKED, AEORSYNC_PASSPHRASE="no")
    run("private", "decrypt", "from", "-o", "c", code=Exit.NOT_FOUND)
    assert not (here / "c").exists()


def test_decrypting_replaces_nothing_and_follows_no_symlink(run, here, copy):
    (here / "outside").mkdir()
    (here / "to").mkdir()
    (here / "to/SECRET dir").symlink_to("../outside")
    (here / "to" / ("SECRET" + "n" * 249)).symlink_to("../outside/file")
    (here / "to/SECRET link").write_text("mine")
    done = told(run("private", "decrypt", copy.name, "-o", "to", "--json", code=1))
    assert (done["files"], len(done["problems"])) == ([], 3)
    assert list((here / "outside").iterdir()) == []
    assert (here / "to/SECRET link").read_text() == "mine"


def test_decrypt_skips_files_that_were_tampered_with(run, diary, here, copy):
    def file(path):
        return copy / diary.inner.store.key.encrypt_path(path)

    long = file("SECRET dir/SECRET long")
    long.write_bytes(long.read_bytes()[:-1])
    shutil.copy(file("SECRET link"), file("SECRET dir/SECRET.txt"))
    (copy / "plain.txt").write_text("put there")
    done = told(run("private", "decrypt", copy.name, "-o", "to", "--json", code=Exit.PROBLEMS))
    assert (len(done["files"]), len(done["problems"])) == (2, 3)
    assert [one.name for one in (here / "to/SECRET dir").iterdir()] == ["SECRET empty"]


def test_a_device_invitation_to_a_private_folder_is_refused_with_advice(
    run, node, root, diary, here
):
    diary.mkdir(f"{root}/sub")
    (here / "home").mkdir()
    run("sync", "home", f"{node.url}{root}")
    for path in (root, f"{root}/sub", "./home", "./home/sub"):
        assert b"private invite" in run("invite", path, "--json", code=1).stderr
