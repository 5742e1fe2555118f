"""Two nodes that leave at once do not rely on each other."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from aeorsync.cluster.peers.scope import WRITES_ALL
from aeorsync.cluster.placement.leaving import Leaving
from aeorsync.storage.records.roles import Roles
from tests.support.repositories import memory_repository


@pytest.mark.parametrize("leaves_too", [False, True])
def test_a_node_that_leaves_meanwhile_is_not_relied_on(
    monkeypatch: pytest.MonkeyPatch, *, leaves_too: bool
) -> None:
    repository = memory_repository()
    site: Any = SimpleNamespace(
        repository=repository, node_id=7, rights=WRITES_ALL, dial=lambda _: None
    )
    parts: Any = SimpleNamespace(roles=Roles(repository))
    others = iter([frozenset((2,)), frozenset(() if leaves_too else (2,))])

    async def seen(_: Leaving) -> frozenset[int]:
        return next(others)

    async def taken(*_: object) -> frozenset[int]:
        return frozenset((2,))

    async def has(*_: object) -> bool:
        return True

    monkeypatch.setattr(Leaving, "_others", seen)
    monkeypatch.setattr(Leaving, "_taken", taken)
    monkeypatch.setattr(Leaving, "_has", has)

    async def keepers() -> list[int]:
        return await Leaving(site, parts, parts, parts, dict)._keepers()

    assert asyncio.run(keepers()) == ([] if leaves_too else [2])
