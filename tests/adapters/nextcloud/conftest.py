"""Fixtures for the tests of the Nextcloud apps' protocol."""

import pytest

from tests.support.api.apps import App
from tests.support.api.nodes import loop, run_node_with_client
from tests.support.api.people import sign_in

__all__ = ["loop"]


@pytest.fixture
def call(loop, tmp_path):
    with run_node_with_client(loop, tmp_path) as client:
        yield client


@pytest.fixture
def ada(call):
    return sign_in(call, "ada")


@pytest.fixture
def app(call, ada):
    """Ada's app, with an app password."""
    return App(call, ada.json("POST", "/auth/keys", json={"label": "phone"})["key"])


@pytest.fixture
def bob(call):
    """The app of another person."""
    return App(
        call, sign_in(call, "bob").json("POST", "/auth/keys", json={"label": "phone"})["key"]
    )
