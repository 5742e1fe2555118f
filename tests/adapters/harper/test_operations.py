"""Harper tables map to folders, and unsupported subscriptions are rejected."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.errors import BadRequestError
from aeorsync.node.adapters.harper.bodies import DeleteRoutes, GetRoutes, Subscription
from aeorsync.node.adapters.harper.operations import (
    delete_routes,
    get_routes,
    merge_subscriptions,
    to_peer_settings,
    to_subscriptions,
)
from aeorsync.wire.peer_states import Direction

DOCS = Subscription(database="dev", table="docs", subscribe=True, publish=True)
IMAGES = replace(DOCS, table="img")


@pytest.mark.parametrize(
    ("subscribe", "publish", "direction"),
    [(True, True, "both"), (True, False, "pull"), (False, True, "push")],
)
def test_a_table_is_a_folder(*, subscribe: bool, publish: bool, direction: str) -> None:
    wish = replace(DOCS, subscribe=subscribe, publish=publish)
    terms = to_peer_settings([wish])
    assert (terms.sync_paths, terms.direction) == (["/dev/docs/**"], direction)
    assert to_subscriptions(["/dev/docs/**"], Direction(direction)) == [wish]


def test_without_subscriptions_everything_is_exchanged() -> None:
    terms = to_peer_settings(None)
    assert (terms.sync_paths, terms.excludes, terms.direction) == (None, None, "both")
    assert to_subscriptions(None, Direction.BOTH) is None


@pytest.mark.parametrize(
    "wishes",
    [
        [],
        [replace(DOCS, subscribe=False, publish=False)],
        [DOCS, replace(IMAGES, publish=False)],
        [replace(DOCS, table=UNSET)],
        [replace(DOCS, table="*")],
        [replace(DOCS, database="dev/docs")],
    ],
)
def test_unsupported_subscriptions_are_rejected(wishes: list[Subscription]) -> None:
    with pytest.raises(BadRequestError, match="nothing was changed"):
        to_peer_settings(wishes)


def test_an_update_leaves_other_folders_as_they_were() -> None:
    assert merge_subscriptions([DOCS, IMAGES], [replace(DOCS, publish=False)]) == [
        replace(DOCS, publish=False),
        IMAGES,
    ]
    assert merge_subscriptions(None, [DOCS]) == [DOCS]


async def test_a_route_without_a_port_is_deleted_as_it_is_shown() -> None:
    call = Mock(request=SimpleNamespace(scope={"scheme": "http"}))
    call.node.member.peers.return_value = [SimpleNamespace(node_id=2, address="https://proxy")]
    call.node.member.remove_peer = AsyncMock()
    shown = await get_routes(call, GetRoutes())
    assert (await delete_routes(call, DeleteRoutes(shown))).deleted == ["wss://proxy:443"]
