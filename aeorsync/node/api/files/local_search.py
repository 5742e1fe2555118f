"""Runs a search against this node's index.

A caller with rules finds only entries that it may both list and read, and the folders that lead to
them. Hidden entries have no effect on the results, their order, their scores or the pagination.
Indexing progress would reveal hidden changes, so such a caller learns only whether the first
indexing pass has finished.
"""

import sqlite3
from dataclasses import dataclass
from functools import partial
from typing import Final

import msgspec
from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.private.layout import SUFFIX
from aeorsync.errors import BadRequestError
from aeorsync.node.api.files.listing import listing_item
from aeorsync.node.api.request.positions import FeedPositions
from aeorsync.node.api.state.node import Node
from aeorsync.node.search.finder import (
    Finder,
    FoundIn,
    SearchCursor,
    SearchFields,
    SearchMatch,
    SearchQuery,
)
from aeorsync.node.search.ranking import Snippet
from aeorsync.node.search.service import SearchService
from aeorsync.node.search.words import parse_query
from aeorsync.node.storage.tree.private_folders import is_in_private_store
from aeorsync.node.storage.tree.views import Child, View
from aeorsync.runtime.blocking import raise_if_cancelled
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.listings import Item
from aeorsync.wire.responses import UnsearchedNode

MAX_RESULTS: Final = 100
"""Maximum number of results per page."""
DEFAULT_LIMIT: Final = 20
"""The page size if the client sets no limit."""
MAX_LIVE_RESULTS: Final = 1000
"""Maximum number of results of a live search."""


class NodeSearch(RequestBody):
    """A search that another node forwards on behalf of a client.

    Attributes:
        q: The search terms.
        folder: The folder to search in.
        kind: Whether to search names, contents or both.
        limit: Maximum number of results.
        rules: Lists of rules, in the format of API keys. Every list must allow a result. Empty if
            everything is allowed.
    """

    q: str
    folder: str = "/"
    kind: SearchFields = "both"
    limit: int = DEFAULT_LIMIT
    rules: list[list[dict[str, str]]] = []  # noqa: RUF012


class Match(msgspec.Struct, frozen=True):
    """A search result.

    Attributes:
        entry: The entry, as it appears in listings.
        score: Relevance from 0 to 1. With `nodes=all`, the sum of 1 / (60 + rank) over all nodes.
        found_in: Whether the search terms matched the name or the content.
        snippet: An excerpt that shows the match.
    """

    entry: Item
    score: float
    found_in: FoundIn
    snippet: Snippet


class SearchReply(msgspec.Struct, frozen=True):
    """Search results, best match first.

    Attributes:
        items: The results, up to the requested limit.
        next: Cursor for the next page, or null on the last page.
        indexed: Fraction of the files that are indexed, from 0 to 1. A key with rules sees 0 until
            all names and texts have been indexed once, then 1.
        unanswered: Nodes that did not respond. Absent unless all nodes were queried.
    """

    items: list[Match]
    next: str | None
    indexed: float
    unanswered: list[UnsearchedNode] | UnsetType = UNSET


@dataclass(frozen=True, slots=True)
class SearchRequest:
    """The parameters of a search and the caller's permissions."""

    words: str  # the search terms, as entered
    folder: TreePath
    fields: SearchFields  # whether to search names, contents or both
    limit: int  # maximum number of results
    access: Access

    def index_query(self, node: Node) -> SearchQuery:
        """Return the query for the index."""
        return SearchQuery(
            words=parse_query(self.words),
            looks=self.fields,
            folder=to_key(self.folder),
            access=self.access,
            allows=partial(may_find, node, self.access),
        )

    def peer_requests(self) -> list[NodeSearch]:
        """Return the requests for a peer. Each holds one set of rules, as in a device's grant."""
        return [
            NodeSearch(self.words, self.folder, self.fields, self.limit, access.rule_lists)
            for access in self.access.alternatives
        ]


def search_locally(
    node: Node, index: SearchService, request: SearchRequest, after: str | None
) -> SearchReply:
    """Return this node's search results. Blocking.

    ``after`` is ``next`` from the previous page, or None or empty for the first page.
    """
    positions = FeedPositions(node.seal_secret, request.access)
    start = (
        positions.decrypt_value(_cursor_purpose(node), after, SearchCursor)
        if after
        else SearchCursor()
    )
    if start is None:
        raise BadRequestError("after must be a value that this node returned as next")
    page = index.read(partial(_search_page, node, request, request.index_query(node), start))
    items, cursor = page or ([], None)
    return SearchReply(
        items=items,
        next=None if cursor is None else positions.encrypt_value(_cursor_purpose(node), cursor),
        indexed=index.indexed_fraction
        if request.access.is_unrestricted
        else float(index.was_fully_indexed),
    )


def _cursor_purpose(node: Node) -> bytes:
    """Return the encryption purpose of page cursors. Each node has its own index."""
    return b"search %d" % node.member.node_id


def may_find(node: Node, access: Access, key: bytes, found_in: FoundIn) -> bool:
    """Whether a caller may find a path by name or content. Never true in a private store."""
    raise_if_cancelled()
    path = from_key(key)
    if SUFFIX in path:
        with node.repository.view() as view:
            if is_in_private_store(view, path):
                return False
    if access.is_unrestricted:
        return True
    if access.may_read(path) and access.may(path, Op.LIST):
        return True
    if found_in == "content" or not access.may_list(path):
        return False
    with node.repository.view() as view:
        visible = view.visible_at(path)
    return visible is not None and visible.winner.is_folder


def _search_page(
    node: Node,
    request: SearchRequest,
    query: SearchQuery,
    start: SearchCursor,
    index: sqlite3.Connection,
) -> tuple[list[Match], SearchCursor | None]:
    finder = Finder(index, query)
    found, cursor = finder.find_page(start, request.limit)
    with node.repository.view() as view:
        matches = [current_match(node, view, request.access, one, finder) for one in found]
    return [match for match in matches if match is not None], cursor


def current_match(
    node: Node, view: View, access: Access, found: SearchMatch, finder: Finder
) -> Match | None:
    """Return a result with its current entry, or None if it was deleted or has changed."""
    entry = current_item(node, view, from_key(found.key), access)
    if entry is None:
        return None
    if found.text is not None and entry.content_hash != finder.content_hash(found.text).hex():
        return None
    return Match(
        entry=entry,
        score=found.score,
        found_in="name" if found.text is None else "content",
        snippet=finder.snippet(found),
    )


def localize_match(node: Node, view: View, access: Access, match: Match) -> Match | None:
    """Return any node's match with this node's entry, or None if the caller may not find it.

    A lagging peer must not reveal a path or a text that this node has deleted or replaced.
    """
    path = TreePath(match.entry.path)
    if not may_find(node, access, to_key(path), match.found_in):
        return None
    entry = current_item(node, view, path, access)
    if entry is None:
        is_deleted = view.entry_at(path) is not None
        return None if is_deleted else match
    if match.found_in == "content" and entry.content_hash != match.entry.content_hash:
        return None
    return replace(match, entry=entry)


def current_item(node: Node, view: View, path: TreePath, access: Access) -> Item | None:
    """Return the current listing item for a path, or None if there is no entry."""
    entry = view.live_entry(path)
    return (
        None
        if entry is None
        else listing_item(node, Child(path, entry, visible_versions(entry)), access)
    )
