"""Finds the path that a WebDAV client means, and refuses what its key may not do there.

Clients see a symlink as what it leads to. So a path may go through one to a folder. They also
spell names in their own way: ``é`` is one letter to some and two to others, and a name that is
there under the other spelling is the one that is meant.

    may                     PUT, LOCK, MKCOL, … answer
    do it                   what they do
    know of the place       403
    not even that           404, as if nothing were there
"""

import unicodedata
from collections.abc import Iterable
from typing import Final
from urllib.parse import quote

from aeorsync.api.files import resolve
from aeorsync.api.request.credentials import DAV
from aeorsync.core import paths
from aeorsync.core.auth.access import Access, Op, missing
from aeorsync.core.paths import ROOT, TreePath, join, parent, to_key
from aeorsync.core.versions import Kind
from aeorsync.errors import BadRequestError, DeniedError, NotFoundError
from aeorsync.storage.tree.views import View

_FORMS: Final = ("NFC", "NFD")


def parse_place(text: str) -> TreePath:
    """Return the path in a URL, decoded.

    Raises:
        DeniedError: No file can have this name. Finder shows that as "not permitted".
    """
    try:
        return paths.parse(text)
    except BadRequestError as error:
        raise DeniedError(error.message) from error


def parse_address(text: str) -> TreePath:
    """Return the path in a header's URL, whatever its scheme and host: proxies change them."""
    address = text.strip()
    if not address.startswith("/"):
        address = "/" + address.partition("://")[2].partition("/")[2]
    prefix = DAV.decode()
    if not f"{address}/".startswith(prefix):
        raise BadRequestError(f"the header names nothing below {prefix}: {text[:200]}")
    return parse_place(paths.decode(address[len(prefix) :].encode("latin-1", "replace")))


def print_address(path: TreePath, *, is_folder: bool) -> str:
    """Return the absolute path of a URL; that of a folder ends in a slash."""
    end = "/" if is_folder and path != ROOT else ""
    return DAV.decode() + quote(path[1:]) + end


def locate(view: View, asked: TreePath, access: Access) -> TreePath:
    """Return the path that a client means, whether or not something is there."""
    if asked.isascii() and view.is_folder(parent(asked)):
        return asked
    at = ROOT
    for name in paths.to_names(asked):
        at = _spelled(view, join(_entered(view, at, access), name), access)
    return at


def _entered(view: View, path: TreePath, access: Access) -> TreePath:
    """Return the folder that a path leads to, if it is a symlink to one; else the path."""
    sight = view.sight(path)
    if sight is None or sight.winner.kind != Kind.SYMLINK:
        return path
    try:
        return resolve.find(view, path, folder=True, access=access).path
    except (NotFoundError, BadRequestError):
        return path


def _spelled(view: View, path: TreePath, access: Access) -> TreePath:
    """Return the path under the spelling of its name that is there; else as it is."""
    if path.isascii() or _is_there(view, path):
        return path
    name = paths.name(path)
    for form in _FORMS:
        other = join(parent(path), unicodedata.normalize(form, name))
        may_know = access.may_know(other) or access.may_enter(other)
        if other != path and may_know and _is_there(view, other):
            return other
    return path


def _is_there(view: View, path: TreePath) -> bool:
    return view.live_data(to_key(path)) is not None or view.has_inside(to_key(path))


def require(access: Access, path: TreePath, *ops: Op) -> None:
    """Refuse a client that may do none of some operations at a path; see the table."""
    if not access.is_everything and not _may_any(access, path, ops):
        if access.may_know(path) or access.may_enter(parent(path)):
            raise DeniedError(f"this key may not change {path}")
        raise missing(path)


def _may_any(access: Access, path: TreePath, ops: Iterable[Op]) -> bool:
    return any(access.may(path, op) for op in ops)
