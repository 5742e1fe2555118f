"""`aeorsync sync --private` as a user calls it, with a real node."""

import re
import shutil

from aeorsync.folder.ledger.private_key import FILE
from tests.support.nodes import wait_until
from tests.support.terminal import Terminal
from tests.tools.folders.clients import FolderProcess
from tests.tools.folders.trees import look

NAME, TEXT = "a-telling-name", "what nobody else may read"


def home(node, tmp_path, name, passphrase=None):
    folder = FolderProcess(tmp_path, name, f"{node.url}/{tmp_path.name}", node.key)
    folder.environment.pop("AEORSYNC_PASSPHRASE", None)
    if passphrase is not None:
        folder.environment["AEORSYNC_PASSPHRASE"] = passphrase
    return folder


def is_on_the_node(node, text):
    files = [*node.data.rglob("*"), node.log_file]
    return any(text.encode() in file.read_bytes() for file in files if file.is_file())


def test_two_homes_keep_a_folder_of_which_the_node_has_no_name_and_no_content(node, tmp_path):
    one = home(node, tmp_path, "one")
    (one.root / NAME).write_text(TEXT)
    assert one.once("--private").returncode == 2  # nobody to ask
    with Terminal(one.command("--private"), one.environment) as terminal:
        terminal.await_text("(not shown): ")
        terminal.type("green meadow\n")
        terminal.await_text("The same again: ")
        terminal.type("green meadow\n")
        terminal.await_text("1 uploaded")
        (recovery,) = re.findall(r"(?:[a-z2-7]{4}-){7}[a-z2-7]{4}", terminal._seen)
        assert terminal.await_end() == 0
    (key,) = one.state.rglob(FILE)
    assert key.stat().st_mode & 0o777 == 0o600

    wrong = home(node, tmp_path, "other", "grey meadow").once()
    assert (wrong.returncode, "does not open" in wrong.stdout + wrong.stderr) == (34, True)
    other = home(node, tmp_path, "other", recovery.upper().replace("-", " "))
    assert other.once().returncode == 0
    assert look(other.root).tree == look(one.root).tree
    assert one.status()["state_code"] == other.status()["state_code"]

    # From now on neither needs the flag or a passphrase.
    with one:
        one.start()
        (other.root / f"{NAME}-2").write_text(TEXT)
        assert other.once().returncode == 0
        wait_until((one.root / f"{NAME}-2").exists)
        (one.root / NAME).unlink()
        wait_until(lambda: any(event.get("event") == "deleted" for event in one.events()))
    assert "deleted here" in other.once().stdout
    assert not is_on_the_node(node, NAME)
    assert not is_on_the_node(node, TEXT)

    # Whatever the node shows, and whatever was lost here, it does not become plain.
    with node.client() as client:
        for path in (tmp_path.name, f"{tmp_path.name}.private"):
            client.delete(f"/files/{path}", params={"recursive": "true"}).raise_for_status()
    (one.root / f"{NAME}-3").write_text(TEXT)
    assert one.once().returncode == 33
    key.unlink()
    assert one.once().returncode == 33
    assert not is_on_the_node(node, NAME)


def test_a_plain_folder_is_moved_away_before_its_home_becomes_private(node, tmp_path):
    one, root = home(node, tmp_path, "one", "green meadow"), f"/{tmp_path.name}"
    (one.root / "plain").write_text("for all to see")
    assert one.once().returncode == 0
    old = home(node, tmp_path, "old")
    assert old.once().returncode == 0
    refused = one.once("--private")
    assert refused.returncode == 2
    assert f"aeorsync mv {root} {root}.plain" in refused.stdout + refused.stderr
    assert one.aeorsync("mv", node.url + root, f"{node.url}{root}.plain").returncode == 0
    done = one.once("--private")
    assert (done.returncode, "uploaded plain" in done.stdout) == (0, True)
    (old.root / NAME).write_text(TEXT)
    done = old.once()
    assert "is a private folder now: sync it with --private" in done.stdout + done.stderr
    assert sorted(path.name for path in old.root.iterdir()) == [NAME, "plain"]
    assert not is_on_the_node(node, TEXT)


def test_a_plain_home_around_the_records_does_not_send_the_key(node, tmp_path):
    around = home(node, tmp_path, "around")
    around.url += "-around"
    one = home(node, tmp_path, "one", "green meadow")
    assert one.once("--private").returncode == 0
    shutil.copytree(one.state, around.root / "state")
    around.environment["XDG_STATE_HOME"] = str(around.root / "state")
    assert FILE not in around.once().stdout
    assert not is_on_the_node(node, next(one.state.rglob(FILE)).read_text())
