"""Opens a shared store from a node's settings."""

from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

import msgspec
import psycopg
from obstore.store import S3Store
from psycopg.conninfo import conninfo_to_dict, make_conninfo
from psycopg.pq import Conninfo, version

from aeorsync.errors import AeorError, StartupError, UnavailableError
from aeorsync.node.storage.data_folder import CONFIG, DATA_LOCKED, DATA_UNUSABLE
from aeorsync.node.storage.random_ids import first_head, is_store_used, new_node_id
from aeorsync.node.storage.shared.bucket import IDLE_TIMEOUT_S, is_local
from aeorsync.node.storage.shared.store import SharedStore
from aeorsync.node.storage.store.lock import FolderLock, LockedError
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.shared_location import SharedStoreLocation

if TYPE_CHECKING:
    from obstore.store import ClientConfig, S3Credential

_ROOTS: Final = Path("~/.postgresql/root.crt")
"""The default file in which libpq looks for CA certificates."""
_SYSTEM_CA_VERSION: Final = 16_00_00
"""The first libpq version that can use the system's CA certificates."""
_CREDENTIALS_TTL: Final = timedelta(minutes=1)
"""How long credentials from a file are cached before the file is read again."""
_IDLE_TIMEOUT: Final = timedelta(seconds=IDLE_TIMEOUT_S)
_REQUEST_TIMEOUT: Final = timedelta(hours=1)


class _Credentials(msgspec.Struct, frozen=True):
    access_key_id: str
    secret_access_key: str


def open_store(settings: SharedStoreLocation, folder: Path | None) -> SharedStore:
    """Open a store, creating it if it does not exist.

    ``folder`` is locked against other processes. Pass None if this process needs no folder. Raises
    `UnavailableError` if the database or the bucket does not respond, which may be temporary.
    Raises `StartupError` for other failures.
    """
    try:
        lock = None if folder is None else FolderLock(folder)
    except LockedError as error:
        raise StartupError(error.message, DATA_LOCKED) from error
    try:
        packs, head = create_bucket_client(settings), first_head(new_node_id())
        conninfo, closed = (
            _with_tls_verification(settings.postgres),
            lock.release if lock else _release_no_lock,
        )
        store = SharedStore(conninfo, packs, head, SystemClock(), closed)
        if folder is None and is_store_used(store):
            # The data is being moved. With the wrong bucket folder, all chunks would look damaged.
            try:
                store.require_own_bucket()
            except AeorError:
                store.close()
                raise
    except psycopg.ProgrammingError as error:
        raise StartupError(f"--postgres: {str(error).strip()}", CONFIG) from error
    except UnavailableError:
        raise  # so that a service manager restarts this process
    except AeorError as error:
        raise StartupError(error.message, DATA_UNUSABLE) from error
    return store


def _release_no_lock() -> None:
    """Do nothing, because there is no lock to release."""


def _with_tls_verification(conninfo: str) -> str:
    """Return a connection string that verifies the server's name, unless it is local."""
    # Environment variables such as PGHOST and PGSERVICE also apply.
    usual = {one.keyword.decode(): (one.val or b"").decode() for one in Conninfo.get_defaults()}
    given = usual | {"sslmode": ""} | conninfo_to_dict(conninfo)
    hosts = f"{given['host'] or ''},{given['hostaddr'] or ''}".split(",")
    is_here = all(not host or host.startswith("/") or is_local(host) for host in hosts)
    if is_here and not given["service"]:
        return conninfo
    own = {"sslmode": given["sslmode"] or "verify-full"}
    has_roots = bool(given.get("sslrootcert")) or _ROOTS.expanduser().exists()
    if own["sslmode"] == "verify-full" and not has_roots and version() >= _SYSTEM_CA_VERSION:
        own["sslrootcert"] = "system"  # otherwise libpq uses only the file
    return make_conninfo(conninfo, **own)


def create_bucket_client(settings: SharedStoreLocation) -> S3Store:
    """Return a client for the bucket, without sending any request.

    Raises `StartupError` if the credentials file cannot be read.
    """
    keys: dict[str, Any] = {}
    if settings.keys is not None:
        keys = {"access_key_id": settings.keys[0], "secret_access_key": settings.keys[1]}
    elif settings.credentials is not None:
        _read_credentials(settings.credentials)
        keys = {"credential_provider": partial(_provide_credentials, settings.credentials)}
    endpoint = settings.endpoint
    if settings.is_virtual_hosted:
        endpoint = endpoint.replace("://", f"://{settings.bucket}.", 1)
    return S3Store(
        settings.bucket,
        prefix=settings.prefix or None,
        endpoint=endpoint,
        region=settings.region,
        virtual_hosted_style_request=settings.is_virtual_hosted,
        unsigned_payload=True,  # TLS protects the bytes, and each chunk has its hash
        client_options={
            "allow_http": endpoint.startswith("http:"),
            "read_timeout": _IDLE_TIMEOUT,
            "timeout": _REQUEST_TIMEOUT,
            **_without_proxy(endpoint),
        },
        retry_config={"retry_timeout": _IDLE_TIMEOUT},
        **keys,
    )


def _without_proxy(endpoint: str) -> ClientConfig:
    """Return options that bypass environment proxies, which cannot reach a local host."""
    host = urlsplit(endpoint).hostname or ""
    if not is_local(host):
        return {}
    # An explicit proxy overrides those of the environment, and the host is excluded from it.
    return {"proxy_url": endpoint, "proxy_excludes": host}


def _provide_credentials(path: Path) -> S3Credential:
    """Return the credentials from a file, which may be replaced while the node runs."""
    keys = _read_credentials(path)
    return {
        "access_key_id": keys.access_key_id,
        "secret_access_key": keys.secret_access_key,
        "expires_at": datetime.now(UTC) + _CREDENTIALS_TTL,
    }


def _read_credentials(path: Path) -> _Credentials:
    try:
        return msgspec.json.decode(path.read_bytes(), type=_Credentials)
    except OSError as error:
        text = f"the credentials of the bucket cannot be read: {path}: {error.strerror}"
        raise StartupError(text, CONFIG) from error
    except msgspec.MsgspecError as error:
        text = f"{path} needs access_key_id and secret_access_key, in JSON"
        raise StartupError(text, CONFIG) from error
