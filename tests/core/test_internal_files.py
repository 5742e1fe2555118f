"""Recognition of aeorsync's own files and directories."""

import pytest

from aeorsync.core import internal_files
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.internal_files import InternalFileKind

KEY = SigningKey(bytes(range(32)))
ROOT_KEY = b"aeor_k_660e8400e29b41d4_" + b"0a" * 32 + b"\n"
SQLITE = b"SQLite format 3\0" + bytes(84)
NODE = {
    "lock": b"",
    "meta.sqlite3": SQLITE,
    "packs": b"",
    "signing.key": KEY.to_file().encode(),
    "ledger.sqlite3": SQLITE,
}


def fail_if_read(name):
    raise AssertionError(name)


def folder(files):
    return internal_files.classify_folder(files, files.__getitem__)


DATA_FOLDERS = {
    "whole": NODE,
    **{f"without {lost}": {k: v for k, v in NODE.items() if k != lost} for lost in NODE},
    "without lock and ledger": {k: NODE[k] for k in ("meta.sqlite3", "packs", "signing.key")},
    "its data was moved": {"meta.sqlite3.moved": SQLITE, "packs": b"", "moved": b""},
    "one of many processes": {"lock": b"", "foreign.sqlite3": SQLITE, "ledger.sqlite3": SQLITE},
    "being made": {"lock": b"", "meta.sqlite3": SQLITE, "meta.sqlite3-wal": b""},
    "emptied, but with its key": NODE | {"meta.sqlite3": b"", "ledger.sqlite3": b""},
}


@pytest.mark.parametrize("files", DATA_FOLDERS.values(), ids=DATA_FOLDERS)
def test_data_folder_is_recognized_in_every_state(files):
    assert folder(files) is InternalFileKind.DATA_FOLDER


def test_a_ledger_is_known_by_names_alone():
    names = ["ledger.sqlite3", "ledger.sqlite3.lock", "note.json", "running"]
    assert internal_files.classify_folder(names, fail_if_read) is InternalFileKind.LEDGER


def test_records_of_a_folder_that_was_refused_before_its_first_pass_are_known():
    note = {"note.json": b'{"local":"/home/ada/films","url":"http://nas:6830","path":"/"}'}
    assert folder(note) is InternalFileKind.LEDGER
    assert folder(note | {"ledger.sqlite3": SQLITE, "running": b""}) is InternalFileKind.LEDGER
    assert folder(note | {"letter.txt": b""}) is None
    assert folder({"note.json": b'{"local":"news"}'}) is None


def test_files_in_user_folders_are_not_read():
    assert (
        internal_files.classify_folder({"notes.txt", "lock", "packs", ".git"}, fail_if_read)
        is None
    )
    assert internal_files.classify_folder(set(), fail_if_read) is None
    assert internal_files.classify_file("notes.txt", fail_if_read) is None


def test_folder_with_matching_names_but_other_content_belongs_to_the_user():
    assert folder({"packs": b"", "signing.key": b"-----BEGIN PGP PRIVATE KEY"}) is None
    assert folder({"packs": b"", "meta.sqlite3": b"just a text"}) is None


@pytest.mark.parametrize(
    ("name", "content", "what"),
    [
        ("signing.key", KEY.to_file().encode(), InternalFileKind.IDENTITY),
        ("signing.key", KEY.to_text().encode(), InternalFileKind.IDENTITY),
        ("signing.key", b"-----BEGIN PRIVATE KEY-----\n", None),
        ("root.key", ROOT_KEY, InternalFileKind.IDENTITY),
        ("root.key", b"-----BEGIN PRIVATE KEY-----\n", None),
        (
            "join.json",
            b'{"address":"http://a","signing_key":"%s"}' % KEY.to_text().encode(),
            "identity",
        ),
        (
            "profiles.json",
            b'{\n  "profiles": {\n    "default": {\n      "url": "http://a"',
            "login",
        ),
        ("profiles.json", b'{"profiles": ["ada", "bob"]}', None),
        ("search.sqlite3", SQLITE, InternalFileKind.CACHE),
        ("search.sqlite3", b"", None),
    ],
)
def test_a_single_file_is_known_by_name_and_content(name, content, what):
    assert internal_files.classify_file(name, lambda _: content) == what


def test_an_identity_file_is_known_under_every_name_and_another_programs_key_is_not_ours():
    identity = b'{\n  "signing_key": "%s",\n  "root_key": {' % KEY.to_text().encode()
    assert internal_files.classify_content(identity) is InternalFileKind.IDENTITY
    assert internal_files.classify_content(KEY.to_file().encode()) is InternalFileKind.IDENTITY
    assert internal_files.classify_content(KEY.to_text().encode() + b"\n") is None
