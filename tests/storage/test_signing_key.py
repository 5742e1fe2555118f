"""Tests that existing data keeps its signing key and only new data gets a new key."""

from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.config.settings import load
from aeorsync.errors import StartupError
from aeorsync.node.server.open_data import load_or_create_identity
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.signing_key import (
    approve_key,
    bind_key,
    former_cluster_names,
    has_run,
    load_or_create_key,
    replace_key_on_leave,
)
from tests.support.storage.repositories import memory_repository, put

FILE = Path("/etc/aeorsync/identity")


@pytest.fixture
def keys():
    return [DataFolder.generate_signing_key() for _ in range(3)]


def test_new_data_accepts_any_key_and_then_rejects_other_keys(node, keys):
    assert not has_run(node)
    bind_key(node, keys[0], FILE)
    bind_key(node, keys[0], FILE)
    assert has_run(node)
    with pytest.raises(StartupError, match=f"{FILE} has the signing key") as refused:
        bind_key(node, keys[1], FILE)
    assert refused.value.exit_code == 5
    assert keys[0].fingerprint in refused.value.message
    bind_key(node, keys[0], FILE)


def test_key_changes_only_to_the_explicitly_chosen_key(node, keys):
    bind_key(node, keys[0], FILE)
    approve_key(node, keys[1])
    with pytest.raises(StartupError):
        bind_key(node, keys[2], FILE)
    bind_key(node, keys[0], FILE)  # the import was interrupted before it wrote the file
    bind_key(node, keys[1], FILE)
    assert former_cluster_names(node, keys[1]) == (keys[0].fingerprint,)
    with pytest.raises(StartupError):
        bind_key(node, keys[0], FILE)


def test_imported_files_have_no_key_yet(node, tmp_path):
    folder = DataFolder(tmp_path)
    put(node, "/mine", b"1")
    assert load_or_create_key(folder, node) == folder.read_signing_key()


def test_legacy_data_adopts_its_key_and_never_gets_a_new_one(node, tmp_path, keys):
    folder = DataFolder(tmp_path)
    node.set_record("cron", "gc", b"")  # all that the first release left of an identity file
    with pytest.raises(StartupError, match="is missing; nothing was changed"):
        load_or_create_key(folder, node)
    assert not folder.has_key
    folder.save_signing_key(keys[0])
    assert load_or_create_key(folder, node) == keys[0]
    folder.save_signing_key(keys[1])
    with pytest.raises(StartupError, match="key import"):
        load_or_create_key(folder, node)


def test_interrupted_leave_keeps_a_usable_key(node, tmp_path, keys):
    folder = DataFolder(tmp_path)
    folder.save_signing_key(keys[0])
    assert load_or_create_key(folder, node) == keys[0]
    with patch.object(folder, "save_signing_key", side_effect=OSError), pytest.raises(OSError):
        replace_key_on_leave(folder, node)
    assert load_or_create_key(folder, node) == keys[0]
    assert replace_key_on_leave(folder, node) == load_or_create_key(folder, node) != keys[0]


def test_a_node_that_left_refuses_the_identity_file_of_its_old_cluster(node, tmp_path, keys):
    bind_key(node, keys[0], FILE)
    replace_key_on_leave(DataFolder(tmp_path), node)
    with pytest.raises(StartupError, match=f"{FILE} has the signing key"):
        bind_key(node, keys[0], FILE)


def settings(file):
    return load({"auth": f"file://{file}"}, {})


def test_identity_file_is_created_only_for_new_data(tmp_path, keys):
    file, old = tmp_path / "identity", memory_repository()
    bind_key(old, keys[0], FILE)
    with pytest.raises(StartupError, match="volume is mounted") as refused:
        load_or_create_identity(settings(file), old)
    assert refused.value.exit_code == 5
    assert list(tmp_path.iterdir()) == []
    made = load_or_create_identity(settings(file), None)
    assert made.new_root_key.startswith("aeor_k_")
    found = load_or_create_identity(settings(file), old)
    assert (found.identity, found.new_root_key) == (made.identity, None)


def test_second_of_two_concurrently_starting_machines_creates_no_keys(node, tmp_path):
    here, there = (
        load_or_create_identity(settings(tmp_path / name), node) for name in ("here", "there")
    )
    key = here.bind_signing_key(node)
    with pytest.raises(StartupError, match="another machine"):
        there.bind_signing_key(node)
    assert [one.name for one in tmp_path.iterdir()] == ["here"]
    assert here.bind_signing_key(node) == key
