"""Tests that a version is replaced only by a writer that had seen it.

A version vector means "everything up to n". This test also tracks the exact set of versions that
each writer had seen. Every dropped version must be in the exact history of a retained version.
"""

from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.versions import Dot, Entry
from tests.support.storage.repositories import entry_at, exchange, memory_repository, pull, put

WORDS = st.sampled_from(["put", "edit", "edit", "read", "pull"])


@settings(max_examples=30)
@given(st.lists(st.tuples(WORDS, st.integers(0, 1), st.integers(0, 1)), min_size=8, max_size=30))
def test_every_dropped_version_was_seen_by_a_retained_version(
    steps: list[tuple[str, int, int]],
) -> None:
    nodes = [memory_repository(1), memory_repository(2)]
    # Two clients edit the version they last read or wrote, on either node.
    bases, seen = [(), ()], [frozenset[Dot](), frozenset[Dot]()]
    histories: dict[Dot, frozenset[Dot]] = {}

    def all_seen(entry: Entry | None) -> frozenset[Dot]:
        dots = [version.dot for version in entry.versions] if entry else []
        return frozenset(dots).union(*(histories[dot] for dot in dots))

    for number, (word, at, who) in enumerate(steps):
        entry = entry_at(nodes[at], "/f")
        if word == "pull":
            pull(nodes[at], nodes[1 - at])
        elif word == "read" and entry is not None:
            bases[who], seen[who] = entry.context, all_seen(entry)
        elif word == "put":
            histories[put(nodes[at], "/f", b"%d" % number).dot] = all_seen(entry)
        elif word == "edit":
            version = put(nodes[at], "/f", b"%d" % number, base=bases[who])
            histories[version.dot] = seen[who]
            bases[who], seen[who] = version.context, seen[who] | {version.dot}
    exchange(*nodes)
    entry = entry_at(nodes[0], "/f")
    assert entry == entry_at(nodes[1], "/f")
    assert histories.keys() <= all_seen(entry)
    # No retained version was seen by another retained version.
    kept = {version.dot for version in entry.versions} if entry else set()
    assert not any(kept & histories[dot] for dot in kept)
