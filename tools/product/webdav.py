"""The WebDAV route: the sequences of requests that file managers and editors send."""

from contextlib import suppress
from pathlib import PurePosixPath
from typing import Any, Final
from urllib.parse import quote, unquote
from xml.etree import ElementTree as ET

import httpx

from tools.product.model import InvariantError
from tools.product.routes import ReadResult, RefusedError, Route, accepted
from tools.product.scripts import TOP
from tools.product.site import Account, Deployment

MERGEABLE_STYLES: Final = ("in-place", "locked", "move-over")
"""The other styles first delete or rename the file, which can prevent a merge."""
STYLES: Final = (*MERGEABLE_STYLES, "keepass", "delete-put", "word", "emacs")
"""The ways in which programs save a file."""

_LOCK: Final = (
    '<D:lockinfo xmlns:D="DAV:"><D:lockscope><D:exclusive/></D:lockscope>'
    "<D:locktype><D:write/></D:locktype></D:lockinfo>"
)
_DEEPEST: Final = 30


def temporary_names(path: str) -> tuple[str, str, str]:
    """Return where a save may put the new text, the old text, and a backup of the old text."""
    directory = path.rpartition("/")[0]
    return f"{path}.tmp", f"{directory}/~WRL0002.tmp", f"{path}~"


class WebDavRoute(Route):
    """A phone or laptop with one key, which moves between two network addresses."""

    name = "webdav"
    top_url = f"/dav{TOP}"
    verbs = frozenset({"open", "save", "delete", "rename", "copy", "probe", "roam"})

    def __init__(self, site: Deployment, account: Account, *, is_limited: bool) -> None:
        super().__init__(site, account, is_limited=is_limited)
        self._clients = [site.http(account.node, None, one) for one in ("127.0.0.1", "127.0.0.2")]
        self.style = STYLES[0]

    def roam(self) -> None:
        self._clients.reverse()

    def url_of(self, path: str) -> str:
        """Return the URL of a server path in `TOP`."""
        return self.top_url + path.removeprefix(TOP)

    def call(self, method: str, path: str, **how: Any) -> httpx.Response:
        return self._request(method, self.url_of(path), **how)

    def _request(self, method: str, url: str, **how: Any) -> httpx.Response:
        login = ("me", self.account.key)
        return accepted(self._clients[0].request(method, quote(url), auth=login, **how))

    def read(self, path: str) -> ReadResult:
        return ReadResult(self.call("GET", path).content, "read")

    def save(self, path: str, body: bytes, base: str) -> None:
        new, old, backup = temporary_names(path)
        if not base:
            self._make_parents(path)
        match self.style if base else "in-place":
            case "in-place":
                self.call("PUT", path, content=body)
            case "locked":
                token = self.call("LOCK", path, content=_LOCK).headers["lock-token"]
                try:
                    self.call("PUT", path, content=body, headers={"If": f"({token})"})
                finally:
                    self.call("UNLOCK", path, headers={"Lock-Token": token})
            case "move-over":
                self.call("PUT", new, content=body)
                self._transfer("MOVE", new, path, "T")
            case "keepass":
                self.call("PUT", new, content=body)
                self.call("DELETE", path)
                self._transfer("MOVE", new, path, "T")
            case "delete-put":
                self.call("DELETE", path)
                self.call("PUT", path, content=body)
            case "word":
                self.call("PUT", new, content=body)
                self._transfer("MOVE", path, old, "F")
                self._transfer("MOVE", new, path, "F")
                with suppress(RefusedError):  # Word reports success before it cleans up
                    self.call("DELETE", old)
            case "emacs":
                self._transfer("MOVE", path, backup, "F")
                self.call("PUT", path, content=body)

    def delete(self, path: str, depth: int = 0) -> None:
        """Delete as ``rm -r`` does on a mounted drive: each entry, then its directory."""
        if depth > _DEEPEST:
            raise InvariantError("truth", "a WebDAV directory has no end", path)
        listing = ET.fromstring(self.call("PROPFIND", path, headers={"Depth": "1"}).content)  # noqa: S314
        for href in listing.iterfind("{DAV:}response/{DAV:}href"):
            child = unquote(href.text or "").removeprefix("/dav").rstrip("/")
            if child != path:
                with suppress(RefusedError):
                    self.delete(child, depth + 1)
        self.call("DELETE", path)

    def rename(self, source: str, target: str) -> None:
        self._make_parents(target)
        self._transfer("MOVE", source, target, "F")

    def copy(self, source: str, target: str) -> None:
        self._make_parents(target)
        self._transfer("COPY", source, target, "F")

    def _make_parents(self, path: str) -> None:
        for parent in reversed(PurePosixPath(path).parents[:-2]):
            with suppress(RefusedError):  # it exists
                self.call("MKCOL", str(parent))

    def _transfer(self, method: str, source: str, target: str, overwrite: str) -> None:
        headers = {"Destination": quote(self.url_of(target)), "Overwrite": overwrite}
        self.call(method, source, headers=headers)
