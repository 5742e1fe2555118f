"""Stores the cluster's notification URL, and what has been sent to it.

    /.aeordb-system/notifications/target.json   {"sealed": base64 of the encrypted `Target`}
    /.aeordb-system/notifications/sent.json     `SentRecord`

Exports and snapshots contain the system namespace, so the target is encrypted with a key that
derives from the signing key. That also keeps an imported archive from choosing the URL. Of
concurrent targets, the newest readable one counts. Concurrent lists of sent troubles are united.
"""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from typing import Final

import msgspec
from blake3 import blake3
from nacl.exceptions import CryptoError
from nacl.secret import Aead

from aeorsync.core.paths import SYSTEM, TreePath, join
from aeorsync.core.versions import contents_of
from aeorsync.errors import DECODE_ERRORS, BadRequestError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.records.record_cache import delete_record, put_record, read_record
from aeorsync.runtime import randomness

_FOLDER: Final = join(SYSTEM, "notifications")
_TARGET: Final = join(_FOLDER, "target.json")
_SENT: Final = join(_FOLDER, "sent.json")
_KEY_CONTEXT: Final = "aeorsync 2027 notification target v1"
_MAX_RECORD_SIZE: Final = 1 << 20


class Target(msgspec.Struct, frozen=True):
    """Where notifications go."""

    url: str  # a secret
    service: str  # the name of its service
    set_at: int  # in milliseconds since the Unix epoch
    node_id: int  # the node whose test message was accepted

    def __repr__(self) -> str:
        return f"Target({self.service})"


class Trouble(msgspec.Struct, frozen=True):
    """An entry of the attention list, in a form that is the same on every node."""

    id: str
    kind: str
    sentence: str  # has no file names
    node_id: int | None = None  # the node that it is about; None for the whole cluster
    seen_by: int | None = None  # set if only that node lists it


class SealedRecord(msgspec.Struct, frozen=True):
    """An encrypted `Target`."""

    sealed: bytes


class SentRecord(msgspec.Struct, frozen=True):
    """What was sent to a target."""

    target_set_at: int  # a new target has been told nothing
    troubles: list[Trouble]  # sent, and not yet reported as fixed


class NotificationRecords:
    """The two records. Blocking and thread-safe."""

    def __init__(self, repository: PlainRepository, seal_secret: bytes) -> None:
        self._repository = repository
        self._cipher = Aead(blake3(seal_secret, derive_key_context=_KEY_CONTEXT).digest())

    def has_target(self) -> bool:
        """Return whether a target is stored, even one that cannot be read."""
        with self._repository.view() as view:
            return view.live_entry(_TARGET) is not None

    def read_target(self) -> Target | None:
        """Return the target; None if there is none, or it was encrypted with another key."""
        targets = []
        for record in self._read_versions(_TARGET, parse_sealed_record):
            try:
                targets.append(parse_target(self._cipher.decrypt(record.sealed)))
            except CryptoError, BadRequestError:
                continue
        return max(targets, key=lambda one: (one.set_at, one.node_id), default=None)

    def set_target(self, target: Target, by: Intent = NODE_INTENT) -> Future[None]:
        """Store a target in place of any other."""
        nonce = randomness.token_bytes(Aead.NONCE_SIZE)
        sealed = bytes(self._cipher.encrypt(msgspec.json.encode(target), nonce=nonce))
        return self._put(_TARGET, SealedRecord(sealed), by)

    def remove_target(self, by: Intent) -> Future[None]:
        """Remove the target, if there is one, and forget what was sent to it."""

        def operation(draft: Draft) -> None:
            delete_record(draft, _TARGET)
            delete_record(draft, _SENT)

        return self._repository.commit(operation, by)

    def read_sent(self, target: Target) -> dict[str, Trouble]:
        """Return the troubles that were sent to a target and not reported as fixed, by id."""
        return {
            trouble.id: trouble
            for record in self._read_versions(_SENT, parse_sent_record)
            if record.target_set_at == target.set_at
            for trouble in record.troubles
        }

    def set_sent(self, target: Target, troubles: Iterable[Trouble]) -> Future[None]:
        """Store the result of `read_sent`."""
        return self._put(_SENT, SentRecord(target.set_at, list(troubles)), NODE_INTENT)

    def _put(self, path: TreePath, record: msgspec.Struct, by: Intent) -> Future[None]:
        repository, data = self._repository, msgspec.json.encode(record)
        return repository.commit(lambda draft: put_record(repository, draft, path, data), by)

    def _read_versions[T](self, path: TreePath, parse: Callable[[bytes], T]) -> Iterator[T]:
        with self._repository.view() as view:
            entry = view.live_entry(path)
        if entry is None:
            return
        for content in contents_of(entry.versions):
            record = read_record(self._repository, content, parse, _MAX_RECORD_SIZE)
            if record is not None:
                yield record


def reencrypt_target(repository: PlainRepository, old_secret: bytes, new_secret: bytes) -> None:
    """Keep the target readable when the signing key is replaced. Repeatable; durable on return."""
    if target := NotificationRecords(repository, old_secret).read_target():
        NotificationRecords(repository, new_secret).set_target(target).result()


def parse_target(data: bytes) -> Target:
    """Parse a decrypted target. Raises `BadRequestError`."""
    return _decode(data, Target)


def parse_sealed_record(data: bytes) -> SealedRecord:
    """Parse ``target.json``, which is untrusted input from a peer. Raises `BadRequestError`."""
    return _decode(data, SealedRecord)


def parse_sent_record(data: bytes) -> SentRecord:
    """Parse ``sent.json``, which is untrusted input from a peer. Raises `BadRequestError`."""
    return _decode(data, SentRecord)


def _decode[T](data: bytes, shape: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=shape)
    except DECODE_ERRORS:
        raise BadRequestError("a record of the notifications cannot be read") from None
