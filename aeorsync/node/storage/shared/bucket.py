"""Sends requests to an S3 bucket and interprets the responses.

Only a ``NoSuchKey`` error proves that an object is missing. A 404 without that code comes from an
intermediary, such as a proxy whose backend is restarting.
"""

import http.client
import re
import ssl
import threading
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import timedelta
from functools import cache
from http import HTTPStatus
from typing import TYPE_CHECKING, Final
from urllib.parse import SplitResult, unquote, urlsplit
from urllib.request import getproxies_environment, proxy_bypass_environment  # type: ignore[attr-defined]

import obstore
from obstore.exceptions import BaseError
from obstore.store import ObjectStore, S3Store

from aeorsync.errors import DiskFullError, UnavailableError
from aeorsync.runtime.concurrency.threads import waiting_for_remote
from aeorsync.runtime.redact import redact
from aeorsync.system import network

if TYPE_CHECKING:
    from obstore import ObjectMeta

_MISSING: Final = re.compile(r"<Code>\s*NoSuchKey\s*</Code>|No data in memory found")
"""Matches the error for a missing object. The second form is from the in-memory test store."""
_CERTIFICATE: Final = re.compile(r"InvalidCertificate\(\s*(\w+)")
_ERROR_STATUS: Final = re.compile(r"status code: ([45]\d\d[\w ]*)(?:.*?<Code>(\w+)<)?", re.DOTALL)
_REGION: Final = re.compile(r"<Region>([\w-]+)<")
_OTHER_REGION: Final = "incorrectly configured region"
_IN_HOST: Final = (
    "the bucket name must be part of the host name: set AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true"
)
_HINTS: Final = {
    "SecondLevelDomainForbidden": _IN_HOST,
    "PathStyleDomainForbidden": _IN_HOST,
    "AuthorizationHeaderMalformed": "the bucket is in another region: set AWS_REGION",
    "PermanentRedirect": "the bucket is in another region: set AWS_REGION",
    "RequestTimeTooSkewed": "the clock of this machine is wrong: correct it",
    "NoSuchBucket": "there is no bucket with this name: check --s3",
    "InvalidAccessKeyId": "the access key is unknown: check the credentials",
    "SignatureDoesNotMatch": "the secret does not match the access key: check the credentials",
    "AccessDenied": "the access key may not do this: check its permissions",
}
_FULL: Final = {"QuotaExceeded", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded"}
"""Error codes that mean the bucket is full."""


_MAX_REQUESTS: Final = 64
"""Maximum number of concurrent requests. Further requests fail after waiting `_SLOT_TIMEOUT_S`."""
_SLOT_TIMEOUT_S: Final = 1.0
_RETRY_DELAYS_S: Final = (0.1, 0.5, 2.0)
_BUSY: Final = {429, 500, 502, 503, 504}
_PRESIGN_LIFETIME: Final = timedelta(hours=1)


IDLE_TIMEOUT_S: Final = 20.0
_SLICE: Final = 256 << 10
_MAX_ERROR_BYTES: Final = 4096
_LOCAL: Final = {"localhost", "127.0.0.1", "::1"}


class Bucket:
    """A prefix in a bucket. Thread-safe, and a waiting caller does not block others."""

    def __init__(self, objects: ObjectStore) -> None:
        self._objects = objects
        self._pause = threading.Event()  # never set; used only to sleep
        self._slots = threading.BoundedSemaphore(_MAX_REQUESTS)

    @contextmanager
    def _request_slot(self) -> Iterator[None]:
        with waiting_for_remote():
            if not self._slots.acquire(timeout=_SLOT_TIMEOUT_S):
                busy = UnavailableError(
                    "too many requests are waiting for the bucket; nothing was changed"
                )
                busy.retry_after = 1
                raise busy
            try:
                yield
            except (BaseError, OSError) as error:
                if isinstance(error, FileNotFoundError) and _MISSING.search(_error_message(error)):
                    raise
                raise translate_bucket_error(error) from error
            finally:
                self._slots.release()

    def put(self, name: str, body: bytes | bytearray) -> None:
        """Store an object durably.

        Raises `DiskFullError` if the bucket is full, and `UnavailableError` if the bucket rejects
        the request or does not respond.
        """
        with self._request_slot():
            if isinstance(self._objects, S3Store):
                self._put_with_retries(self._objects, name, body)
            else:
                obstore.put(self._objects, name, body, use_multipart=False)

    def _put_with_retries(self, objects: S3Store, name: str, body: bytes | bytearray) -> None:
        """Upload an object, retrying if the server is temporarily busy."""
        for pause_s in (*_RETRY_DELAYS_S, None):
            try:
                put_presigned(obstore.sign(objects, "PUT", name, _PRESIGN_LIFETIME), body)
            except (UploadRejectedError, ConnectionError) as error:
                is_busy = not isinstance(error, UploadRejectedError) or error.status in _BUSY
                if pause_s is None or not is_busy:
                    raise
                self._pause.wait(pause_s)
            else:
                return

    def read(self, name: str, at: int, size: int) -> bytes:
        """Return a byte range of an object, truncated at the end of the object.

        Raises `FileNotFoundError` if the bucket itself reports that the object is missing. Raises
        `UnavailableError` if the bucket does not respond or an intermediary responds instead.
        """
        with self._request_slot():
            return bytes(obstore.get_range(self._objects, name, start=at, end=at + size))

    def list(self, folder: str) -> Iterator[ObjectMeta]:
        """Yield the metadata of each object in a folder."""
        with self._request_slot():
            pages = iter(obstore.list(self._objects, prefix=folder))
        while True:
            with self._request_slot():
                page = next(pages, None)
            if page is None:
                return
            yield from page

    def remove(self, names: Sequence[str]) -> None:
        """Delete objects, ignoring those that no longer exist."""
        with suppress(FileNotFoundError), self._request_slot():
            obstore.delete(self._objects, list(names))


def translate_bucket_error(error: Exception) -> UnavailableError:
    """Convert a bucket error into an `UnavailableError` that suggests a remedy."""
    message = _error_message(error)
    if _OTHER_REGION in message:
        return UnavailableError(f"the bucket rejected the request: {_HINTS['PermanentRedirect']}")
    found = _ERROR_STATUS.search(message)
    status, code = found.groups() if found else ("", None)
    if code in _FULL or status.startswith("507"):
        text = ", ".join(filter(None, (status, code)))
        return DiskFullError(f"the bucket is full ({text}); nothing was changed")
    if status.startswith("404") and code is None:
        return UnavailableError(
            "a proxy or gateway responded instead of the bucket (404); nothing was lost"
        )
    if status.startswith("4"):
        text = ", ".join(filter(None, (status, code)))
        hint = _HINTS.get(code or "", "check the bucket name and the credentials")
        if region := _REGION.search(message):
            hint = hint.replace("set AWS_REGION", f"AWS_REGION={region[1]}")
        return UnavailableError(
            f"the bucket rejected the request ({text}): {hint}; nothing was lost"
        )
    text = redact(message.partition("\n")[0])
    if certificate := _CERTIFICATE.search(str(error)):
        text = (
            f"its certificate is not accepted ({certificate[1]}); if your own certificate "
            "authority signed it, set SSL_CERT_FILE to the CA certificate"
        )
    return UnavailableError(f"the bucket does not respond: {text}; nothing was lost")


def _error_message(error: Exception) -> str:
    """Return an error's message without the library's debug details."""
    return str(error).partition("\n\nDebug source:")[0].strip()


class UploadRejectedError(OSError):
    """The server rejected an upload with an HTTP error response."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"Server returned non-2xx status code: {status} {text}")
        self.status = status


def put_presigned(url: str, body: bytes | bytearray) -> None:
    """Upload an object durably to a presigned URL.

    The S3 library's timeout covers a whole request. A timeout long enough to upload a pack over a
    slow connection would be far too long for a server that hangs. The library therefore only signs
    the URL, and this function uses an inactivity timeout.

    Raises `UploadRejectedError` if the server rejects the object, and `OSError` if the server does
    not respond or accepts no data for `IDLE_TIMEOUT_S`.
    """
    url_parts = urlsplit(url)
    connection, target, fields = _prepare_connection(url_parts)
    try:
        connection.putrequest("PUT", target, skip_accept_encoding=True)
        for name, value in {**fields, "Content-Length": str(len(body))}.items():
            connection.putheader(name, value)
        connection.endheaders()
        try:
            view = memoryview(body)
            for at in range(0, len(view), _SLICE):
                connection.send(view[at : at + _SLICE])
            # A response ends the wait early, except over TLS, where other records may come first.
            is_plain = not isinstance(connection.sock, ssl.SSLSocket)
            network.wait_until_sent(connection.sock, IDLE_TIMEOUT_S, ends_on_data=is_plain)
        except BrokenPipeError, ConnectionResetError:
            pass  # the server may send its rejection before the body is complete
        response = connection.getresponse()
        message = response.read(_MAX_ERROR_BYTES).decode("utf-8", "replace")
    except http.client.HTTPException as error:
        raise OSError(f"the server sent an invalid response: {error!r}") from error
    finally:
        connection.close()
    if not HTTPStatus.OK <= response.status < HTTPStatus.MULTIPLE_CHOICES:
        raise UploadRejectedError(response.status, f"{response.reason}: {message}")


def is_local(host: str) -> bool:
    """Return whether a host is loopback, which no proxy or eavesdropper can reach."""
    return host in _LOCAL or host.startswith("127.")


def _prepare_connection(
    url_parts: SplitResult,
) -> tuple[http.client.HTTPConnection, str, dict[str, str]]:
    """Return the connection, request target and extra headers, using a proxy if set."""
    host, is_secure = url_parts.hostname or "", url_parts.scheme == "https"
    target = f"{url_parts.path}?{url_parts.query}"
    proxies = getproxies_environment()
    text = proxies.get(url_parts.scheme) or proxies.get("all")
    if not text or is_local(host) or proxy_bypass_environment(host, proxies):
        return _make_http_connection(host, url_parts.port, is_secure=is_secure), target, {}
    proxy = urlsplit(text if "://" in text else f"http://{text}")
    fields = {}
    if proxy.username:
        pair = f"{unquote(proxy.username)}:{unquote(proxy.password or '')}"
        fields["Proxy-Authorization"] = f"Basic {b64encode(pair.encode()).decode()}"
    connection = _make_http_connection(proxy.hostname or "", proxy.port, is_secure=is_secure)
    if not is_secure:
        return connection, url_parts.geturl(), fields
    connection.set_tunnel(host, url_parts.port or 443, fields)
    return connection, target, {}


def _make_http_connection(
    host: str, port: int | None, *, is_secure: bool
) -> http.client.HTTPConnection:
    if is_secure:
        return http.client.HTTPSConnection(
            host, port, timeout=IDLE_TIMEOUT_S, context=_ssl_context()
        )
    return http.client.HTTPConnection(host, port, timeout=IDLE_TIMEOUT_S)


@cache
def _ssl_context() -> ssl.SSLContext:
    context = ssl.create_default_context()
    # Some private CA certificates lack fields that newer Python versions require.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
