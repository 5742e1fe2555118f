"""One request for each route that can change or read a fork: method, URL and arguments."""

from typing import Any

from aeorsync.node.api.files.uploads import MAX_SMALL_BODY

PATCH = {"Content-Type": "application/merge-patch+json"}
CHANGES: list[tuple[str, str, dict[str, Any]]] = [
    ("PUT", "/files/here/n.txt", {"content": b"here"}),
    ("PUT", "/files/large.bin", {"content": b"x" * (MAX_SMALL_BODY + 1)}),
    ("PATCH", "/files/new.json", {"json": {"a": 1}, "headers": PATCH}),
    ("PATCH", "/files/d/b.txt", {"json": {"to": "/moved.txt"}}),
    ("POST", "/files/mkdir", {"json": {"path": "/empty"}}),
    ("POST", "/files/copy", {"json": {"paths": ["/d/a.txt"], "destination": "/empty"}}),
    ("DELETE", "/files/d/a.txt", {}),
    ("PUT", "/links/l", {"json": {"target": "here/n.txt"}}),
    ("PUT", "/links/new", {"json": {"target": "d"}}),
    ("DELETE", "/links/new", {}),
]


READS: list[tuple[str, str, dict[str, Any]]] = [
    ("GET", "/files", {}),
    ("GET", "/files/here/", {}),
    ("GET", "/files/here/n.txt", {}),
    ("GET", "/files/l", {}),
    ("GET", "/links/l", {}),
    ("GET", "/search/summary?in=/here", {}),
    ("GET", "/files/download?path=/here", {}),
    ("POST", "/files/download", {"json": {"paths": ["/here"]}}),
    ("POST", "/files/fetch", {"json": {"paths": ["/here/n.txt"]}}),
    ("POST", "/query", {"json": {"path": "/here"}}),
]
