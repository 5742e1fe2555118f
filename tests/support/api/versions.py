"""Writes and moves files, and reads their earlier versions."""

from tests.api.api_requests import advance_clock, put
from tests.support.api.nodes import NodeClient


def move(call: NodeClient, path: str, to: str) -> None:
    advance_clock(call, 2)
    assert call.status("PATCH", f"/files{path}", json={"to": to}) == 200


def write(call: NodeClient, path: str, *texts: bytes) -> None:
    for text in texts:
        advance_clock(call, 2)
        put(call, path, text)


def read_earlier_versions(call: NodeClient, path: str, token: str | None = None) -> list[bytes]:
    """Read all earlier versions of a file under its present name, the latest first."""
    kept = call.json("GET", f"/versions/history{path}", token=token)["kept"]
    urls = (f"/files{path}?version={one['version']}" for one in kept)
    return [call("GET", url, token=token).raise_for_status().content for url in urls]
