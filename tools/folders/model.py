"""The expected content of several synced folders after concurrent changes.

Every written content is unique, and the model records it with its path. A writer *ends* the
content that it overwrites, deletes or moves away. Once all folders are idle:

    alive     content that nobody ended must exist, as a file or as a conflict copy
    ended     content that was written once at a path and ended there must not reappear there,
              except as one version of a conflict
    foreign   content that nobody wrote, or that nobody put at that path, must never exist

Concurrent changes to one path have no order, so the model does not check cases with two valid
outcomes. Content may be present or absent if it was written twice at one path, or if someone
changed its modification time or mode. Edits and deletions follow a concurrent rename, so content
that someone overwrote or deleted at one path need not stay where someone else has moved it.
"""

import re
import time
from collections import Counter, deque
from dataclasses import dataclass, field
from typing import Final

from tools.folders.trees import Seen, original_of

EMPTY: Final = "af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262"
Instance = tuple[str, str]


@dataclass
class Model:
    """The record of all writes and removals so far."""

    births: Counter[Instance] = field(default_factory=Counter)
    alive: set[Instance] = field(default_factory=set)
    touched: set[Instance] = field(default_factory=set)
    known: set[str] = field(default_factory=lambda: {EMPTY})
    moves: list[tuple[str, str]] = field(default_factory=list)
    round_moves: list[tuple[str, str, str]] = field(default_factory=list)  # folder, old, new path
    removals: Counter[Instance] = field(default_factory=Counter)  # the ends that were no moves
    sources: dict[Instance, str] = field(default_factory=dict)
    log: deque[str] = field(default_factory=lambda: deque(maxlen=20_000))
    began: float = field(default_factory=time.monotonic)

    def note(self, who: str, what: str) -> None:
        """Write down what was done, for the report."""
        self.log.append(f"{time.monotonic() - self.began:9.3f} {who} {what}")

    def born(self, content: str, path: str) -> None:
        """Somebody wrote a content to a path.

        A content that was there before is the same version to all servers, whoever brings it
        back: who saw it may have ended it meanwhile, so it need not stay.
        """
        self.note("  ", f"written: {content} at {path}")
        self.known.add(content)
        self.births[content, path] += 1
        if self.births[content, path] == 1:
            self.alive.add((content, path))

    def ended(self, content: str, path: str) -> None:
        """Somebody who saw a content at a path overwrote it, deleted it or moved it away."""
        self.note("  ", f"ended: {content} at {path}")
        self.alive.discard((content, path))
        self.removals[content, path] += 1
        self.seen_at(content, path)

    def seen_at(self, content: str, path: str) -> None:
        """Somebody acted on a content at a path. If nobody put it there, it followed a rename."""
        if not self.births[content, path]:
            self.alive -= {(content, earlier) for earlier in self._earlier_paths(path)}
            self.touched |= {(content, earlier) for earlier in self._earlier_paths(path)}
            for earlier in self._earlier_paths(path):
                if self.births[content, earlier]:
                    self.sources.setdefault((content, path), earlier)

    def carried(self, content: str, source: str, target: str) -> None:
        """The last end of a content was a move to another path."""
        self.removals[content, source] -= 1
        self.sources[content, target] = source

    def _was_removed_elsewhere(self, content: str, path: str) -> bool:
        """Whether someone removed this file at an earlier path, or after a rename of their own."""
        route = self._route(content, path)
        return any(
            removed == content
            and count > 0
            and other != path
            and route & self._route(content, other)
            for (removed, other), count in self.removals.items()
        )

    def _route(self, content: str, path: str) -> set[str]:
        """Return a path, and those from which a content was carried to it."""
        route = [path]
        while (source := self.sources.get((content, route[-1]))) and source not in route:
            route.append(source)
        return set(route)

    def touch(self, content: str, path: str) -> None:
        """Somebody changed times or bits of it."""
        self.note("  ", f"touched: {content} at {path}")
        self.touched.add((content, path))

    def moved(self, folder: str, source: str, target: str) -> None:
        """A file or folder got another name; what arrives in it meanwhile arrives under that.

        If the same path is renamed in another synced folder in the same round, that may be the
        same item, and either name wins. In the same synced folder, it is a new item.
        """
        self.moves.append((source, target))
        self.moves.append((target, f"{target} (2)"))  # an entry that is in its way gets a number
        for other_folder, old, new in self.round_moves:
            if other_folder == folder:
                continue
            if old == source:
                self.moves += [(new, target), (target, new)]
            # Work in a renamed folder follows someone else's rename of an item inside it.
            elif source.startswith(f"{old}/"):
                self.moves.append((new + source.removeprefix(old), target))
            elif old.startswith(f"{source}/"):
                self.moves.append((target + old.removeprefix(source), new))
        self.round_moves.append((folder, source, target))

    def wrong(self, seen: Seen) -> list[str]:
        """What must not be as it is, or is not and must be; in words."""
        self.round_moves.clear()
        places = [
            (leaf.content, original_of(path)) for path, leaf in seen.tree.items() if leaf.content
        ]
        copies = [(content, path) for path, some in seen.copies.items() for content in some]
        present = {content for content, _ in places} | {content for content, _ in copies}
        lost = {(c, p) for c, p in self.alive if c not in present}
        lost = {instance for instance in lost if not self._was_removed_elsewhere(*instance)}
        return [
            *(f"lost: {content} of {path}" for content, path in sorted(lost)),
            *(f"foreign bytes: {c} at {p}" for c, p in places + copies if c not in self.known),
            *(
                f"foreign path: {c} at {p}"
                for c, p in places + copies
                if c in self.known and not self._may_be_at(c, p)
            ),
            *(
                f"resurrected: {c} at {p}"
                for c, p in places + copies
                if self._is_over(c, p) and not self._is_contested(c, p, seen)
            ),
        ]

    def story_of(self, line: str) -> list[str]:
        """What was done to the content and the path that a line is about."""
        keys = re.findall(r"[0-9a-f]{64}", line)
        path = re.search(r"(?: at | of |: )(?![0-9a-f]{64})(\w[^:]*/[^:]+)", line)
        if path is not None:
            keys.append(path[1])
        return [entry for entry in self.log if any(key in entry for key in keys)]

    def _is_over(self, content: str, path: str) -> bool:
        place = (content, path)
        if content == EMPTY or place in self.touched or place in self.alive:
            return False
        return self.births[place] == 1

    def _is_contested(self, content: str, path: str, seen: Seen) -> bool:
        """Whether it is one of the versions of a conflict, which stay until somebody chooses.

        Somebody may then choose it: it is as if it were written anew.
        """
        is_so = path in seen.copies or any(
            original_of(other) == path != other for other in seen.tree
        )
        if is_so:
            self.births[content, path] += 1
        return is_so

    def _may_be_at(self, content: str, path: str) -> bool:
        """Whether it was written there, or in a folder that was there before it was renamed."""
        # What looks like a copy may be a file of its own by now, with copies of its own.
        return content == EMPTY or any(
            self.births[content, at] or self.births[content, original_of(at)]
            for at in self._earlier_paths(path)
        )

    def _earlier_paths(self, path: str) -> list[str]:
        """Return a path, and those from which renames lead to it.

        A chain undoes each rename at most once. Otherwise, after `d/e` became `f` and then `d`,
        `d/x` would lead to `d/e/x`, `d/e/e/x` and so on. Only the shortest chain to a path counts.
        """
        undone: dict[str, frozenset[int]] = {path: frozenset()}  # indexes of moves, by path
        paths = [path]
        for later in paths:  # the list grows
            for index, (source, target) in enumerate(self.moves):
                if index in undone[later] or not f"{later}/".startswith(f"{target}/"):
                    continue
                before = source + later[len(target) :]
                if before not in undone:
                    undone[before] = undone[later] | {index}
                    paths.append(before)
        return paths
