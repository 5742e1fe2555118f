"""Has the data of a node remember its signing key, and lets no other one slip in.

All nodes of a cluster have the same signing key, so the key's fingerprint is the cluster's name.
With another key a node is in another cluster: peers refuse it, and nobody's login works. So a key
is made for new data only, and data goes on with the key that it knows:

    the data                    finds its key    finds another one    finds none
    new, or only imported       takes it         takes it             one is made
    has run before              goes on          refuses              refuses
    has run, is older than this learns it        learns it            refuses

Another key starts once somebody chose it (`choose`): by ``aeorsync key import``, or by joining a
cluster. Where the key lies, in the data folder or in an identity file, makes no difference.
"""

import shlex
from pathlib import Path
from typing import Final

from blake3 import blake3

from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import StartupError
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.data_folder import DATA_UNUSABLE, DataFolder
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.notes import RAW, TEXT, Note, Notes, NoteStore

JOINED: Final = Notes("joined", RAW)
"""The `fingerprint` of the key that this node got, by the address where it joined."""
_NOTED: Final = Note("signing key", "fingerprint", RAW)
"""Local record by which older versions notice that the file in the data folder is missing."""
_NAMES: Final = Note("signing key", "names", TEXT)
"""Local record of the cluster's present and former names."""
_CHOSEN: Final = Note("signing key", "chosen", TEXT)
"""Local record of the key that the next start may have instead."""
_MAX_NAMES: Final = 8


def kept_or_new(folder: DataFolder, repository: Repository) -> SigningKey:
    """Return the signing key in the data folder; make one if the data is new.

    Raises `StartupError` if the key is missing, damaged, or another one than the data had.
    """
    if not folder.has_key:
        if has_run(repository):
            raise folder.missing_key()
        folder.save_signing_key(folder.fresh_key())
    key = folder.kept_key()
    go_on_with(repository, key, folder.path / "signing.key")
    if _NOTED.read(repository) != fingerprint(key):
        _NOTED.write(repository, fingerprint(key))
    return key


def has_run(repository: Repository) -> bool:
    """Whether a node ever ran with this data; files may also come from ``aeorsync import``."""
    # With an identity file, the first release recorded nothing of the key, but had a timetable.
    return any(repository.notes(space) for space in (_NAMES.space, "cron"))


def go_on_with(repository: Repository, key: SigningKey, file: Path) -> None:
    """Have the data remember a key, if it is the one it had, or one that somebody chose.

    Where several processes begin at once with new data, that of the first counts.

    ``file`` is where it was found, for people. Raises `StartupError` if the data had another key;
    nothing was changed.
    """

    def remember(_: Draft) -> None:
        names = _names(repository)
        if names[:1] == [key.fingerprint]:
            return
        if not is_expected(repository, key):
            raise StartupError(
                f"{file} has the signing key {key.fingerprint}, and the data is that of cluster"
                f" {names[0]}; nothing was changed. Put the right file back. Or have the node go"
                f" on with this key, which cuts off logins and peers of {names[0]}, by the same"
                f" -D and --auth: aeorsync key import {shlex.quote(str(file))}",
                DATA_UNUSABLE,
            )
        others = [name for name in names if name != key.fingerprint]
        known = " ".join([key.fingerprint, *others][:_MAX_NAMES])
        _NAMES.write(repository, known)
        _CHOSEN.remove(repository)

    repository.commit(remember, alone=True).result()


def choose(store: NoteStore, key: SigningKey) -> None:
    """Let the next start have this key, whichever the data had; durable on return."""
    _CHOSEN.write(store, key.fingerprint)


def stay_joined(repository: Repository, key: SigningKey) -> None:
    """Have a node that got another key by hand ask for none where it joined with the last one.

    Its settings may name ``--join`` for good. Asked again, that node could give the old key back.
    """
    last = _NOTED.read(repository)
    for address, known in JOINED.all(repository).items():
        if known == last:
            JOINED.at(address).write(repository, fingerprint(key))


def is_expected(store: NoteStore, key: SigningKey) -> bool:
    """Whether the data may go on with this key, wherever the key is kept."""
    names = _names(store)
    if names[:1] in ([], [key.fingerprint]):
        return True
    return _CHOSEN.read(store) == key.fingerprint


def is_last_key(store: NoteStore, key: SigningKey) -> bool:
    """Whether the node is known to have run with this key last."""
    return _names(store)[:1] == [key.fingerprint]


def former_names(store: NoteStore, key: SigningKey) -> tuple[str, ...]:
    """Return the names that the cluster had by other signing keys, latest first."""
    return tuple(name for name in _names(store) if name != key.fingerprint)


def leave_key(folder: DataFolder, repository: Repository) -> SigningKey:
    """Give a node that leaves its cluster a new key, and no former names; durable on return."""
    key = folder.fresh_key()
    # What the data does not know, the next start learns; so this may end between any two lines.
    _NAMES.remove(repository)
    folder.save_signing_key(key)
    _NAMES.write(repository, key.fingerprint)
    _NOTED.write(repository, fingerprint(key))
    return key


def fingerprint(key: SigningKey) -> bytes:
    """Return a hash of a signing key that does not reveal the key."""
    return blake3(key.seed, derive_key_context="aeorsync 2026 key fingerprint").digest()


def _names(store: NoteStore) -> list[str]:
    return (_NAMES.read(store) or "").split()
