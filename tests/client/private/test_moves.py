"""Point-in-time reads and restores in a private folder follow renames."""

import pytest

from tests.support.library.private_folders import contents, moment


@pytest.fixture
def before(diary, folder):
    for name in ("tax/a", "tax/sub/b", "tax/deleted", "other/a"):
        diary.put(f"{folder}/{name}", name.encode())
    return moment()


@pytest.mark.parametrize("names", [["taxes"], ["between", "deep/taxes"]], ids=["once", "twice"])
def test_restoring_a_renamed_directory_brings_back_its_old_files(diary, folder, before, names):
    diary.delete(f"{folder}/tax/deleted")
    for old, new in zip(["tax", *names], names, strict=False):
        diary.move(f"{folder}/{old}", f"{folder}/{new}")
    taxes = f"{folder}/{names[-1]}"
    diary.put(f"{taxes}/a", b"broken")
    diary.put(f"{taxes}/new", b"new")
    assert diary.read(f"{taxes}/sub/b", at=before) == b"tax/sub/b"
    diary.restore(taxes, at=before)
    files = {path: data for path, data in contents(diary).items() if data}
    restored = {
        f"{names[-1]}/{name}": f"tax/{name}".encode() for name in ("a", "sub/b", "deleted")
    }
    assert files == {"other/a": b"other/a", **restored}
    assert diary.restore(taxes, at=before).changed == 0


def test_a_renamed_file_is_read_and_restored_as_it_was_under_its_old_name(diary, folder, before):
    diary.put(f"{folder}/tax/a", b"edited")
    diary.move(f"{folder}/tax/a", f"{folder}/renamed")
    assert diary.read(f"{folder}/renamed", at=before) == b"tax/a"
    diary.restore(f"{folder}/renamed", at=before)
    assert diary.read(f"{folder}/renamed") == b"tax/a"


def test_new_directory_is_not_mistaken_for_a_deleted_one(diary, folder, before):
    diary.delete(f"{folder}/tax", recursive=True)
    diary.put(f"{folder}/new/a", b"unrelated")
    done = diary.restore(f"{folder}/new", at=before, dry_run=True)
    assert {one.change for one in done.changes} == {"gone"}
