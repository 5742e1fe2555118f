"""Creates public links, and visits them without a key."""

from collections.abc import Callable
from typing import Any

import pytest
from httpx import Response

from tests.api.api_requests import basic_auth_header
from tests.support.api.nodes import NodeClient

CreateLink = Callable[..., dict[str, Any]]
CURL = {"user-agent": "curl/8.5.0"}
JSON = {"accept": "application/json"}
BROWSER_HEADERS = {"user-agent": "Mozilla/5.0", "accept": "text/html,*/*;q=0.8"}


@pytest.fixture
def share(call: NodeClient) -> CreateLink:
    """Make a public link as root, or with another bearer."""

    def make(path: str, token: str | None = None, days: int | None = None, **link: Any) -> Any:
        body = {"public_link": {"path": path, **link}, "expires_in_days": days}
        reply = call("POST", "/auth/keys", json=body, token=token)
        assert reply.status_code == 201, reply.text
        return reply.json()

    return make


def request_as_visitor(
    call: NodeClient, url: str, kind: dict[str, str] = CURL, **fields: Any
) -> Response:
    """Send a request without a key."""
    call.client.cookies.clear()
    password = fields.pop("password", None)
    headers = {
        **kind,
        **fields.pop("headers", {}),
        **(basic_auth_header(password) if password else {}),
    }
    token = None if password else ""  # the password replaces the bearer of root
    return call(fields.pop("method", "GET"), url, token=token, headers=headers, **fields)


def newest_link(call: NodeClient) -> Any:
    """Return the most recently created link, as root sees it."""
    return call.json("GET", "/auth/keys")[-1]["public_link"]
