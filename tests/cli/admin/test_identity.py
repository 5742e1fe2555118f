"""Export and import of the signing key, which is never printed unless requested."""

import json
import os
import stat
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.node.storage.data_folder import DataFolder, GrantedJoin
from aeorsync.node.storage.signing_key import load_or_create_key
from tests.support.commands.in_process import Call
from tests.support.messages import assert_mentions
from tests.support.storage.repositories import open_repository, put

OLD, NEW = SigningKey(bytes(range(32))), SigningKey(bytes(range(1, 33)))


@pytest.fixture
def folder(tmp_path: Path) -> DataFolder:
    """The data folder of a stopped node."""
    open_repository(tmp_path / "data").close()
    made = DataFolder(tmp_path / "data")
    made.save_signing_key(OLD)
    return made


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """An exported key."""
    made = tmp_path / "new.key"
    made.write_text(NEW.to_text() + "\n")
    return made


@pytest.fixture
def key(aeorsync: Call) -> Call:
    return partial(aeorsync, "key")


def test_an_exported_key_can_be_imported_into_another_data_folder(
    key: Call, folder: DataFolder, tmp_path: Path
) -> None:
    target, other = tmp_path / "safe.key", tmp_path / "other"
    exported = key("export", "-D", folder.path, "-o", target)
    assert stat.S_IMODE(target.stat().st_mode) == 0o600
    imported = key("import", target, "-D", other)
    assert DataFolder(other).read_signing_key() == OLD
    assert OLD.to_text() not in exported.out + exported.err + imported.out + imported.err
    assert OLD.fingerprint in exported.out + imported.out


def test_a_key_is_printed_only_when_asked_and_with_a_warning(
    key: Call, folder: DataFolder
) -> None:
    report = key("export", "-D", folder.path, "-o", "-")
    assert report.out == OLD.to_text() + "\n"
    assert "can read and write everything" in report.err
    assert json.loads(key("export", "-D", folder.path, "-o", "-", "--json").out) == {
        "signing_key": OLD.to_text()
    }


def test_an_export_overwrites_nothing(key: Call, folder: DataFolder, file: Path) -> None:
    key("export", "-D", folder.path, "-o", file, code=Exit.USAGE)
    assert file.read_text() == NEW.to_text() + "\n"


def test_replacing_a_key_requires_confirmation(key: Call, folder: DataFolder, file: Path) -> None:
    key("import", file, "-D", folder.path, code=Exit.USAGE)
    assert folder.read_signing_key() == OLD
    report = json.loads(key("import", file, "-D", folder.path, "--yes", "--json").out)
    assert folder.read_signing_key() == NEW
    assert report == {"fingerprint": NEW.fingerprint, "replaced": True}


def test_import_lists_what_becomes_invalid_and_cancels_a_pending_join(
    key: Call, folder: DataFolder, file: Path
) -> None:
    folder.save_granted_join(GrantedJoin("http://a:1", 5, OLD.to_text()))
    output = key("import", file, "-D", folder.path, "-y").out
    assert all(word in output for word in ("tokens", "ETags", "bases", "connections"))
    assert folder.read_granted_join() is None


def test_importing_the_same_key_needs_no_confirmation(
    key: Call, folder: DataFolder, file: Path
) -> None:
    file.write_text(OLD.to_text())
    key("import", file, "-D", folder.path)
    assert folder.read_signing_key() == OLD


def test_a_key_can_be_read_from_standard_input(key: Call, folder: DataFolder) -> None:
    # As PowerShell writes what `aeorsync key export` prints.
    key("import", "-", "-D", folder.path, "-y", give=(NEW.to_text() + "\r\n").encode("utf-16"))
    assert folder.read_signing_key() == NEW


def test_import_is_refused_while_the_node_is_running(
    key: Call, folder: DataFolder, file: Path
) -> None:
    with closing(open_repository(folder.path)):
        key("import", file, "-D", folder.path, "-y", code=Exit.DATA_LOCKED)
    assert folder.read_signing_key() == OLD


@pytest.mark.parametrize(
    "text", ["", "secret but no key", "A" * 43 + "=" + "A" * 4, "\N{SNOWMAN}"]
)
def test_an_invalid_key_is_rejected_and_not_printed(
    key: Call, folder: DataFolder, file: Path, text: str
) -> None:
    file.write_text(text)
    output = key("import", file, "-D", folder.path, "-y", code=Exit.USAGE).err
    assert_mentions(output, "not contain", "signing key")
    assert "secret" not in output
    assert folder.read_signing_key() == OLD


def test_import_warns_a_node_with_files_about_merging_clusters(
    key: Call, folder: DataFolder, file: Path
) -> None:
    assert "another cluster" not in key("import", file, "-D", folder.path, code=Exit.USAGE).err
    repository = open_repository(folder.path)
    put(repository, "/mine", b"1")
    repository.close()
    output = key("import", file, "-D", folder.path, code=Exit.USAGE).err
    assert "1 file" in output
    assert "of both clusters are merged" in output
    assert folder.read_signing_key() == OLD


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_files_created_by_root_belong_to_the_service_user(
    key: Call, file: Path, tmp_path: Path
) -> None:
    made = tmp_path / "state"
    made.mkdir()
    os.chown(made, 4711, 4712)
    key("import", file, "-D", made)
    open_repository(made).close()
    owners = {(path.name, path.stat().st_uid, path.stat().st_gid) for path in made.rglob("*")}
    assert {"signing.key", "lock", "meta.sqlite3", "packs"} <= {name for name, _, _ in owners}
    assert {(user, group) for _, user, group in owners} == {(4711, 4712)}


def test_only_the_original_key_is_restored_without_confirmation(
    key: Call, folder: DataFolder, file: Path, tmp_path: Path
) -> None:
    repository = open_repository(folder.path)
    put(repository, "/mine", b"1")
    assert load_or_create_key(folder, repository) == OLD
    repository.close()
    (folder.path / "signing.key").unlink()
    key("import", file, "-D", folder.path, code=Exit.USAGE)
    assert not folder.has_key
    (tmp_path / "safe.key").write_text(OLD.to_text())
    key("import", tmp_path / "safe.key", "-D", folder.path)
    assert folder.read_signing_key() == OLD


def test_a_missing_signing_key_points_to_the_identity_file(
    aeorsync: Call, folder: DataFolder
) -> None:
    (folder.path / "signing.key").unlink()
    refused = aeorsync("key", "export", "-D", folder.path, "-o", "-", code=Exit.DATA_UNUSABLE)
    assert "identity file" in refused.err
    output = aeorsync("leave", "-D", folder.path, "--yes").out
    assert "identity file" in output
    assert "with ." not in output
