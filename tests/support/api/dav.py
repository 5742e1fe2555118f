"""Sends WebDAV requests and reads their responses."""

from collections.abc import Callable
from typing import Any
from urllib.parse import unquote
from xml.etree import ElementTree as ET

import httpx
import pytest

from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Kind
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import PathState
from tests.support.api.nodes import NodeClient

DAV = "{DAV:}"
Rows = dict[str, dict[str, ET.Element]]
LOCK_BODY = """<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope>
<locktype><write/></locktype><owner><href>Ada</href></owner></lockinfo>"""


def properties_by_path(reply: httpx.Response, status: str = "200") -> Rows:
    """The properties with a status, by path and name."""
    assert reply.status_code == 207, reply.text
    found: Rows = {}
    for one in ET.fromstring(reply.content):  # noqa: S314 - our own response
        path = unquote(one.findtext(f"{DAV}href") or "")
        of_path = found.setdefault(path, {})
        for part in one.iter(f"{DAV}propstat"):
            if f" {status} " in (part.findtext(f"{DAV}status") or ""):
                of_path |= {prop.tag: prop for prop in part.iterfind(f"{DAV}prop/*")}
    return found


def create_as_other_node(call: NodeClient, path: str, kind: Kind) -> None:
    """Create a file or folder as a concurrent write from another node would."""

    def operation(draft: Draft) -> None:
        state = PathState(kind=kind)
        if kind == Kind.FILE:
            state = PathState(
                kind=kind, content=call.repository.store_bytes(b"file", is_ours=False)
            )
        draft.write(TreePath(path), state, ())

    call.repository.commit(operation).result()


Dav = Callable[..., httpx.Response]


@pytest.fixture
def dav(call: NodeClient) -> Dav:
    """``dav("PUT", "/a.txt", b"text", if_match="x")``.

    ``agent`` and ``token`` identify the caller.

    ``holds`` is a lock token or another condition for the If header.
    """

    def ask(method: str, path: str, body: bytes | str = b"", **fields: Any) -> httpx.Response:
        token = fields.pop("token", None)
        agent = fields.pop("agent", "test")
        headers = {name.replace("_", "-"): str(text) for name, text in fields.items()}
        if "holds" in headers:
            headers["if"] = f"({headers.pop('holds')})"
        if "destination" in headers:
            headers["destination"] = f"http://node/dav{headers['destination']}"
        headers["user-agent"] = agent
        return call(method, f"/dav{path}", content=body, headers=headers, token=token)

    return ask


COLOR_PROPFIND = '<propfind xmlns="DAV:"><prop><x:color xmlns:x="urn:x"/></prop></propfind>'
COLOR = "{urn:x}color"


def proppatch_body(inner: str, *, remove: str = "") -> str:
    removed = f"<remove><prop>{remove}</prop></remove>" if remove else ""
    return f"""<propertyupdate xmlns="DAV:" xmlns:x="urn:x" xmlns:w="urn:schemas-microsoft-com:">
        <set><prop>{inner}</prop></set>{removed}</propertyupdate>"""


def read_color(dav: Dav, path: str) -> str | None:
    found = properties_by_path(dav("PROPFIND", path, COLOR_PROPFIND, depth=0))
    [properties] = found.values()
    return properties[COLOR].text if COLOR in properties else None
