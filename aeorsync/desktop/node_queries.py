"""Asks the node of each connected folder a question now and then, in the background."""

import asyncio
import dataclasses
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future
from pathlib import Path
from typing import TYPE_CHECKING, Final, Generic, TypeVar, cast

from aeorsync.config.roaming import roaming_for
from aeorsync.config.settings import resolve_target
from aeorsync.errors import AeorError
from aeorsync.folder.ledger.registry import StatusRecord
from aeorsync.remote import admin
from aeorsync.runtime import blocking, log
from aeorsync.service.folder_list import ListedFolder
from aeorsync.service.folder_status import ClientState

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.suspensions import SuspensionItem, SuspensionsReply

T = TypeVar("T")
SUSPENSION_INTERVAL_MS: Final = 300_000
_RETRY_INTERVAL_MS: Final = 3_600_000
_TIMEOUT_S: Final = 10
_log = log.get_logger(__name__)


class NodeQueries(Generic[T]):
    """The answers that are known so far. For one thread, which it never blocks."""

    def __init__(self, fetch: Callable[[StatusRecord], T | None], interval_ms: int) -> None:
        """``fetch`` blocks, and returns None if there is no answer for a folder."""
        self._fetch = fetch
        self._interval_ms = interval_ms
        self._answers: dict[Path, T] = {}
        self._next_check: dict[Path, int] = {}
        self._requests: dict[Path, Future[T | None]] = {}

    def update(self, folders: Iterable[ListedFolder], now_ms: int) -> Mapping[Path, T]:
        """Start the requests that are due, and return the answers by local folder."""
        for local in [local for local, request in self._requests.items() if request.done()]:
            try:
                answer = self._requests.pop(local).result()
            except (AeorError, OSError, KeyError, TypeError, ValueError) as error:
                _log.debug("cannot ask the node", folder=local, error=error)
                self._next_check[local] = now_ms + _RETRY_INTERVAL_MS
            else:
                self._answers.pop(local, None)
                self._answers |= {} if answer is None else {local: answer}
        for folder in folders:
            # A paused folder must cause no traffic, and an offline one would get no response.
            is_connected = folder.status.client is ClientState.WATCHING and not folder.status.pause
            if is_connected and now_ms >= self._next_check.get(folder.local, 0):
                self._next_check[folder.local] = now_ms + self._interval_ms
                self._requests[folder.local] = blocking.submit(
                    self._fetch, folder.status.status_record
                )
        return self._answers


def connect(folder: StatusRecord) -> Callable[[str], object] | None:
    """Return a blocking function that gets JSON with a folder's stored login, if it has one."""
    node = dataclasses.replace(
        resolve_target(folder.url, None, profile=folder.profile), is_explicit=False
    )
    if node.key is None:
        return None

    def fetch(path: str) -> object:
        request = admin.request_json(
            node.url,
            node.key,
            "GET",
            path,
            ca_file=node.cluster_ca,
            deadline_s=_TIMEOUT_S,
            roaming=roaming_for(node, "one"),
        )
        return asyncio.run(request)

    return fetch


def fetch_suspensions(folder: StatusRecord) -> "list[JsonOf[SuspensionItem]] | None":
    """Return the suspensions that the stored login of a folder can resume. Blocking."""
    fetch = connect(folder)
    if fetch is None:
        return None
    return cast("JsonOf[SuspensionsReply]", fetch("/auth/suspensions"))["suspensions"]
