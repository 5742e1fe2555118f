"""The route of the Nextcloud apps: their ways to upload, and their search for changes."""

import hashlib
from typing import Final, NamedTuple
from urllib.parse import quote

from tests.support.api.apps import FILES, UPLOADS, rows_of
from tools.product.routes import RefusedError
from tools.product.scripts import TOP
from tools.product.site import Account, Deployment
from tools.product.webdav import WebDavRoute

UPLOAD_STYLES: Final = ("in-place", "android-parts", "ios", "ios-parts", "desktop-parts")
"""Android's small upload is ``in-place``."""


class Row(NamedTuple):
    """An entry of a listing."""

    etag: str
    file_id: str


class AppsRoute(WebDavRoute):
    """A phone or the desktop app. None of its uploads has a condition, so the node must check.

    Attributes:
        content_by_etag: The hash of the content that each listed ETag stood for.
    """

    name = "apps"
    top_url = FILES + TOP

    def __init__(self, site: Deployment, account: Account, *, is_limited: bool) -> None:
        super().__init__(site, account, is_limited=is_limited)
        self.content_by_etag: dict[str, str] = {}
        self._listings: dict[str, dict[str, Row]] = {}
        self._upload_count = 0

    def save(self, path: str, body: bytes, base: str) -> None:
        headers = {}
        if self.style.startswith("ios"):
            headers["X-NC-WebDAV-Auto-Mkcol"] = "1"
        elif not base:
            self._make_parents(path)
        if self.style != "android-parts":
            headers["OC-Total-Length"] = str(len(body))
        if self.style == "desktop-parts":
            headers["OC-Checksum"] = f"SHA1:{hashlib.sha1(body).hexdigest()}"  # noqa: S324
        if self.style.endswith("-parts"):
            self._upload_in_parts(path, body, headers)
        else:
            self.call("PUT", path, content=body, headers=headers)

    def _upload_in_parts(self, path: str, body: bytes, headers: dict[str, str]) -> None:
        self._upload_count += 1
        upload, middle = f"{UPLOADS}/{self._upload_count}", len(body) // 2
        destination = {"Destination": quote(self.url_of(path))}
        self._request("MKCOL", upload, headers=destination)
        for number, part in enumerate((body[:middle], body[middle:]), 1):
            self._request("PUT", f"{upload}/{number:06}", content=part, headers=destination)
        self._request("MOVE", f"{upload}/.file", headers=headers | destination)

    def delete(self, path: str, depth: int = 0) -> None:  # noqa: ARG002
        """Delete a file or a whole folder with one request."""
        self.call("DELETE", path)

    def list_files(self) -> dict[str, Row]:
        """Return all files by relative path. Like the apps, list only folders with a new ETag."""
        try:
            [top] = self._list(f"{TOP}/", "0").values()
        except RefusedError:  # nothing was stored yet
            return {}
        files, folders = {}, [(f"{TOP}/", top)]
        while folders:
            folder, row = folders.pop()
            if self._listings.get(folder, {}).get(folder) != row:
                self._listings[folder] = self._list(folder, "1")
            for path, member in self._listings[folder].items():
                if not path.endswith("/"):
                    files[path.removeprefix(f"{TOP}/")] = member
                elif path != folder:
                    folders.append((path, member))
        return files

    def _list(self, folder: str, depth: str) -> dict[str, Row]:
        rows = rows_of(self.call("PROPFIND", folder, headers={"Depth": depth}))
        return {
            TOP + (FILES + path).removeprefix(self.top_url): Row(row["getetag"], row["fileid"])
            for path, row in rows.items()
        }
