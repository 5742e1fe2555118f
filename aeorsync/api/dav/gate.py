"""Lets a request of a WebDAV client change something, or refuses it before anything is done.

the If header does not hold                    412
the key may not                                403, or 404 where it may know of nothing
locked, and the request does not show that     423
"""

from aeorsync.api.dav import resources
from aeorsync.api.dav.conditions import Condition, holds, parse_if, tokens
from aeorsync.api.dav.locks import Locks
from aeorsync.api.dav.places import locate, parse_address, parse_place, require
from aeorsync.api.web.endpoint import Call
from aeorsync.core.auth.access import Op
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.versions import Kind
from aeorsync.errors import ConflictError, PreconditionError
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.tree.views import View


class Gate:
    """The conditions and the lock tokens of one request. Blocking."""

    def __init__(self, call: Call, view: View) -> None:
        """Find the path, and refuse the request if its ``If`` header does not hold."""
        self._view = view
        self._access = call.caller.access
        self._holder = call.caller.owner
        self.path = locate(view, parse_place(call.raw_path), self._access)
        self.locks = Locks(call.node.repository, call.node.wall.now_ms())
        text = call.request.headers.get("if")
        lists = () if text is None else parse_if(text)
        self.tokens = tokens(lists)  # those that the client has shown
        if not holds(lists, self._is_true):
            raise PreconditionError("what the If header says does not hold; nothing was changed")

    def find(self, asked: TreePath) -> TreePath:
        """Return the path that the client means by another one."""
        return locate(self._view, asked, self._access)

    def home(self, path: TreePath) -> TreePath:
        """Return where the content of a path is: that of a symlink is where it leads."""
        there = resources.at(self._view, path, self._access)
        return path if there is None else there.home

    def is_there(self, path: TreePath) -> bool:
        """Whether anything is at a path."""
        return self._view.is_folder(path) or self._view.live_data(to_key(path)) is not None

    def require(self, path: TreePath, *ops: Op, is_deep: bool = False) -> None:
        """Refuse a change, unless the key allows one of ``ops`` and no lock is in the way.

        With ``is_deep``, the path comes or goes with all that is in it.
        """
        self.require_right(path, *ops)
        is_new = is_deep or not self.is_there(path)
        self.locks.require(path, self.tokens, self._holder, is_new=is_new, is_deep=is_deep)

    def require_right(self, path: TreePath, *ops: Op) -> None:
        """Refuse a client whose key allows none of some operations at a path."""
        require(self._access, path, *ops)

    def _is_true(self, address: str, condition: Condition) -> bool:
        path = self.find(parse_address(address)) if address else self.path
        if condition.token:
            return self.locks.find(condition.token, self.home(path)) is not None
        there = resources.at(self._view, path, self._access)
        if there is None or there.version is None or there.is_folder:
            return False
        return resources.tag(there.version) == condition.tag


def require_folder_above(draft: Draft, path: TreePath) -> None:
    """Refuse to make something where no folder is: these clients make each folder themselves."""
    above = TreePath(path.rpartition("/")[0])
    sight = draft.live(above) if above else None
    is_folder = not above or (sight is not None and sight.winner.kind == Kind.DIRECTORY)
    if not is_folder and not draft.has_inside(to_key(above)):
        raise ConflictError(f"{above} is no folder; make it first")
