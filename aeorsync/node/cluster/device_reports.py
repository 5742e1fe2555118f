"""The latest report about each folder of each sync client (`wire.device_reports`).

Reports are held in memory and never committed. Nodes exchange them directly
(`cluster.safety.exchange`). A copy is saved as a local record, so that the last contact
survives a restart:

    a folder is new, or starts or stops needing attention    at most once a minute
    its state changes in another way                         within an hour
    a client only repeats its state                          once a day
    an app only makes contact again                          with the next save
    the node stops                                           immediately
"""

import asyncio
import math
from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Final
from uuid import UUID

import msgspec
from msgspec.structs import replace

from aeorsync.core.schedule import maintenance_day
from aeorsync.errors import DECODE_ERRORS, AeorError, BadRequestError
from aeorsync.node.cluster.peers.scope import PeerScope
from aeorsync.node.storage.store.local_records import RAW, LocalRecord, LocalRecordStore
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger
from aeorsync.wire.device_reports import (
    APP_CONTACT,
    MAX_PAGE_REPORTS,
    REPORT_LIFETIME_S,
    Cause,
    FolderReport,
    ReceivedReport,
    SyncState,
)

MAX_REPORTS: Final = 2048
"""Beyond this number, the account that has the most reports loses its oldest."""
_SAVE_CHECK_S: Final = 2.0
_URGENT_SAVE_INTERVAL_S: Final = 60.0
_SAVE_INTERVAL_S: Final = 3600.0
_MAX_AGE_MS: Final = 2**42
_SAVED: Final = LocalRecord("device-reports", "all", RAW)
_log = get_logger(__name__)

type _FolderKey = tuple[UUID | None, UUID, str, str]
"""The ids of a key, its user, a client and a folder."""


@dataclass(frozen=True, slots=True)
class Now:
    """One reading of both clocks, in milliseconds."""

    wall_ms: int
    monotonic_ms: int

    @classmethod
    def read(cls, clock: WallClock) -> Now:
        """Return the current time."""
        return cls(clock.now_ms(), int(clock.monotonic() * 1000))


@dataclass(frozen=True, slots=True)
class HeldReport:
    """A report in this node's table."""

    received: ReceivedReport
    added: Now
    revision: int
    # This node's feed position when the report arrived; None if it is from before a restart.
    seq: int | None
    via: int | None  # the node that relayed it

    @property
    def report(self) -> FolderReport:
        """The report as the client sent it."""
        return self.received.report

    def at(self, now: Now) -> ReceivedReport:
        """Return the report with its current ages."""
        # The wall clock may be set back, and the monotonic clock stops while the machine sleeps.
        held_ms = max(
            now.wall_ms - self.added.wall_ms, now.monotonic_ms - self.added.monotonic_ms, 0
        )
        return _aged(self.received, held_ms)

    def is_recent(self, now: Now) -> bool:
        """Whether the report is young enough to describe the present."""
        return self.at(now).age_ms < REPORT_LIFETIME_S * 1000


class SavedReports(msgspec.Struct, frozen=True):
    """The local record of the table."""

    saved_at: int
    reports: list[ReceivedReport]


def parse_saved_reports(data: bytes) -> SavedReports:
    """Parse the local record. Raises `BadRequestError` if it is unreadable."""
    try:
        return msgspec.json.decode(data, type=SavedReports)
    except DECODE_ERRORS as error:
        raise BadRequestError(f"the saved device reports cannot be read: {error}") from error


class DeviceReports:
    """The table of reports. Used on a single event loop, except for `all`.

    Attributes:
        table_id: A random id. Revisions are comparable only within one table.
        revision: The number of reports that were added so far.
        listeners: The events that are set when a report is added.
    """

    def __init__(self) -> None:
        self.table_id = randomness.token_hex(8)
        self.revision = 0
        self.listeners: set[asyncio.Event] = set()
        self._reports: dict[_FolderKey, HeldReport] = {}  # ordered by revision
        self._saved_revision = 0
        self._revision_to_save = 0
        self._saved_at_s = -math.inf
        self._is_save_urgent = False

    def all(self) -> list[HeldReport]:
        """Return all reports. Safe from any thread."""
        return list(self._reports.copy().values())

    def add(
        self, received: ReceivedReport, now: Now, seq: int | None, via: int | None = None
    ) -> None:
        """Add a report, unless the table has the same or a later one about its folder."""
        report = received.report
        key = received.key_id, received.user_id, report.client_id, report.folder_id
        ages = [received.in_sync_age_ms]
        if report.state is SyncState.IN_SYNC:
            ages.append(received.age_ms)
        before = None
        if (held := self._reports.get(key)) is not None:
            before = held.at(now)
            if not _is_later(received, before):
                return
            ages.append(before.in_sync_age_ms)
            del self._reports[key]
        in_sync_age_ms = min((age for age in ages if age is not None), default=None)
        self.revision += 1
        self._reports[key] = HeldReport(
            replace(received, in_sync_age_ms=in_sync_age_ms), now, self.revision, seq, via
        )
        self._is_save_urgent |= before is None or _obstacle(before.report) != _obstacle(report)
        if held is None or (report.cause != APP_CONTACT and _is_news(report, held, now)):
            self._revision_to_save = self.revision
        if len(self._reports) > MAX_REPORTS:
            self._evict_one(now)
        for listener in self.listeners:
            listener.set()

    def forget_obsolete(self, latest: ReceivedReport, known: Collection[str], now: Now) -> None:
        """Mark the folders that the sender of a report no longer syncs as forgotten.

        ``known`` are the ids of the folders that it has records of.
        """
        for held in self.all():
            is_running = held.is_recent(now) and not held.report.is_final
            is_listed = held.report.cause != Cause.FORGOTTEN
            if is_listed and not is_running and _is_obsolete(held.received, latest, known):
                forgotten = replace(
                    held.report,
                    state=SyncState.STOPPED,
                    cause=Cause.FORGOTTEN.value,
                    run_id=randomness.token_hex(8),
                    is_final=True,
                )
                self.add(replace(held.at(now), report=forgotten, age_ms=0), now, None)

    def page_after(
        self, revision: int, now: Now, peer_id: int | None, scope: PeerScope
    ) -> tuple[list[ReceivedReport], int]:
        """Return the next reports for a peer, and the revision at which the page ends.

        The page has only reports about paths in the peer's ``scope``.
        """
        page: list[ReceivedReport] = []
        if revision >= self.revision:
            return page, self.revision
        for held in self._reports.values():
            # A peer that starts from the beginning may have lost what it once relayed.
            is_echo = revision and peer_id is not None and held.via == peer_id
            if held.revision <= revision or is_echo:
                continue
            if scope.is_everything or scope.filter.passes(held.report.path):
                page.append(held.at(now))
                if len(page) == MAX_PAGE_REPORTS:
                    return page, held.revision
        return page, self.revision

    def add_relayed(
        self, reports: Iterable[ReceivedReport], now: Now, seq: int, peer_id: int | None
    ) -> None:
        """Add the reports that another node sent."""
        for received in reports:
            self.add(received, now, seq, peer_id)

    def _evict_one(self, now: Now) -> None:
        counts = Counter(held.received.account_id for held in self._reports.values())
        ((largest, _),) = counts.most_common(1)
        owned = [key for key, held in self._reports.items() if held.received.account_id == largest]
        del self._reports[max(owned, key=lambda key: self._reports[key].at(now).age_ms)]

    # The saved copy

    async def persist(self, store: LocalRecordStore, clock: WallClock) -> None:
        """Load the saved reports, and save the table when that is due and when cancelled."""
        await self.load(store, clock)
        try:
            while True:
                await asyncio.sleep(_SAVE_CHECK_S)
                await self.save_if_due(store, clock)
        finally:
            await self.save(store, clock)

    async def load(self, store: LocalRecordStore, clock: WallClock) -> None:
        """Add the saved reports. An unreadable record is ignored."""
        try:
            if (data := await blocking.run(_SAVED.read, store)) is None:
                return
            saved = parse_saved_reports(data)
        except AeorError as error:
            _log.warning("saved device reports were ignored", reason=error.message)
            return
        now, was_empty = Now.read(clock), not self._reports
        for received in saved.reports:
            self.add(_aged(received, max(0, now.wall_ms - saved.saved_at)), now, None)
        if was_empty:
            self._saved_revision, self._is_save_urgent = self.revision, False

    async def save_if_due(self, store: LocalRecordStore, clock: WallClock) -> None:
        """Save the table if the schedule in the module docstring requires it."""
        interval_s = _URGENT_SAVE_INTERVAL_S if self._is_save_urgent else _SAVE_INTERVAL_S
        has_news = self._revision_to_save > self._saved_revision
        if has_news and clock.monotonic() - self._saved_at_s >= interval_s:
            await self.save(store, clock)

    async def save(self, store: LocalRecordStore, clock: WallClock) -> None:
        """Save the table if it has changed. A failure is only logged."""
        if self._saved_revision == self.revision:
            return
        now, revision = Now.read(clock), self.revision
        data = msgspec.json.encode(SavedReports(now.wall_ms, [one.at(now) for one in self.all()]))
        self._saved_at_s, self._is_save_urgent = clock.monotonic(), False
        try:
            await blocking.run_shielded(_SAVED.write, store, data)
        except AeorError as error:
            _log.warning("device reports could not be saved", reason=error.message)
        else:
            self._saved_revision = revision


def _aged(received: ReceivedReport, elapsed_ms: int) -> ReceivedReport:
    """Return a report as it is some time later."""
    in_sync_ms = received.in_sync_age_ms
    return replace(
        received,
        age_ms=min(received.age_ms + elapsed_ms, _MAX_AGE_MS),
        in_sync_age_ms=None if in_sync_ms is None else min(in_sync_ms + elapsed_ms, _MAX_AGE_MS),
    )


def _is_later(new: ReceivedReport, old: ReceivedReport) -> bool:
    """Whether a report replaces another one about the same folder."""
    if new.report.run_id == old.report.run_id:
        return new.report.sequence > old.report.sequence
    return new.age_ms <= old.age_ms


def _is_news(report: FolderReport, held: HeldReport, now: Now) -> bool:
    """Whether a report is worth waking the disk for."""
    is_new_day = maintenance_day(now.wall_ms) != maintenance_day(held.added.wall_ms)
    return is_new_day or (report.state, report.cause) != (held.report.state, held.report.cause)


def _obstacle(report: FolderReport) -> str:
    """Return the cause that keeps a folder from syncing; empty if there is none."""
    return "" if report.state in {SyncState.IN_SYNC, SyncState.SYNCING} else report.cause


def _is_obsolete(old: ReceivedReport, latest: ReceivedReport, known: Collection[str]) -> bool:
    """Whether the latest report of a computer shows that an old one no longer applies."""
    if old.report.client_id != latest.report.client_id:
        # The computer has lost its state directory, and with it its id.
        return (old.key_id, old.user_id, old.report.name, old.report.path) == (
            latest.key_id,
            latest.user_id,
            latest.report.name,
            latest.report.path,
        )
    if old.report.folder_id == latest.report.folder_id:
        return old.user_id == latest.user_id and old.key_id != latest.key_id
    return old.key_id == latest.key_id and old.report.folder_id not in known
