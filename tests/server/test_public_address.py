"""A node does not ask a certificate authority more often than that allows."""

import io
import time
from email.utils import formatdate
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
import requests

from aeorsync.config.settings import load
from aeorsync.node.server import public_address
from aeorsync.wire.public_address import PublicAddressRequest
from tests.support.timing.clock import FakeClock

REQUEST = PublicAddressRequest(name="home.example.org", agrees_to_terms=True)
MINUTE_MS = 60_000


@pytest.fixture
def authority(monkeypatch):
    """An authority that refuses every request. Nothing reaches the network."""
    state = SimpleNamespace(requests=0, headers={})

    def refuse(_adapter, request, **_):
        state.requests += 1
        response = requests.Response()
        response.request = request
        response.status_code = 429
        response.headers.update(state.headers)
        response.raw = io.BytesIO(b'{"type": "urn:ietf:params:acme:error:rateLimited"}')
        return response

    monkeypatch.setattr(requests.adapters.HTTPAdapter, "send", refuse)
    return state


@pytest.fixture
def wall():
    return FakeClock()


@pytest.fixture
def start(monkeypatch, wall):
    mapper = AsyncMock(status=Mock(enabled=False, url=None))
    monkeypatch.setattr(public_address, "PortMapper", lambda *_, **__: mapper)
    monkeypatch.setattr(public_address, "listen_at", lambda *_: [])
    variables = {"AEORSYNC_HOST": "192.0.2.1", "AEORSYNC_ACME_DIRECTORY": "https://acme.invalid"}
    records = {}
    store = Mock(
        get_record=lambda _, name: records.get(name),
        set_record=lambda _, name, value: records.update({name: value}),
    )
    return lambda: public_address.PublicAddress(
        load({}, variables), store, Mock(), Mock(), mapper, wall
    )


@pytest.mark.parametrize("is_date", [False, True])
async def test_nothing_is_requested_before_the_time_that_the_authority_names(
    authority, start, wall, is_date
):
    date = formatdate(time.time() + 3600, usegmt=True)
    authority.headers["Retry-After"] = date if is_date else "3600"
    await start().change(REQUEST)
    wall.now += 58 * MINUTE_MS
    restarted = start()
    await restarted.load()
    await restarted._renew_if_due()
    status = await restarted.change(REQUEST)
    assert authority.requests == 1
    assert "wait until 2023-11-14 23:1" in status.reason
    wall.now += 3 * MINUTE_MS
    await restarted._renew_if_due()
    assert authority.requests == 2


@pytest.mark.parametrize("headers", [{}, {"Retry-After": "soon"}])
async def test_repeating_the_command_tries_once_and_keeps_the_backoff(
    authority, start, wall, headers
):
    authority.headers = headers
    address = start()
    for _ in range(3):
        await address.change(REQUEST)
    wall.now += 8 * MINUTE_MS
    await address._renew_if_due()
    assert authority.requests == 3
