"""Fixtures for the desktop's page: a node with TLS, and a computer that serves the page."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.desktop.page import Computer, computer_with_page
from tests.support.nodes.processes import NodeProcess


@pytest.fixture(scope="module")
def nas(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("nas") / "data", "--tls", "auto") as node:
        yield node


@pytest.fixture
def computer(tmp_path: Path) -> Iterator[Computer]:
    with computer_with_page(tmp_path / "home") as computer:
        yield computer
