"""Tests for restarting a node within the same process."""

import weakref
from unittest.mock import Mock

from aeorsync.config.settings import Settings, load
from aeorsync.node.server.node import _serve_with_restarts
from aeorsync.runtime.resources import reduce_gc_frequency


def test_a_restart_frees_the_node_that_ran_before() -> None:
    former: list[weakref.ref[Mock]] = []

    def serve(settings: Settings, _tell: object) -> Settings | None:
        node = Mock()
        node.member.node = node
        reduce_gc_frequency()
        former.append(weakref.ref(node))
        return settings if len(former) == 1 else None

    _serve_with_restarts(load({}, {}), serve, Mock())
    assert former[0]() is None
