"""Sends the reports of sync clients to a node, and reads the status that it shows."""

from itertools import count
from typing import Any
from unittest.mock import ANY

from tests.support.api.nodes import NodeClient

_sequence = count(1)


def hex_id(number: int) -> str:
    return f"{number:016x}"


def report_body(**changes: Any) -> dict[str, Any]:
    """Return a report that is later than all earlier ones."""
    return {
        "client_id": hex_id(1),
        "name": "laptop",
        "system": "Linux",
        "version": "1.0",
        "folder_id": hex_id(1),
        "path": "/notes",
        "state": "in-sync",
        "run_id": hex_id(1),
        "sequence": next(_sequence),
    } | changes


def send_report(
    call: NodeClient, token: str | None = None, known: list[str] | None = None, **changes: Any
) -> None:
    body = {"report": report_body(**changes), "known_folders": known}
    reply = call.json("POST", "/devices/reports", json=body, token=token)
    assert reply == {"ok": True, "attention": ANY}


def listed_clients(call: NodeClient, token: str | None = None) -> list[dict[str, Any]]:
    return list(call.json("GET", "/devices", token=token)["clients"])


def shown_states(call: NodeClient, token: str | None = None) -> list[tuple[str, str]]:
    """Return the state and cause of every listed folder."""
    clients = listed_clients(call, token)
    return [(one["state"], one["cause"]) for client in clients for one in client["folders"]]
