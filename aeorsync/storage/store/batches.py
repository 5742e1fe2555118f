"""Groups items into batches for reading or writing."""

from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

T = TypeVar("T")


def by_size(
    items: Iterable[T], size_of: Callable[[T], int], enough: int, most: int | None = None
) -> Iterator[list[T]]:
    """Yield items in order; a batch ends once it has ``enough`` bytes, or ``most`` items."""
    batch: list[T] = []
    size = 0
    for item in items:
        batch.append(item)
        size += size_of(item)
        if size >= enough or len(batch) == most:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch
