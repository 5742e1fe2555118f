"""Creates the node's side of a private folder, and keys with rules for it."""

from typing import Any

from aeorsync.core.private import layout
from tests.support.api.nodes import NodeClient

ROOT, STORE = "/home/diary", "/home/diary.private"


def put(call: NodeClient, path: str, data: bytes, kind: str = layout.SEALED_TYPE) -> Any:
    reply = call("PUT", f"/files{path}", content=data, headers={"content-type": kind})
    return reply.raise_for_status()


def create_private_folder(call: NodeClient) -> None:
    """Lay out a private folder; a node cannot tell ciphertext from other bytes."""
    put(call, ROOT, layout.MARKER_CONTENT, layout.MARKER_TYPE)
    put(call, f"{STORE}/{layout.KDF_FILE}", b'{"format": 1, "salt": "pepper"}', "application/json")
    put(call, f"{STORE}/pepperAAA", b"pepper, sealed")
    put(call, f"{STORE}/BBB/CCC", b"sealed too")
    put(call, "/home/plain.txt", b"pepper of monday", "text/plain")


READ, WRITE, DENY = "-r--l---", "crudl---", "--------"
SEALED = f"{STORE}/BBB/CCC"


def subtree_key_rules(path: str, flags: str) -> list[tuple[str, str]]:
    """The rules that --read, --write and --deny make."""
    return [(path, flags), (f"{path}/**", flags)]
