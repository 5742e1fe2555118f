"""Translates subscriptions to the settings of a link, and back.

A link has one list of globs and one direction. So all subscriptions to a node must go the same
way; others are refused.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from aeorsync.adapters.harper.bodies import Subscription
from aeorsync.cluster.peers.records import Direction
from aeorsync.errors import BadRequestError
from aeorsync.wire.peers import PeerTerms

_WAYS: Final = {
    (True, True): Direction.BOTH,
    (True, False): Direction.PULL,
    (False, True): Direction.PUSH,
}
_NAMES: Final = {way: flags for flags, way in _WAYS.items()}
_WILD: Final = frozenset("*?[]{}!\\/")
_BELOW: Final = "/**"


def to_terms(subscriptions: Sequence[Subscription] | None) -> PeerTerms:
    """Return the settings of a link that exchanges this; None for everything."""
    if subscriptions is None:
        return PeerTerms(sync_paths=None, excludes=None, direction=Direction.BOTH.value)
    ways = {_WAYS.get((one.subscribe, one.publish)) for one in subscriptions}
    if not ways or None in ways:
        raise BadRequestError(
            "each subscription needs subscribe, publish or both; leave subscriptions out for"
            " everything; nothing was changed"
        )
    if len(ways) > 1:
        raise BadRequestError(
            "all subscriptions to one node must have the same subscribe and publish; nothing was"
            " changed"
        )
    way = ways.pop() or Direction.BOTH
    return PeerTerms(sync_paths=[*map(_glob, subscriptions)], direction=way.value)


def of_link(sync_paths: Sequence[str] | None, direction: Direction) -> list[Subscription] | None:
    """Return the subscriptions that a link stands for; None for everything, both ways."""
    subscribe, publish = _NAMES[direction]
    if sync_paths is None:
        if direction is Direction.BOTH:
            return None
        return [Subscription(path=_BELOW, subscribe=subscribe, publish=publish)]
    return [_read(glob, subscribe, publish) for glob in sync_paths]


def merged(
    before: Iterable[Subscription] | None, news: Iterable[Subscription]
) -> list[Subscription]:
    """Return subscriptions in which new ones take the place of those to the same folders."""
    return [*{_glob(one): one for one in (*(before or ()), *news)}.values()]


def _glob(one: Subscription) -> str:
    """Return the glob of a subscription."""
    if one.path:
        return one.path
    names = (one.database or "", one.table or "")
    if not all(names) or not _WILD.isdisjoint("".join(names)):
        raise BadRequestError(
            "a subscription needs a database and a table, each the name of a folder, or a path;"
            " nothing was changed"
        )
    return f"/{names[0]}/{names[1]}{_BELOW}"


def _read(glob: str, subscribe: bool, publish: bool) -> Subscription:  # noqa: FBT001
    names = glob.removesuffix(_BELOW).split("/")
    if glob.endswith(_BELOW) and len(names) == 3 and _WILD.isdisjoint("".join(names)):  # noqa: PLR2004
        _, database, table = names
        return Subscription(database=database, table=table, subscribe=subscribe, publish=publish)
    return Subscription(path=glob, subscribe=subscribe, publish=publish)
