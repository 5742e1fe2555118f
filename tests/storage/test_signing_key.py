"""Data goes on with the signing key that it had, and a new one is made for new data alone."""

from pathlib import Path

import pytest

from aeorsync.config.settings import load
from aeorsync.errors import StartupError
from aeorsync.server.open_data import identity_keys
from aeorsync.storage.data_folder import DataFolder
from aeorsync.storage.signing_key import (
    choose,
    former_names,
    go_on_with,
    has_run,
    kept_or_new,
    leave_key,
)
from tests.support.repositories import memory_repository, put

FILE = Path("/etc/aeorsync/identity")


@pytest.fixture
def keys():
    return [DataFolder.fresh_key() for _ in range(3)]


def test_new_data_takes_any_key_and_no_other_afterwards(keys):
    repository = memory_repository()
    assert not has_run(repository)
    go_on_with(repository, keys[0], FILE)
    go_on_with(repository, keys[0], FILE)
    assert has_run(repository)
    with pytest.raises(StartupError, match=f"{FILE} has the signing key") as refused:
        go_on_with(repository, keys[1], FILE)
    assert refused.value.exit_code == 5
    assert keys[0].fingerprint in refused.value.message
    go_on_with(repository, keys[0], FILE)


def test_another_key_begins_once_somebody_chose_it_and_only_that_one(keys):
    repository = memory_repository()
    go_on_with(repository, keys[0], FILE)
    choose(repository, keys[1])
    with pytest.raises(StartupError):
        go_on_with(repository, keys[2], FILE)
    go_on_with(repository, keys[0], FILE)  # the import was cut short before it wrote the file
    go_on_with(repository, keys[1], FILE)
    assert former_names(repository, keys[1]) == (keys[0].fingerprint,)
    with pytest.raises(StartupError):
        go_on_with(repository, keys[0], FILE)


def test_imported_files_have_no_key_yet(tmp_path):
    repository, folder = memory_repository(), DataFolder(tmp_path)
    put(repository, "/mine", b"1")
    assert kept_or_new(folder, repository) == folder.kept_key()


def test_data_of_before_learns_its_key_and_never_gets_a_new_one(tmp_path, keys):
    repository, folder = memory_repository(), DataFolder(tmp_path)
    repository.set_note("cron", "gc", b"")  # all that the first release left of an identity file
    with pytest.raises(StartupError, match="is gone; nothing was changed"):
        kept_or_new(folder, repository)
    assert not folder.has_key
    folder.save_signing_key(keys[0])
    assert kept_or_new(folder, repository) == keys[0]
    folder.save_signing_key(keys[1])
    with pytest.raises(StartupError, match="key import"):
        kept_or_new(folder, repository)


def test_a_node_that_left_goes_on_wherever_that_was_cut_short(tmp_path, keys):
    repository, folder = memory_repository(), DataFolder(tmp_path)
    folder.save_signing_key(keys[0])
    assert kept_or_new(folder, repository) == keys[0]
    new = leave_key(folder, repository)
    folder.save_signing_key(keys[0])  # as if it had ended just before
    assert kept_or_new(folder, repository) == keys[0]
    assert kept_or_new(folder, repository) != new


def settings(file):
    return load({"auth": f"file://{file}"}, {})


def test_an_identity_file_is_made_for_new_data_alone(tmp_path, keys):
    file, old = tmp_path / "identity", memory_repository()
    go_on_with(old, keys[0], FILE)
    with pytest.raises(StartupError, match="see that this is mounted") as refused:
        identity_keys(settings(file), old)
    assert refused.value.exit_code == 5
    assert list(tmp_path.iterdir()) == []
    made = identity_keys(settings(file), None)
    assert made.new_root_key.startswith("aeor_k_")
    found = identity_keys(settings(file), old)
    assert (found.identity, found.new_root_key) == (made.identity, None)


def test_of_two_machines_that_begin_at_once_the_second_makes_no_keys(tmp_path):
    repository = memory_repository()
    here, there = (
        identity_keys(settings(tmp_path / name), repository) for name in ("here", "there")
    )
    key = here.begin(repository)
    with pytest.raises(StartupError, match="from another machine that has it"):
        there.begin(repository)
    assert [one.name for one in tmp_path.iterdir()] == ["here"]
    assert here.begin(repository) == key
