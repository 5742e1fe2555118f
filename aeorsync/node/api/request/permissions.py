"""Enforces the rules of callers. Handlers call these checks before they read anything.

    permissions.require(call, path, Op.READ)      one operation on a path
    permissions.require_enter(call, path)         listing a folder
    permissions.require_any(call, path, ops)      at least one of several operations
    permissions.reject_peer(call, "cannot …")     an action for people, never for other nodes

`core.auth.access` defines the meaning of rules. `storage.changes.permissions` checks again in the
writer thread, which knows whether a write creates or updates.

*A hidden path looks like a missing path*, byte for byte. A handler therefore checks permissions
before it does anything that depends on the entry, and raises the same error for both cases.

Paths come from `Call.path` or `paths.parse`, decoded once and normalized. The target of a symlink
is checked separately.
"""

from collections.abc import Iterable

from aeorsync.core.auth.access import Access, Op, not_found_error
from aeorsync.core.paths import ROOT, TreePath, from_key
from aeorsync.core.versions import Kind
from aeorsync.errors import DeniedError
from aeorsync.node.api.request.positions import FeedPositions
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.changes.permissions import refusal_error
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime.blocking import raise_if_cancelled

_ANCESTOR_FLAGS = "rl"


def require(call: Call, path: TreePath, op: Op, text: str | None = None) -> None:
    """Reject a caller that may not perform an operation on a path.

    ``text`` is the handler's message for a missing path, if it differs from that of
    `not_found_error`.
    """
    require_any(call, path, (op,), text)


def require_any(call: Call, path: TreePath, ops: Iterable[Op], text: str | None = None) -> None:
    """Reject a caller that may perform none of the operations on a path; see `require`."""
    access = call.caller.access
    if access.is_unrestricted or any(access.may(path, op) for op in ops):
        return
    raise refusal_error(access, path, text)


def reject_peer(call: Call, reason: str) -> None:
    """Reject a peer's request for an action reserved for people, unless auth is disabled.

    ``reason`` is part of the error message, such as "cannot change roles".
    """
    if call.caller.is_peer and not call.node.is_auth_disabled:
        raise DeniedError(f"a token with scope sync {reason}; use a root key")


def reject_administrator(call: Call, action: str) -> None:
    """Reject a login for an action that hands over the cluster's key or its accounts.

    Revoking a stolen login could not undo such an action. Choosing an address that the node calls
    as a peer is one: the first request already carries a peer token, which can write a root key.
    """
    if call.caller.login:
        raise DeniedError(
            f"only a root key can {action}; nothing was changed. Do this on the server"
        )


def reject_sso_login(call: Call, action: str) -> None:
    """Reject a login from single sign-on for an action that would let it outlast its day."""
    if call.caller.is_sso:
        raise DeniedError(
            f"a browser that used single sign-on cannot {action}; nothing was changed. To "
            "connect a device or an app, add it under Devices or approve its request"
        )


def require_folder_access(call: Call, folder: TreePath) -> None:
    """Reject a caller that may not list a folder."""
    if not call.caller.access.may_list(folder):
        raise not_found_error(folder)


def require_login(call: Call) -> None:
    """Reject a caller with no permissions at all. Used by endpoints that take no path."""
    if call.caller.access.is_nobody:
        raise DeniedError("Permission denied")


def require_writer(call: Call) -> None:
    """Reject a caller that may not write anywhere, since no file could use its chunks."""
    if not call.caller.access.may_write_somewhere():
        raise DeniedError("Permission denied")


def require_node_access(call: Call) -> None:
    """Reject a caller that may not see node-wide state: `Op.CONFIGURE` at the root."""
    if not call.caller.access.may(ROOT, Op.CONFIGURE):
        raise DeniedError("Permission denied")


def feed_positions_for(call: Call) -> FeedPositions:
    """Return the encoder of roots, cursors and feed row numbers for the caller."""
    return FeedPositions(call.node.seal_secret, call.caller.access)


def is_listed(access: Access, path: TreePath, kind: Kind) -> bool:
    """Whether a listing shows an entry to a caller with this access."""
    if access.is_unrestricted:
        return True
    return access.may_list(path) if kind == Kind.DIRECTORY else access.may(path, Op.LIST)


def has_visible_entry(access: Access, view: View, folder: TreePath) -> bool:
    """Whether the caller may know of any entry in a folder, at any depth.

    An implicit folder exists for the caller only if it contains such an entry.
    """
    walk = view.walk(folder)
    if access.is_unrestricted:
        return next(walk, None) is not None
    for key, _ in walk:
        raise_if_cancelled()
        if access.may_know_exists(from_key(key)):
            return True
    return False


def listed_flags(access: Access, path: TreePath, kind: Kind) -> str:
    """Return the eight permission flags that a listing shows for an entry.

    A folder that leads to a permitted path can be read and listed, regardless of its own flags.
    """
    flags = access.permission_flags(path)
    if kind != Kind.DIRECTORY or Op.LIST.value in flags or not access.may_list(path):
        return flags
    return "".join(
        op.value if op.value in _ANCESTOR_FLAGS else flag
        for op, flag in zip(Op, flags, strict=True)
    )
