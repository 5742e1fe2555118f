r"""Defines the normal form of a path. No other module decides which names are allowed.

A path is a string. The root is ``/``, and every other path has the form ``/a/b``, without a
trailing slash. Names are stored exactly as given, without Unicode normalization or trimming. An
invalid name is rejected, never repaired.

    given             becomes        why
    -----             -------        ---
    a/b  //a/b/       /a/b           leading and trailing slashes are ignored
    a//b              rejected       a component is empty
    a/../b  a/./b     rejected       only symlinks are resolved, by `resolve_link`
    a\0b  a\x85b      rejected       NUL, C0, DEL and C1 controls
    %2e%2e  a%00      rejected       would be one of the above if decoded once more
    a%2Fb  100%25     itself         a percent sign is an ordinary character

The *system namespace* is the folder ``/.aeordb-system``. Only peers can see it. For all other
clients it does not exist. The same applies to every spelling that some file system or Unicode
normalization treats as the same name.

A *key* is the form by which the tree sorts paths. Its components are joined by NUL, so the entries
of a folder are contiguous and directly follow the folder.
"""

import re
import unicodedata
from collections.abc import Iterable
from typing import NewType
from urllib.parse import unquote, unquote_to_bytes

from aeorsync.core.regexes import lazy_regex
from aeorsync.core.unicode import normalize
from aeorsync.errors import BadRequestError, NotFoundError

TreePath = NewType("TreePath", str)

MAX_PATH = 4096  # bytes of UTF-8, leading slash included
MAX_NAME = 255  # bytes of UTF-8
MAX_ESCAPED = 4 * MAX_PATH  # bytes of a percent-encoded path
MAX_DECODINGS = 3  # how many accidental extra decodings are guarded against

ROOT = TreePath("/")
SYSTEM = TreePath("/.aeordb-system")

# Fast path for ordinary names that are already in normal form. Paths with `%`, non-ASCII
# characters or a first name that may be the system namespace take the slow path.
_ORDINARY = lazy_regex(r"(?!/\\*\.[aA])(?:/(?!\.{1,2}(?:/|\Z))[ -$&-.0-~]{1,255}+)+\Z")
_FORBIDDEN = lazy_regex("[\x00-\x1f\x7f-\x9f\ud800-\udfff]")
_SYSTEM_FOLDED = lazy_regex(r"[/\\]*\.aeordb-system[. ]*(?:[:/\\].*)?\Z", re.DOTALL)
# Ignored by some file systems when they compare names, though not of category Cf.
_IGNORABLE = lazy_regex(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef]"
)


def parse(text: str, *, allow_system: bool = False) -> TreePath:
    """Return the normal form of a path that is already percent-decoded.

    Raises `BadRequestError` if a name is empty, too long or forbidden. Raises `NotFoundError` for
    the system namespace, unless ``allow_system`` is true, which accepts its canonical spelling
    only.
    """
    # A path from a URL has no leading slash once the route prefix is removed.
    usual = text if text[:1] == "/" else "/" + text
    if len(usual) <= MAX_PATH and _ORDINARY.match(usual):
        return TreePath(usual)
    inner = text.strip("/")
    if not inner:
        return ROOT
    # Reject control characters and surrogates first, because later code encodes and prints names.
    if _FORBIDDEN.search(inner):
        raise BadRequestError("The path contains a control character or is not Unicode text.")
    if len(inner.encode()) >= MAX_PATH:
        raise BadRequestError(f"The path is longer than {MAX_PATH} bytes.")
    names = inner.split("/")
    path = TreePath("/" + inner)
    # Check this first, so that other errors reveal nothing about the system namespace.
    _check_system(path, names[0], allow_system=allow_system)
    for component in names:
        _check_name(component)
    return path


def _check_name(component: str) -> None:
    if not component:
        raise BadRequestError("The path contains an empty name.")
    if len(component.encode()) > MAX_NAME:
        raise BadRequestError(f"A name in the path is longer than {MAX_NAME} bytes.")
    if component in {".", ".."}:
        raise BadRequestError("The path contains '.' or '..'.")
    for decoded in _repeated_unquotes(component):
        if _FORBIDDEN.search(decoded) or not {".", ".."}.isdisjoint(decoded.split("/")):
            raise BadRequestError("A name in the path is percent-encoded twice.")


def _check_system(path: TreePath, first: str, *, allow_system: bool) -> None:
    if not any(map(_is_system_name, (first, *_repeated_unquotes(first)))):
        return
    if not allow_system:
        raise NotFoundError("no such path")
    if not is_inside(path, SYSTEM):
        raise BadRequestError("The system namespace has only one spelling.")


def _repeated_unquotes(component: str) -> Iterable[str]:
    """Yield the results of erroneously percent-decoding ``component`` repeatedly."""
    for _ in range(MAX_DECODINGS):
        decoded = unquote(component)
        if decoded == component:
            return
        yield decoded
        component = decoded


def decode(raw: bytes) -> str:
    """Percent-decode the raw bytes of a URL path, exactly once.

    A percent sign that does not start an escape is kept, because many programs send names
    unencoded.

    Raises `BadRequestError` if the path is too long or the result is not UTF-8.
    """
    if len(raw) > MAX_ESCAPED:
        raise BadRequestError(f"The path is longer than {MAX_PATH} bytes.")
    try:
        return (unquote_to_bytes(raw) if b"%" in raw else raw).decode()
    except UnicodeDecodeError as error:
        raise BadRequestError("The path is not UTF-8.") from error


def is_system(path: str) -> bool:
    """Whether ``path`` lies in the system namespace, in any spelling."""
    # Skip folding for ordinary paths, because reads call this function for every entry.
    if path.isascii() and not path.startswith(("/.a", "/.A", "/\\")):
        return False
    return _is_system_name(path.removeprefix("/").partition("/")[0])


def reject_system(path: TreePath) -> None:
    """Raise the `NotFoundError` of `parse` if a derived path lies in the system namespace.

    The system name is allowed below the top level, so `join` can move it to the top.
    """
    if is_system(path):
        raise NotFoundError("no such path")


def _is_system_name(first: str) -> bool:
    folded = normalize("NFKC", normalize("NFKC", first).casefold())
    visible = _IGNORABLE.sub("", folded)
    if not visible.isascii():
        visible = "".join(char for char in visible if unicodedata.category(char) != "Cf")
    return _SYSTEM_FOLDED.match(visible) is not None


def to_key(path: TreePath) -> bytes:
    """Return the tree key of a path. The key of the root is empty."""
    return path[1:].replace("/", "\0").encode()


def from_key(key: bytes) -> TreePath:
    """Return the path of a key that `to_key` created or `parse_key` accepted."""
    return TreePath("/" + key.decode().replace("\0", "/"))


def parse_key(key: bytes, *, allow_system: bool) -> TreePath:
    """Validate an untrusted tree key and return its path.

    Raises `BadRequestError` if the key is not the canonical key of an allowed path, and
    `NotFoundError` if the path is in the system namespace.
    """
    try:
        text = key.decode()
    except UnicodeDecodeError as error:
        raise BadRequestError("The key is not UTF-8.") from error
    if "/" in text:
        raise BadRequestError("The key contains a slash.")
    normal = "/" + text.replace("\0", "/")
    path = parse(normal, allow_system=allow_system)
    # `parse` accepts outer slashes. Accepting them in a key would give a path two keys.
    if path != normal:
        raise BadRequestError("The key contains an empty name.")
    return path


def name(path: str) -> str:
    """Return the last component of a path, or an empty string for the root."""
    return path.rpartition("/")[2]


def fold_case(text: str) -> str:
    """Return a name as case-insensitive, Unicode-normalizing file systems compare it."""
    if text.isascii():
        return text.lower()
    return normalize("NFC", normalize("NFC", text).casefold())


def name_sort_key(text: str) -> str:
    """Return the key by which listings sort a name.

    Case is ignored, and a dot sorts first, so that ``scan.pdf`` precedes ``scan (2).pdf``.
    """
    return text.casefold().replace(".", "\1")


def parent(path: TreePath) -> TreePath:
    """Return the parent folder of a path. The root is its own parent."""
    return TreePath(path.rpartition("/")[0] or "/")


def parent_key(key: bytes) -> bytes:
    """Return a tree key without its last component."""
    return key.rpartition(b"\0")[0]


def join(path: TreePath, component: str) -> TreePath:
    """Return the path of a child of ``path``. ``component`` is not validated."""
    return TreePath(f"/{component}" if path == ROOT else f"{path}/{component}")


def ancestors(path: TreePath) -> list[TreePath]:
    """Return the folders above ``path``, nearest first, without the root."""
    found = []
    while (path := parent(path)) != ROOT:
        found.append(path)
    return found


def is_inside(path: TreePath, folder: TreePath) -> bool:
    """Whether ``path`` is ``folder`` or lies anywhere beneath it."""
    return folder in {ROOT, path} or path.startswith(folder + "/")


def are_nested(first: TreePath, second: TreePath) -> bool:
    """Whether two paths are equal, or one lies beneath the other."""
    return is_inside(first, second) or is_inside(second, first)


def resolve_link(link_path: TreePath, target: str) -> TreePath | None:
    """Return the path that a symlink points to, computed from its text alone.

    A relative target starts at the symlink's folder, an absolute one at the root of the tree;
    ``.`` and ``..`` are resolved. Returns None when the target leaves the root, is not an allowed
    path, or lies in the system namespace.
    """
    if not target or len(target) > MAX_PATH:
        return None
    base = [] if target.startswith("/") else to_names(parent(link_path))
    for component in target.split("/"):
        if component == "..":
            if not base:
                return None
            base.pop()
        elif component not in {"", "."}:
            base.append(component)
    try:
        return parse("/" + "/".join(base))
    except BadRequestError, NotFoundError:
        return None


def to_names(path: TreePath) -> list[str]:
    """Return the components of ``path``, outermost first; the root has none."""
    return path[1:].split("/") if path != ROOT else []


def path_to_literal_glob(path: str) -> str:
    """Return the glob that matches just this path."""
    return "".join(f"\\{char}" if char in "*?[]{}!\\,^-" else char for char in path)
