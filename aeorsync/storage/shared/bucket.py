"""Calls a bucket, and says what its answers mean.

Only an object's own ``NoSuchKey`` says that it is not there. A 404 without that is the word of
somebody in between, such as a proxy whose server restarts.
"""

import re
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import timedelta
from typing import TYPE_CHECKING, Final

import obstore
from obstore.exceptions import BaseError
from obstore.store import ObjectStore, S3Store

from aeorsync.errors import FullError, UnavailableError
from aeorsync.runtime.concurrency.threads import waiting
from aeorsync.runtime.redact import redact
from aeorsync.storage.shared.sending import AnswerError, send

if TYPE_CHECKING:
    from obstore import ObjectMeta

_MISSING: Final = re.compile(r"<Code>\s*NoSuchKey\s*</Code>|No data in memory found")
"""What a bucket says of an object that it lacks; the second one is in memory, for tests."""
_CERTIFICATE: Final = re.compile(r"InvalidCertificate\(\s*(\w+)")
_ANSWER: Final = re.compile(r"status code: ([45]\d\d[\w ]*)(?:.*?<Code>(\w+)<)?", re.DOTALL)
_REGION: Final = re.compile(r"<Region>([\w-]+)<")
_OTHER_REGION: Final = "incorrectly configured region"
_IN_HOST: Final = (
    "it wants the bucket's name in that of the host: set AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true"
)
_HINTS: Final = {
    "SecondLevelDomainForbidden": _IN_HOST,
    "PathStyleDomainForbidden": _IN_HOST,
    "AuthorizationHeaderMalformed": "it is in another region: name that in AWS_REGION",
    "PermanentRedirect": "it is in another region: name that in AWS_REGION",
    "RequestTimeTooSkewed": "the clock of this machine is wrong: set it",
    "NoSuchBucket": "there is no bucket of this name: look at --s3",
    "InvalidAccessKeyId": "it does not know this key: look at its keys",
    "SignatureDoesNotMatch": "the secret does not belong to the key: look at its keys",
    "AccessDenied": "the key may not do this: look at its rights",
}
_FULL: Final = {"QuotaExceeded", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded"}
"""Codes of a bucket that takes no more."""


_MOST: Final = 64
"""Requests at a time. If the bucket hangs, the others are told so after `_PATIENCE_S`."""
_PATIENCE_S: Final = 1.0
_PAUSES_S: Final = (0.1, 0.5, 2.0)
_BUSY: Final = {429, 500, 502, 503, 504}
_VALID: Final = timedelta(hours=1)


class Bucket:
    """A folder of a bucket. Safe from any thread; whoever asks it holds up nobody else."""

    def __init__(self, objects: ObjectStore) -> None:
        self._objects = objects
        self._pause = threading.Event()  # never set: waiting for it is a pause
        self._places = threading.BoundedSemaphore(_MOST)

    @contextmanager
    def _asking(self) -> Iterator[None]:
        with waiting():
            if not self._places.acquire(timeout=_PATIENCE_S):
                away = UnavailableError(
                    "too many wait for the bucket already; nothing was changed"
                )
                away.retry_after = 1
                raise away
            try:
                yield
            except (BaseError, OSError) as error:
                if isinstance(error, FileNotFoundError) and _MISSING.search(_told(error)):
                    raise
                raise refused(error) from error
            finally:
                self._places.release()

    def put(self, name: str, body: bytes | bytearray) -> None:
        """Store an object; durable on return.

        Raises:
            FullError: The bucket takes no more.
            UnavailableError: It refused, or does not answer.
        """
        with self._asking():
            if isinstance(self._objects, S3Store):
                self._send(self._objects, name, body)
            else:
                obstore.put(self._objects, name, body, use_multipart=False)

    def _send(self, objects: S3Store, name: str, body: bytes | bytearray) -> None:
        """Send an object, again if the server is busy for a moment."""
        for pause_s in (*_PAUSES_S, None):
            try:
                send(obstore.sign(objects, "PUT", name, _VALID), body)
            except (AnswerError, ConnectionError) as error:
                is_busy = not isinstance(error, AnswerError) or error.status in _BUSY
                if pause_s is None or not is_busy:
                    raise
                self._pause.wait(pause_s)
            else:
                return

    def read(self, name: str, at: int, size: int) -> bytes:
        """Return a part of an object; shorter at its end.

        Raises:
            FileNotFoundError: The bucket itself says that it has no such object.
            UnavailableError: It does not answer, or somebody else does.
        """
        with self._asking():
            return bytes(obstore.get_range(self._objects, name, start=at, end=at + size))

    def list(self, folder: str) -> "Iterator[ObjectMeta]":
        """Yield what is told of each object in a folder.

        Raises:
            UnavailableError: The bucket does not answer.
        """
        with self._asking():
            pages = iter(obstore.list(self._objects, prefix=folder))
        while True:
            with self._asking():
                page = next(pages, None)
            if page is None:
                return
            yield from page

    def remove(self, names: Sequence[str]) -> None:
        """Remove objects; those that are gone already are no error.

        Raises:
            UnavailableError: The bucket does not answer.
        """
        with suppress(FileNotFoundError), self._asking():
            obstore.delete(self._objects, list(names))


def refused(error: Exception) -> UnavailableError:
    """Turn an error of a bucket into ours; it says what to do."""
    told = _told(error)
    if _OTHER_REGION in told:
        return UnavailableError(f"the bucket refuses this: {_HINTS['PermanentRedirect']}")
    found = _ANSWER.search(told)
    status, code = found.groups() if found else ("", None)
    if code in _FULL or status.startswith("507"):
        text = ", ".join(filter(None, (status, code)))
        return FullError(f"the bucket is full ({text}); nothing was changed")
    if status.startswith("404") and code is None:
        return UnavailableError(
            "something in front of the bucket answers in its place (404); nothing was lost"
        )
    if status.startswith("4"):
        text = ", ".join(filter(None, (status, code)))
        hint = _HINTS.get(code or "", "look at its name and its keys")
        if region := _REGION.search(told):
            hint = hint.replace("name that in AWS_REGION", f"AWS_REGION={region[1]}")
        return UnavailableError(f"the bucket refuses this ({text}): {hint}; nothing was lost")
    text = redact(told.partition("\n")[0])
    if certificate := _CERTIFICATE.search(str(error)):
        text = (
            f"its certificate is not accepted ({certificate[1]}); if an authority of your own"
            " signed it, name that in SSL_CERT_FILE"
        )
    return UnavailableError(f"the bucket does not answer: {text}; nothing was lost")


def _told(error: Exception) -> str:
    """Return what an error says, without what the library adds for its authors."""
    return str(error).partition("\n\nDebug source:")[0].strip()
