"""Commands say what remains under the old name of a moved file."""

import shlex

import pytest

from aeorsync import Client
from aeorsync.config.settings import Exit


@pytest.fixture
def moved(node, tmp_path):
    """A directory where ``my draft`` was renamed to ``notes``, and then edited."""
    path = f"/{tmp_path.name}"
    with Client(node.url, node.key) as client:
        client.put(f"{path}/my draft", b"hunter2")
        client.move(f"{path}/my draft", f"{path}/notes")
        client.put(f"{path}/notes", b"clean")
    return path


def test_the_list_of_deleted_files_counts_the_old_names_that_it_omits(run, moved):
    said = run("ls", "--deleted", moved).stdout.decode()
    assert "nothing was deleted here" in said
    assert "1 moved path" in said
    assert f"{moved}/notes" in run("history", f"{moved}/my draft").stdout.decode()


def test_a_purge_prints_the_command_that_removes_earlier_versions(run, moved):
    said = run("purge", f"{moved}/notes", "--yes").stderr.decode()
    _, *words = shlex.split(said.splitlines()[-1])
    assert words == ["purge", f"{moved}/my draft"]
    assert b"earlier paths" not in run(*words, "--yes").stderr
    assert b"my draft" not in run("ls", "--deleted", moved, "--json").stdout


def test_a_purge_warns_of_another_file_under_an_earlier_path(run, node, moved):
    with Client(node.url, node.key) as client:
        client.put(f"{moved}/my draft", b"another file")
        said = run("purge", f"{moved}/notes", "--yes").stderr.decode()
        assert said.endswith("# also removes the history of what is there now\n")
        run(*shlex.split(said.splitlines()[-1], comments=True)[1:], "--yes")
        assert len(client.history(f"{moved}/my draft").versions) == 1
        assert client.read(f"{moved}/my draft") == b"another file"


def test_a_purge_warns_before_it_removes_the_past_of_a_moved_file(run, moved):
    said = run("purge", f"{moved}/my draft", code=Exit.USAGE).stderr.decode()
    assert f"from before the move: {moved}/notes" in " ".join(said.split())


@pytest.mark.parametrize("flags", [(), ("--old-versions",)])
def test_a_purge_does_not_call_versions_gone_that_an_earlier_path_keeps(run, moved, flags):
    said = run("purge", f"{moved}/notes", "--yes", *flags).stdout.decode()
    assert "gone" not in said
    assert "before a move" in " ".join(said.split())
