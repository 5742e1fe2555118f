"""A node listens at every address that its host has."""

import errno
import socket
from dataclasses import dataclass
from typing import Any, cast

import pytest

from aeorsync.config.settings import Exit, Settings
from aeorsync.errors import StartupError
from aeorsync.server.web_server import listen

V4 = socket.AF_INET, "127.0.0.1"
V6 = socket.AF_INET6, "::1"
ELSEWHERE = socket.AF_INET, "192.0.2.1"


@dataclass
class Host:
    """The settings that matter."""

    host: str = "localhost"
    port: int = 0


def named(monkeypatch: pytest.MonkeyPatch, *places: tuple[socket.AddressFamily, str]) -> Settings:
    """A host whose name stands for some addresses."""

    def look_up(_host: str, port: int, **_: object) -> list[Any]:
        kind = socket.SOCK_STREAM
        return [
            (family, kind, 6, "", (name, port) if family == socket.AF_INET else (name, port, 0, 0))
            for family, name in places
        ]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    return cast("Settings", Host())


def test_all_addresses_of_a_name_answer_at_one_port(monkeypatch: pytest.MonkeyPatch) -> None:
    listeners = listen(named(monkeypatch, V6, V4, V4))
    try:
        names = [listener.getsockname()[:2] for listener in listeners]
    finally:
        for listener in listeners:
            listener.close()
    assert len({port for _, port in names}) == 1
    assert [name for name, _ in names] in (["::1", "127.0.0.1"], ["127.0.0.1"])


def test_an_address_that_this_machine_lacks_is_passed_over_and_never_all(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    (listener,) = listen(named(monkeypatch, ELSEWHERE, V4))
    listener.close()
    with pytest.raises(StartupError) as failed:
        listen(named(monkeypatch, ELSEWHERE))
    assert failed.value.exit_code == Exit.PORT_IN_USE
    assert cast("OSError", failed.value.__cause__).errno == errno.EADDRNOTAVAIL


def test_a_port_that_is_taken_at_one_of_them_is_taken(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        settings = named(monkeypatch, (socket.AF_INET, "127.0.0.2"), V4)
        cast("Host", settings).port = other.getsockname()[1]
        with pytest.raises(StartupError, match="in use"):
            listen(settings)
