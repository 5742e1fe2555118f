"""Generates versions from small value pools, because bugs show up in collisions."""

from functools import cache
from random import Random

from aeorsync.core.hashing import content_hash
from aeorsync.core.hlc import make_stamp
from aeorsync.core.merge import join
from aeorsync.core.versions import NO_CONTENT, Content, Entry, Kind, Version

NODES = (11, 22, 33)
BODIES = (b"", b"x", b"y")


def version(  # noqa: PLR0913
    incarnation: int = 11,
    n: int = 1,
    *,
    body: bytes = b"x",
    vector: tuple[tuple[int, int], ...] = (),
    wall_ms: int = 1000,
    deleted: bool = False,
    base: bytes = b"",
    kind: Kind = Kind.FILE,
    node: int = 0,
) -> Version:
    """Build a version with defaults for all irrelevant fields."""
    name = content_hash(body)
    refs = name + len(body).to_bytes(8) if body and kind == Kind.FILE else b""
    content = NO_CONTENT if kind == Kind.DIRECTORY else Content(name, len(body), 0, refs)
    return Version(
        kind=int(kind),
        deleted=deleted,
        content=content,
        target="t" if kind == Kind.SYMLINK else "",
        content_type="text/plain",
        executable=False,
        mtime=0,
        created=1,
        stamp=make_stamp(wall_ms),
        node=node or incarnation,
        incarnation=incarnation,
        n=n,
        vector=vector,
        base=content_hash(base) if base else b"",
    )


@cache
def histories() -> list[list[Entry]]:
    return [_history(Random(seed)) for seed in range(400)]


def _history(draw: Random) -> list[Entry]:
    """Entries as a few nodes come to hold them: each step writes or exchanges.

    Vectors are closed, as all real ones are: a writer's context is that of an entry it holds.
    """
    held: dict[int, Entry | None] = dict.fromkeys(NODES)
    counters = dict.fromkeys(NODES, 0)
    states: list[Entry] = []
    for _ in range(draw.randint(1, 8)):
        node, other = draw.choice(NODES), held[draw.choice(NODES)]
        if other is None or draw.random() < 0.5:
            counters[node] += 1
            seen = draw.choice([held[node], *states])
            written = version(
                node,
                counters[node],
                body=draw.choice(BODIES),
                vector=seen.context if seen else (),
                wall_ms=draw.randint(1, 4),
                deleted=draw.random() < 0.5,
                base=draw.choice(BODIES),
            )
            other = Entry((written,))
        held[node] = join(held[node], other)
        states.append(held[node])
    return states
