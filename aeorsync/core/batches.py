"""Groups items into batches for reading or writing."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import cast


def batch_by_size[T](
    items: Iterable[T],
    size_of: Callable[[T], int],
    target_bytes: int,
    max_items: int | None = None,
) -> Iterator[list[T]]:
    """Yield items in order, in batches that end at ``target_bytes`` or at ``max_items``.

    The last item of a batch may take it over the target. For a limit, use `split_into_batches`.
    """
    batch: list[T] = []
    size = 0
    for item in items:
        batch.append(item)
        size += size_of(item)
        if size >= target_bytes or len(batch) == max_items:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def split_into_batches[T](
    sized: Iterable[tuple[T, int]], max_bytes: int, max_items: int | None = None
) -> Iterator[list[T]]:
    """Yield items in order, in batches that stay within ``max_bytes`` and ``max_items``.

    ``sized`` has each item with its size. An item above ``max_bytes`` gets a batch of its own.
    """
    batch: list[T] = []
    size = 0
    for item, item_bytes in sized:
        if batch and (len(batch) == max_items or size + item_bytes > max_bytes):
            yield batch
            batch, size = [], 0
        batch.append(item)
        size += item_bytes
    if batch:
        yield batch


def batched[S: Sequence[object]](items: S, count: int) -> Iterator[S]:
    """Yield consecutive slices of ``count`` items. The last one may be shorter."""
    return (cast("S", items[start : start + count]) for start in range(0, len(items), count))
