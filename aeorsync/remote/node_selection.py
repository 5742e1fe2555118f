"""Selects the node and the address that a roaming client uses.

The *named* URL is the one in the login or the synced folder. The serial of a certificate
identifies its node, so a node is recognized at any address before a request is sent to it.

    order of candidates    the last good address, that node's local addresses and its others, and
                           then the other nodes
    the preferred node     is the one in use, or used last, because a change costs a full listing.
                           Other nodes are considered `_GRACE_S` after one of them has responded
    before a node is used  ``GET /addresses`` shows whether it accepts the key and what its role
                           is, and refreshes the cache

    the node                                         result
    --------                                         ------
    is the named URL's, with ``named_first``         used
    is too old (`wire.protocol`)                     skipped; last resort for a first connection,
                                                     so that the caller learns why
    rejects the key                                  last resort, so the caller sees the 401
    was named by the user                            used; last resort if removed or leaving
    is removed or filtered, according to the cache   skipped, since it may not know that itself
    has the role ``full``                            used
    has another role, or reports none                skipped; last resort if it is preferred
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from http import HTTPStatus
from typing import Final

import httpx
from msgspec.structs import replace

from aeorsync.core.addresses import is_local_address, is_loopback_url
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.core.auth.serials import Serial
from aeorsync.errors import BadRequestError
from aeorsync.remote.address_cache import (
    MAX_LIST_SIZE,
    AddressCache,
    KnownAddresses,
    Roaming,
    Route,
    parse_address_list,
)
from aeorsync.remote.address_race import AddressRace, Dial
from aeorsync.remote.authority_file import AuthorityFile
from aeorsync.remote.http1 import Http1Connection
from aeorsync.remote.messages import CONNECT_TIMEOUT_S, DEFAULT_HEADERS
from aeorsync.remote.protocol_check import (
    ASK_FOR_NUMBER,
    HEALTH_PATH,
    find_old_version,
    states_supported_number,
)
from aeorsync.remote.trust import OutdatedAuthorityError
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.wire.addresses import (
    ROLE_FILTERED,
    ROLE_FULL,
    ROLE_LEAVING,
    ROLE_REMOVED,
    AddressList,
)

_RACE_TIMEOUT_S: Final = CONNECT_TIMEOUT_S - 0.5
"""Shorter than a request's own timeout, so that the caller learns why the race failed."""
_GRACE_S: Final = 2.0
_SHORT_RACE_S: Final = 3.0
"""Time to look for something better while a node is available."""
_LIST_TIMEOUT_S: Final = 4.0
_MAX_REDIALS: Final = 8
"""Attempts to reach the same node again through an address that may be a load balancer's."""

_log: Final = logging.getLogger(__name__)


class _Verdict(Enum):
    USE = auto()
    LAST_RESORT = auto()
    SKIP = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class _Candidate:
    """A node that has been asked for its address list."""

    node_id: int
    is_named: bool  # whether the user supplied its address, as the named URL or an additional one
    cached_role: str | None  # its role according to the cache, if it is listed there
    status: int | None  # of its response; None if there was none
    roles: dict[int | None, str]  # the role of each node, according to that response


class NodeSelector:
    """The node and address of one client, bound to one event loop. Run one race at a time.

    Attributes:
        node_id: The node in use, or None before the first connection.
        url: The address in use.
        known: The cluster's addresses.
    """

    def __init__(
        self,
        named_url: str,
        authority: AuthorityFile,
        roaming: Roaming,
        dial: Dial,
        get_token: Callable[[], str] | None,
    ) -> None:
        """``authority`` is the CA with which ``dial`` verifies each server."""
        self.node_id: int | None = None
        self.url = named_url
        self.known = KnownAddresses()
        self._named_url = named_url
        self._authority = authority
        self._is_named_only = roaming.nodes == "named"
        self._prefers_named = roaming.nodes in {"named", "named_first"}
        self._keeps_first_node = (
            roaming.nodes in {"one", "named_first"} and not roaming.may_restart
        )
        self._cache: AddressCache | None = None
        if roaming.state is not None:
            self._cache = AddressCache(roaming.state, authority.cache_name)
        self._may_discover = roaming.discovery and not is_loopback_url(named_url)
        self._dial = dial
        self._get_token = get_token
        self._lists: dict[Http1Connection, AddressList] = {}

    @property
    def has_other_nodes(self) -> bool:
        """Whether the client knows another node that it might move to."""
        nodes = set(self.known.nodes_by_url.values()) - {self.node_id}
        return bool(nodes) and self._may_change_node

    @property
    def is_at_other_node(self) -> bool:
        """Whether the node in use is not the one that the named URL leads to."""
        return self.node_id not in {None, self._named_node()}

    @property
    def _may_change_node(self) -> bool:
        return not (self._is_named_only or (self._keeps_first_node and self.node_id is not None))

    async def select(
        self, *, recheck: bool, is_alive_since: Callable[[float], bool]
    ) -> Http1Connection:
        """Race the addresses, record the winner, and return its connection, which may be closed.

        With ``recheck``, the node in use is examined again. ``is_alive_since`` tells whether that
        node has sent data on another connection since a loop time.

        Raises:
            OSError: No usable node responded.
        """
        await self._load_cache()
        preferred = self._preferred_node()
        race = AddressRace(
            self._candidates(preferred),
            partial(self._dial_preferred, preferred),
            self._discover if self._may_discover else None,
        )
        opened: list[Http1Connection] = []
        try:
            winner = await self._find_winner(race, preferred, opened, recheck, is_alive_since)
            if winner is None:
                raise self._failure(race, has_skipped=bool(opened))
            await self._record(winner)
            opened.remove(winner)
        finally:
            race.close()
            self._lists.clear()
            for line in opened:
                line.abort()
        return winner

    async def return_to_local_address(self) -> None:
        """Use a local address of the node in use from now on, if one responds."""
        urls = [url for url in self._urls_of(self.node_id) if is_local_address(url)]
        race = AddressRace(urls, self._dial, self._discover if self._may_discover else None)
        until = loop_time() + _SHORT_RACE_S
        try:
            while line := await race.next_connection(until):
                line.abort()
                if node_of(line) == self.node_id:
                    self.url = line.url  # the next race starts there, and stores it
                    return
        finally:
            race.close()

    # Candidates

    @property
    def _route(self) -> Route:
        return self.known.routes.get(self._named_url, Route())

    def _named_node(self) -> int | None:
        known = self._route.named_node
        return self.known.nodes_by_url.get(self._named_url) if known is None else known

    def _preferred_node(self) -> int | None:
        if self.node_id is not None:
            return self.node_id
        if self._starts_at_named_url() or self._route.last_node is None:
            return self._named_node()
        return self._route.last_node

    def _starts_at_named_url(self) -> bool:
        """Whether the named URL goes first. A node on this machine is always the best one."""
        return self._prefers_named or is_loopback_url(self._named_url)

    def _last_url(self) -> str:
        if self.node_id is not None:
            return self.url
        return (None if self._starts_at_named_url() else self._route.last_url) or self._named_url

    def _urls_of(self, node_id: int | None) -> list[str]:
        urls = [url for url, node in self.known.nodes_by_url.items() if node in {node_id, None}]
        return sorted(urls, key=lambda url: not is_local_address(url))

    def _candidates(self, preferred: int | None) -> list[str]:
        urls = [self._last_url(), *self._urls_of(preferred), self._named_url]
        if preferred is None or self._may_change_node:
            roles = _roles(self.known.published)
            nodes = self.known.nodes_by_url
            urls += sorted(
                nodes,
                key=lambda url: (
                    url not in self.known.tried and roles.get(nodes[url]) != ROLE_FULL,
                    not is_local_address(url),
                ),
            )
        return list(dict.fromkeys(urls))

    async def _dial_preferred(self, preferred: int | None, url: str) -> Http1Connection:
        line = await self._dial(url)
        for _ in range(_MAX_REDIALS if url == self._last_url() else 0):
            if preferred in {None, node_of(line)}:
                break
            line.abort()
            line = await self._dial(url)
        return line

    async def _discover(self) -> list[str]:
        from aeorsync.remote.discovery import discover_nodes  # noqa: PLC0415  # rarely needed

        authority = self._authority
        return await discover_nodes(
            fingerprint(authority.certificate), cluster_name=authority.cluster_name
        )

    # Judging

    async def _find_winner(
        self,
        race: AddressRace,
        preferred: int | None,
        opened: list[Http1Connection],
        recheck: bool,  # noqa: FBT001
        is_alive_since: Callable[[float], bool],
    ) -> Http1Connection | None:
        """Return the connection to use, and add all connections to ``opened``."""
        began = loop_time()
        deadline = grace_ends = began + _RACE_TIMEOUT_S
        others: list[Http1Connection] = []
        judged: set[int] = set()
        last_resort = None
        while True:
            line = await race.next_connection(min(grace_ends, deadline) if others else deadline)
            if line is not None:
                opened.append(line)
            elif not others:
                return last_resort
            elif preferred not in judged and is_alive_since(began):
                others.clear()  # the node in use is slow, but works
                continue
            else:
                line, grace_ends = others.pop(0), began
            node = node_of(line)
            if node == self.node_id and not recheck:
                return line
            if node in judged or not self._is_in_scope(line, preferred):
                continue
            if preferred not in {None, node, *judged} and loop_time() < grace_ends:
                others.append(line)
                grace_ends = min(grace_ends, loop_time() + _GRACE_S)
                continue
            judged.add(node)
            verdict = await self._judge(line, preferred)
            if verdict is _Verdict.USE:
                return line
            if verdict is _Verdict.LAST_RESORT:
                last_resort = line if node == preferred else last_resort or line
                deadline = min(deadline, loop_time() + _SHORT_RACE_S)
                if set(self.known.nodes_by_url.values()) <= judged:
                    return last_resort

    def _is_in_scope(self, line: Http1Connection, preferred: int | None) -> bool:
        is_first_at_named_url = self.node_id is None and line.url == self._named_url
        return self._may_change_node or is_first_at_named_url or preferred in {None, node_of(line)}

    async def _judge(self, line: Http1Connection, preferred: int | None) -> _Verdict:
        """Request a node's address list, and apply the table in the module docstring."""
        node = node_of(line)
        is_node_of_named_url = line.url == self._named_url or node == self._named_node()
        is_named = is_node_of_named_url
        if not is_named and not self._is_named_only:
            is_named = line.url in self.known.tried or node in self.known.tried.values()
        cached_role = _roles(self.known.published).get(node)
        if not is_named and cached_role in {ROLE_REMOVED, ROLE_FILTERED}:
            return _Verdict.SKIP
        status = await self._fetch_list(line)
        roles = _roles(self._lists.get(line))
        if self._is_named_only:
            is_only_node = len(roles) == 1
            return _Verdict.USE if is_named or is_only_node else _Verdict.SKIP
        if self._prefers_named and is_node_of_named_url:
            return _Verdict.USE
        if status is not None and await _is_too_old(line):
            return _Verdict.LAST_RESORT if self.node_id is None else _Verdict.SKIP
        candidate = _Candidate(
            node_id=node,
            is_named=is_named,
            cached_role=cached_role,
            status=status,
            roles=roles,
        )
        return _judge_response(candidate, preferred)

    async def _fetch_list(self, line: Http1Connection) -> int | None:
        """Request a node's address list, and return the status, or None without a response."""
        token = {} if self._get_token is None else {"Authorization": f"Bearer {self._get_token()}"}
        body = await _get(line, "/addresses", token)
        if body is None:
            return None
        if line.status == HTTPStatus.OK:
            try:
                self._lists[line] = parse_address_list(body)
            except BadRequestError as error:
                _log.warning("ignoring the addresses from %s: %s", line.url, error.message)
        return line.status

    def _failure(self, race: AddressRace, *, has_skipped: bool) -> OSError:
        """Return the error of a race, which is mainly that of the named URL."""
        if has_skipped:
            return OSError(None, "only nodes that cannot take its place respond")
        for error in race.errors.values():
            if isinstance(error.__cause__, OutdatedAuthorityError):
                return error
        return race.errors.get(self._named_url) or TimeoutError()

    # The cache

    async def _load_cache(self) -> None:
        """Read the cache again, since other commands add to it."""
        if self._cache is not None:
            stored = await blocking.run(self._cache.read)
            self.known = KnownAddresses(
                stored.published or self.known.published,
                self.known.routes | stored.routes,
                stored.tried,
            )

    async def _record(self, line: Http1Connection) -> None:
        node, published = node_of(line), self._lists.get(line)
        # A node that does not know of its own removal must not overwrite that fact.
        cached = self.known.published
        if cached and cached.node_id != node and _roles(cached).get(node) == ROLE_REMOVED:
            published = None

        def change(known: KnownAddresses) -> KnownAddresses:
            route = known.routes.get(self._named_url, Route())
            if line.url == self._named_url:
                route = replace(route, named_node=node)
            if not self._prefers_named:
                route = replace(route, last_url=line.url, last_node=node)
            if route != known.routes.get(self._named_url):
                known = known.with_route(self._named_url, route)
            return replace(known, published=published or known.published)

        is_unchanged = change(self.known) == self.known and published is None
        self.known = change(self.known)
        if self._cache is not None and not is_unchanged:
            with suppress(OSError):  # the addresses stay in memory
                await blocking.run(self._cache.update, change)
        self.node_id, self.url = node, line.url


async def _get(line: Http1Connection, path: str, fields: dict[str, str]) -> bytes | None:
    """Return the body of a small response, or None without a response."""
    headers = {**DEFAULT_HEADERS, **ASK_FOR_NUMBER, "Accept": "application/json", **fields}
    body = bytearray()
    try:
        async with asyncio.timeout(_LIST_TIMEOUT_S):
            request = httpx.Request("GET", line.url + path, headers=headers)
            await line.send_request(request, None, None)
            async for piece in line.iter_body(None):
                body += piece
                if len(body) > MAX_LIST_SIZE:
                    line.abort()
                    break
    except TimeoutError, httpx.TransportError:
        line.abort()
        return None
    if not line.is_reusable:
        line.abort()
    return bytes(body)


async def _is_too_old(line: Http1Connection) -> bool:
    """Whether the node that has just responded on a connection turns out to be too old."""
    if states_supported_number(httpx.Headers(line.fields)) or not line.is_reusable:
        return False
    health = await _get(line, HEALTH_PATH, {})
    return health is not None and find_old_version(health, httpx.Headers(line.fields)) is not None


def _judge_response(candidate: _Candidate, preferred: int | None) -> _Verdict:
    """Apply the rows of the table in the module docstring that depend on the node's response."""
    if candidate.status == HTTPStatus.UNAUTHORIZED:
        return _Verdict.LAST_RESORT
    role = candidate.roles.get(candidate.node_id, candidate.cached_role)
    if candidate.is_named:
        if candidate.cached_role == ROLE_REMOVED or role in {ROLE_REMOVED, ROLE_LEAVING}:
            return _Verdict.LAST_RESORT
        return _Verdict.USE
    if role == ROLE_FULL and not _may_be_behind_filter(candidate, preferred):
        return _Verdict.USE
    return _Verdict.LAST_RESORT if candidate.node_id == preferred else _Verdict.SKIP


def _may_be_behind_filter(candidate: _Candidate, preferred: int | None) -> bool:
    """Whether a filtered peer connection may separate a node from the preferred one.

    The node's own role does not show this. A filtered node calls itself full, and calls the nodes
    beyond the filter filtered.
    """
    if ROLE_FILTERED not in candidate.roles.values():
        return False
    role_of_preferred = candidate.roles.get(preferred)
    if role_of_preferred == ROLE_FILTERED:
        return True
    # There is a filter somewhere. The node is on this side of it if it calls the preferred node
    # full, or if the cache calls the node itself full.
    return ROLE_FULL not in {role_of_preferred, candidate.cached_role}


def node_of(line: Http1Connection) -> int:
    """Return the ID of the node whose certificate a connection has verified."""
    return Serial.from_int(line.serial or 0).node_id


def _roles(published: AddressList | None) -> dict[int | None, str]:
    return {} if published is None else {one.node_id: one.role for one in published.nodes}
