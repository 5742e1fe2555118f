"""Connects the library to a node, and stores files through it."""

from pathlib import Path
from urllib.parse import quote

import httpx

from aeorsync.client import AsyncClient
from tests.support.nodes.processes import NodeProcess


def client_of(node: NodeProcess) -> AsyncClient:
    return AsyncClient(node.url, node.key)


def store(http: httpx.Client, path: str, data: bytes = b"x", **fields: str) -> str:
    """Put a file; returns its ETag."""
    answer = http.put(f"/files{quote(path)}", content=data, headers=fields).raise_for_status()
    etag: str = answer.json()["etag"]
    return etag


def remove(http: httpx.Client, path: str) -> None:
    http.delete(f"/files{quote(path)}").raise_for_status()


def write(path: Path, data: bytes) -> Path:
    path.write_bytes(data)
    return path
