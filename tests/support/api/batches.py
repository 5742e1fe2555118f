"""Reads the responses to batch requests."""

from typing import Any

from tests.support.api.nodes import NodeClient


def statuses(call: NodeClient, *changes: dict[str, Any]) -> list[int]:
    reply = call("POST", "/files/batch", json={"changes": changes})
    return [one["status"] for one in reply.raise_for_status().json()["results"]]
