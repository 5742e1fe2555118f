"""Combines the grants of a device: an operation is allowed if any one grant allows it."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Final

from blake3 import blake3

from aeorsync.core.auth.access import NOTHING, Access, Op, Rules, outermost_paths
from aeorsync.core.paths import TreePath

_DENY_ALL: Final = (Rules.parse([("**", "--------")]),)
_MAX_FAST_GRANTS: Final = 32


def unite(grants: Iterable[Access]) -> Access:
    """Return the access that allows what any grant allows. Order and duplicates do not matter."""
    distinct = {one.digest: one for one in grants if not one.is_nobody}
    ordered = tuple(distinct[digest] for digest in sorted(distinct))
    if len(ordered) > 1:
        return _AccessUnion(layers=_DENY_ALL, grants=ordered)
    return ordered[0] if ordered else NOTHING


@dataclass(frozen=True, slots=True)
class _AccessUnion(Access):
    """Two or more grants. Its own `layers` deny everything, so code that reads them is safe."""

    grants: tuple[Access, ...] = ()

    @property
    def alternatives(self) -> tuple[Access, ...]:
        return self.grants

    @property
    def is_slow_to_check(self) -> bool:
        return (
            len(self.grants) > _MAX_FAST_GRANTS
            or Access(tuple(rules for one in self.grants for rules in one.layers)).is_slow_to_check
        )

    def map_grants(self, change: Callable[[Access], Access]) -> Access:
        return replace(self, grants=tuple(map(change, self.grants)))

    def with_cache(self) -> Access:
        return replace(self, grants=tuple(one.with_cache() for one in self.grants))

    def with_private_folders(self, has_store: Callable[[TreePath], bool]) -> Access:
        return unite(one.with_private_folders(has_store) for one in self.grants)

    def may(self, path: str, op: Op) -> bool:
        return any(one.may(path, op) for one in self.grants)

    def history_includes(self, path: TreePath, until_ms: int, created: int | None = None) -> bool:
        covering = (one for one in self.grants if any(one.may(path, op) for op in Op))
        return any(one.history_includes(path, until_ms, created) for one in covering)

    def as_of(self, when_ms: int) -> Access:
        return unite(one.as_of(when_ms) for one in self.grants)

    def may_write_somewhere(self) -> bool:
        return any(one.may_write_somewhere() for one in self.grants)

    def may_list(self, path: str) -> bool:
        return any(one.may_list(path) for one in self.grants)

    def allowed_roots(self, op: Op) -> list[str]:
        return outermost_paths({path for one in self.grants for path in one.allowed_roots(op)})

    def may_inside(self, folder: TreePath, op: Op) -> bool:
        return any(one.may_inside(folder, op) for one in self.grants)

    @property
    def digest(self) -> bytes:
        return blake3(b"\5" + b"".join(one.digest for one in self.grants)).digest()
