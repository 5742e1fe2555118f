"""Builds, bounds and filters dictionaries."""

from collections import OrderedDict
from collections.abc import Container, Iterable, Mapping


class BoundedDict[K, V](OrderedDict[K, V]):
    """A dictionary of at most ``limit`` items, which evicts the one that was assigned longest ago.

    Reading does not change the order, and costs no more than in a `dict`. To evict the least
    recently *used* item instead, assign an item again whenever it is used.

    Threads may assign, `get`, `pop` and `clear` without a lock. Iterating needs one. To copy it,
    use ``dict(items)``.
    """

    def __init__(self, limit: int) -> None:
        super().__init__()
        self._limit = limit

    def __setitem__(self, key: K, value: V) -> None:
        """Store an item as the newest, and evict the oldest if there are too many."""
        super().__setitem__(key, value)
        try:
            self.move_to_end(key)
            while len(self) > self._limit:
                self.popitem(last=False)
        except KeyError:
            pass  # another thread has removed items; the next assignment evicts any excess


def without_none[K, V](items: Mapping[K, V | None]) -> dict[K, V]:
    """Return the items whose value is not None."""
    return {key: value for key, value in items.items() if value is not None}


def without_keys[K, V](items: Mapping[K, V], keys: Container[K]) -> dict[K, V]:
    """Return the items whose key is not among ``keys``."""
    return {key: value for key, value in items.items() if key not in keys}


def group_pairs[K, V](pairs: Iterable[tuple[K, V]]) -> dict[K, list[V]]:
    """Return the values of each key. Keys and values keep their order."""
    groups: dict[K, list[V]] = {}
    for key, value in pairs:
        groups.setdefault(key, []).append(value)
    return groups
