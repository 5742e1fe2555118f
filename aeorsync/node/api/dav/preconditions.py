"""Checks a WebDAV write before anything is changed.

the If header is not satisfied                      412
the key lacks permission                            403, or 404 if the path is hidden
the marker file or store of a private folder        403
a new entry in the trash directory of a desktop     403
locked, and the request has no token for the lock   423

The ``If`` header is satisfied if all conditions of one of its lists are (RFC 4918, 10.4). In any
case, its tokens show which locks the client holds.
"""

import re
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from aeorsync.core import paths
from aeorsync.core.auth.access import Op
from aeorsync.core.paths import TreePath, is_inside, to_key
from aeorsync.core.temporary_names import is_desktop_trash
from aeorsync.errors import BadRequestError, ConflictError, DeniedError, PreconditionError
from aeorsync.node.api.dav import resources
from aeorsync.node.api.dav.conflict_copies import find_conflict_copy
from aeorsync.node.api.dav.locks import Locks
from aeorsync.node.api.dav.resources import (
    parse_address,
    parse_dav_path,
    require_any_op,
    to_tree_path,
)
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.tree.private_folders import private_root
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.wire.limits import MAX_HEADER

_IF_TOKEN_PATTERN: Final = re.compile(
    r"\s*(?:(?P<open>\()|(?P<close>\))|(?P<not>[Nn][Oo][Tt])\b"
    r"|<(?P<uri>[^<>\s]*)>|\[(?P<tag>(?:W/)?\"[^\"\]]*\")\])"
)
_IF_END_PATTERN: Final = re.compile(r"\s*\Z")
_MAX_INLINE_IF_LENGTH: Final = 256
"""Maximum length of an If header that is checked without a walk slot."""
_MAX_INLINE_DEPTH: Final = 64
"""Maximum number of path components that are looked up without a walk slot."""


# The If header


class IfCondition(NamedTuple):
    """One condition about a resource."""

    token: str  # the expected lock token; empty for an ETag condition
    tag: str  # the expected ETag, including quotes; empty for a lock condition
    is_negated: bool


class IfConditionList(NamedTuple):
    """Conditions that must all be true."""

    address: str  # the URL of the resource; empty for that of the request
    conditions: tuple[IfCondition, ...]  # at least one


def parse_if(text: str) -> tuple[IfConditionList, ...]:
    """Return the lists of an ``If`` header.

    If: (<urn:uuid:1> ["tag"]) (Not <DAV:no-lock>)        about the path of the request
    If: </dav/a.txt> (<urn:uuid:1>) </dav/b.txt> ([W/"x"])
    """
    _check_if_length(len(text))
    lists: list[IfConditionList] = []
    address, is_negated = "", False
    open_list: list[IfCondition] | None = None
    for part in _if_header_tokens(text):
        kind, value = part.lastgroup, part[part.lastgroup or 0]
        if open_list is None:
            if kind == "uri":
                address = value
            elif kind == "open":
                open_list = []
            else:
                break
        elif kind == "close" and open_list and not is_negated:
            lists.append(IfConditionList(address, tuple(open_list)))
            open_list = None
        elif kind == "not" and not is_negated:
            is_negated = True
        elif kind in {"uri", "tag"}:
            token, tag = (value, "") if kind == "uri" else ("", value)
            open_list.append(IfCondition(token, tag, is_negated))
            is_negated = False
        else:
            break
    else:
        if lists and open_list is None:
            return tuple(lists)
    raise BadRequestError("the If header is malformed")


def _check_if_length(length: int) -> None:
    if length > MAX_HEADER:
        raise BadRequestError(f"the If header has more than {MAX_HEADER} characters")


def _if_header_tokens(text: str) -> Iterator[re.Match[str]]:
    at = 0
    while not _IF_END_PATTERN.match(text, at):
        found = _IF_TOKEN_PATTERN.match(text, at)
        if found is None:
            raise BadRequestError("the If header is malformed")
        yield found
        at = found.end()


# Write checks


async def run_path_lookups[T](call: Call, work: Callable[[], T]) -> T:
    """Run blocking work that looks up a request's paths, such as creating `WritePreconditions`.

    A request with a long If header or very deep paths queues for one of its caller's walk slots.
    """
    headers = call.request.headers
    depth = call.raw_path.count("/") + headers.get("destination", "").count("/")
    if depth > _MAX_INLINE_DEPTH or sum(map(len, headers.getlist("if"))) > _MAX_INLINE_IF_LENGTH:
        # Not `Call.run_queued`, which would consume the body of a PUT.
        return await call.node.limits.walks.run(work, call.memory.owner)
    return await blocking.run(work)


class WritePreconditions:
    """The conditions and the lock tokens of one request. Blocking."""

    def __init__(self, call: Call, view: View) -> None:
        """Resolve the path, and reject the request if its ``If`` header is not satisfied."""
        self._view = view
        self._node = call.node
        self._access = call.caller.access
        self._holder = call.caller.owner
        self._is_recursive = call.request.method in {"DELETE", "MOVE"}
        self._resources_by_url: dict[str, tuple[TreePath, str]] = {}
        self.is_app = "app_path" in call.request.scope  # set for the Nextcloud apps
        requested = parse_dav_path(call.raw_path)
        is_new = call.request.method == "PUT" and not call.headers().keys() & {b"if", b"if-match"}
        self.path = self.target_path(requested) if is_new else self.tree_path(requested)
        self.locks = Locks(call.node, call.caller)
        lines = call.request.headers.getlist("if")  # Finder sends several
        _check_if_length(sum(map(len, lines)))
        lists = [part for line in lines for part in parse_if(line)]
        named = [one for part in lists for one in part.conditions]
        self.lock_tokens = {one.token for one in named if one.token}  # the client's lock tokens
        self.etags = {one.tag for one in named if one.tag and not one.is_negated}
        if lists and not any(
            all(
                self._evaluate_condition(part.address, one) != one.is_negated
                for one in part.conditions
            )
            for part in lists
        ):
            raise PreconditionError("the If header is not satisfied; nothing was changed")

    def tree_path(self, requested: TreePath) -> TreePath:
        """Return the tree path that a client's path refers to."""
        return to_tree_path(self._view, requested, self._access)

    def target_path(self, requested: TreePath) -> TreePath:
        """Return the tree path of a new entry. To an app, another Unicode form is another name."""
        path = self.tree_path(requested)
        if self.is_app and path != requested:
            return paths.join(paths.parent(path), paths.name(requested))
        return path

    def content_path(self) -> TreePath:
        """Return the path that holds the requested content: for a symlink, its target."""
        resource = resources.resource_at(self._view, self.path, self._access)
        return self.path if resource is None else resource.content_path

    def exists(self, path: TreePath) -> bool:
        """Whether an entry or a conflict copy exists at a path."""
        if self._view.is_folder(path) or self._view.live_data(to_key(path)) is not None:
            return True
        return find_conflict_copy(self._node, self._view, path, self._access) is not None

    def require_writable(self, path: TreePath, *ops: Op, is_deep: bool = False) -> None:
        """Reject a change unless the key allows one of ``ops`` and no lock prevents it.

        With ``is_deep``, the path is created or removed with all its contents.
        """
        self.require_permission(path, *ops)
        if Op.CREATE in ops and is_desktop_trash(path):
            raise DeniedError(
                "the trash directories of desktops are not stored. Nothing was changed. Delete the"
                " file instead; the server's own trash keeps it"
            )
        is_new = is_deep or not self.exists(path)
        self.locks.require_unlocked(path, self.lock_tokens, is_new=is_new, is_deep=is_deep)

    def require_permission(self, path: TreePath, *ops: Op) -> None:
        """Reject a path on which the key allows none of the operations, or that is private."""
        require_any_op(self._access, path, *ops)
        if root := private_root(self._view, path):
            raise DeniedError(
                f"{root} is private: only an aeorsync client with its passphrase can change it."
                " Nothing was changed"
            )

    def _evaluate_condition(self, address: str, condition: IfCondition) -> bool:
        if address not in self._resources_by_url:
            self._resources_by_url[address] = self._resolve_resource(address)
        content_path, etag = self._resources_by_url[address]
        if not condition.token:
            return etag == condition.tag
        lock = self.locks.get(condition.token)
        if lock is None:
            return False
        # Finder lists its locks on the files in a folder without saying which file each is for.
        is_for_child = self._is_recursive and not address and is_inside(lock.path, self.path)
        return lock.covers(content_path) or (is_for_child and lock.holder == self._holder)

    def _resolve_resource(self, address: str) -> tuple[TreePath, str]:
        """Return the `content_path` and the ETag, if any, of a condition list's resource."""
        path = self.tree_path(parse_address(address)) if address else self.path
        resource = resources.resource_at(self._view, path, self._access)
        if resource is None:
            return path, ""
        if resource.version is None or resource.is_folder:
            return resource.content_path, ""
        return resource.content_path, resources.dav_etag(resource.version)


def require_parent_folder(draft: Draft, path: TreePath) -> None:
    """Reject a path whose parent is not a folder. WebDAV clients create each folder."""
    above = TreePath(path.rpartition("/")[0])
    visible = draft.live(above) if above else None
    is_folder = not above or (visible is not None and visible.winner.is_folder)
    if not is_folder and not draft.has_inside(to_key(above)):
        raise ConflictError(f"{above} is not a folder; create it first")
