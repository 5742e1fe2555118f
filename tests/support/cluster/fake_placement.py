"""A fake placement in which this node stores the files of only some folders."""

from dataclasses import dataclass, field

from aeorsync.core.paths import TreePath


@dataclass
class FakePlacement:
    """Places content on this node unless its path begins with one of ``elsewhere``."""

    elsewhere: tuple[bytes, ...] = (b"away",)
    is_limited: bool = True
    digest: str = "one"
    has_missing_content: bool = False
    was_ever_limited: bool = True
    is_leaving: bool = False
    has_lost_packs: bool = False
    nodes: tuple[int, ...] = field(default=(2, 3))

    @property
    def may_lack_chunks(self) -> bool:
        return self.is_limited

    def is_placed_here(self, key: bytes) -> bool:
        return not key.startswith(self.elsewhere)

    def is_limited_at(self, key: bytes) -> bool:
        return not self.is_placed_here(key)

    def may_be_partial(self, key: bytes, written_ms: int | None = None) -> bool:
        del written_ms
        return self.is_limited_at(key)

    def may_lack_content(self, key: bytes) -> bool:
        return self.is_limited_at(key)

    def holders(self, path: TreePath) -> tuple[int, ...]:
        del path
        return self.nodes

    def group_of(self, key: bytes) -> None:
        del key

    def mark_content_missing(self) -> None:
        self.has_missing_content = True
