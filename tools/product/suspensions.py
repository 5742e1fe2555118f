"""Acts as the owner who is asked after a denied item has vanished from a synced folder."""

from collections.abc import Callable, Collection, Iterator
from typing import Any

import httpx

Request = Callable[..., httpx.Response]
"""Sends a request with the root key, like `httpx.Client.request`."""


def list_lost_denials(request: Request) -> Iterator[dict[str, Any]]:
    listed = request("GET", "/auth/suspensions").raise_for_status().json()["suspensions"]
    return (suspension for suspension in listed if suspension["reason"] == "denied_item_lost")


def resume(
    request: Request, suspension: dict[str, Any], secret: Collection[str] = ()
) -> list[str]:
    """Resume a reader, and deny and return the ``secret`` paths within the listed uploads."""
    url = f"/auth/suspensions/{suspension['id']}/uploads"
    review = request("GET", url).raise_for_status().json()
    shown = tuple(f"{upload['path']}/" for upload in review["uploads"])
    denied = sorted(path for path in secret if f"{path}/".startswith(shown))
    body = {"id": suspension["id"], "path": suspension["path"], "state": review["state"]}
    request("POST", "/auth/suspensions/resume", json=body | {"deny": denied}).raise_for_status()
    return denied
