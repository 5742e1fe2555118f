"""Builds, bounds and filters dictionaries."""

from collections.abc import Container, Iterable, Mapping
from typing import TypeVar

K = TypeVar("K")
V = TypeVar("V")


def evict_oldest(items: dict[K, V], limit: int) -> None:
    """Remove the item that was inserted first, if there are more than ``limit``."""
    if len(items) > limit:
        del items[next(iter(items))]


def without_none(items: Mapping[K, V | None]) -> dict[K, V]:
    """Return the items whose value is not None."""
    return {key: value for key, value in items.items() if value is not None}


def without_keys(items: Mapping[K, V], keys: Container[K]) -> dict[K, V]:
    """Return the items whose key is not among ``keys``."""
    return {key: value for key, value in items.items() if key not in keys}


def group_pairs(pairs: Iterable[tuple[K, V]]) -> dict[K, list[V]]:
    """Return the values of each key. Keys and values keep their order."""
    groups: dict[K, list[V]] = {}
    for key, value in pairs:
        groups.setdefault(key, []).append(value)
    return groups
