"""A node that runs in the foreground of ``invite`` or ``accept`` stops with the command."""

import signal
import sys
import threading
import time
from types import SimpleNamespace

import pytest

from aeorsync.cli.devices import local_node
from aeorsync.config.values import CommandError
from aeorsync.node.operations import node_process
from tests.support.nodes.processes import wait_until

STAND_IN_NODE = """
import signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
open(sys.argv[1], "w").close()
time.sleep(20)
sys.exit(1)
"""


@pytest.fixture(autouse=True)
def stand_in_node(monkeypatch, tmp_path):
    ready = tmp_path / "ready"
    service = SimpleNamespace(arguments=("-c", STAND_IN_NODE, str(ready)))
    monkeypatch.setattr(node_process.services, "program_command", lambda: [sys.executable])
    monkeypatch.setattr(local_node, "node_service_at", lambda *_: service)
    monkeypatch.setattr(local_node, "wait_and_sign_in", lambda *_: wait_until(ready.exists))


def test_sigterm_stops_the_node_even_if_it_does_not_interrupt_the_wait():
    """That happens if the signal arrives just before the wait begins, or in another thread."""
    sender = threading.Timer(0.5, signal.raise_signal, [signal.SIGTERM])
    with local_node.running_node("https://localhost", has_service=False):
        began = time.monotonic()
        sender.start()
    # Leaving the block waits for the node, which would end by itself after 20 seconds.
    assert time.monotonic() - began < 15


@pytest.mark.parametrize("is_terminated", [True, False])
def test_sigterm_during_the_setup_is_an_interruption_and_not_a_failure(is_terminated):
    def set_up():
        with local_node.running_node("https://localhost", has_service=False):
            if is_terminated:
                signal.raise_signal(signal.SIGTERM)
            raise CommandError("cannot reach the node")

    with pytest.raises((KeyboardInterrupt, CommandError)) as raised:
        set_up()
    assert raised.type is (KeyboardInterrupt if is_terminated else CommandError)
