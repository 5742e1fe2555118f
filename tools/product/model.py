"""The model of the whole-product test: the users' actions and the expected results.

The model never calls the product. The steps report to it what each actor wrote, read and removed,
and what the servers and disks contain.
"""

import base64
import random
import re
from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import Final

from tools.folders.trees import Seen, digest, original_of
from tools.product.scripts import is_within, moved, parent_of, touches

type Placed = tuple[str, str]
"""The hash of a content, and the path of the file that has it as one of its versions."""

DRAFT_LINES: Final = 4
_MARKER: Final = re.compile(rb"marker-\d{4}-[0-9a-f]{12}")
_NOISE: Final = 200
"""Random bytes after a marker. They prevent compression, so a search finds it in a pack."""
CLONED_BYTES: Final = 100_000
"""More than the 64 KiB from which a node shares a file's blocks."""
_LARGE_BYTES: Final = 600_000
_HUGE_BYTES: Final = 6_000_000
"""More than the 4 MiB from which nodes share a download and relay it (clusters.md)."""
_MARKER_DISTANCE: Final = 10_000


class InvariantError(Exception):
    """One of the four invariants does not hold."""

    def __init__(self, invariant: str, rule: str, detail: str) -> None:
        super().__init__(f"{invariant}: {rule}: {detail}")
        self.kind = f"{invariant}: {rule}"


def versions_in(seen: Seen, below: str = "") -> set[Placed]:
    """Return the contents of all files and conflict copies at or below a path."""
    found = {(leaf.content, path) for path, leaf in seen.tree.items() if leaf.kind == "file"}
    found |= {(content, path) for path, some in seen.copies.items() for content in some}
    return {
        (content, original_of(path))
        for content, path in found
        if is_within(path, below) and not content.startswith("link:")
    }


def kind_at(seen: Seen, path: str) -> str | None:
    return seen.tree[path].kind if path in seen.tree else None


def can_create(seen: Seen, path: str) -> bool:
    """Whether a path is free, and has only directories above it."""
    above = path
    while above := parent_of(above):
        if above in seen.tree and seen.tree[above].kind != "folder":
            return False
    return path not in seen.tree and path not in seen.copies


def hashes_of(versions: Iterable[Placed]) -> set[str]:
    return {content for content, _ in versions}


@dataclass
class Draft:
    """A text file, and the two edits of one line each that people make to it.

    Attributes:
        edits: The number and the text of each edited line.
        is_merged: Whether a node has been seen to merge the edits.
    """

    path: str
    lines: list[bytes]
    edits: list[tuple[int, bytes]] = field(default_factory=list)
    is_merged: bool = False

    def text(self, *edits: tuple[int, bytes]) -> bytes:
        return b"".join((dict(enumerate(self.lines)) | dict(edits)).values())

    @property
    def sides(self) -> set[Placed]:
        return {(digest(self.text(edit)), self.path) for edit in self.edits}

    @property
    def merge(self) -> str | None:
        """The hash of the text with both edits; None unless they are on different lines."""
        return digest(self.text(*self.edits)) if len(dict(self.edits)) == 2 else None


class ContentRegistry:
    """All contents that were ever written.

    Each has a unique marker, except for drafts and their edits. These share lines, so they are
    recognized by their whole text, which is too short to be compressed.

    Attributes:
        drafts: The text files for merging, by the hash of their first version.
    """

    def __init__(self, *, is_cloned: bool = False) -> None:
        self._noise = CLONED_BYTES if is_cloned else _NOISE
        self._hashes: dict[bytes, str] = {}
        self._numbers: dict[str, int] = {}
        self._texts: dict[bytes, str] = {}
        self._bodies: dict[str, bytes] = {}
        self._tails: dict[bytes, bytes] = {}
        self.drafts: dict[str, Draft] = {}

    def new(self, text: bytes | None = None) -> bytes:
        """Return a new content; with ``text``, that text after the marker in a comment."""
        number = len(self._numbers) + 1
        source = random.Random(number)
        marker = _draw_marker(number, source)
        body = b"# " + marker + b"\n" + (text or source.randbytes(self._noise))
        self._hashes[marker], self._numbers[digest(body)] = digest(body), number
        self._bodies[digest(body)] = body
        return body

    def new_large(self) -> bytes:
        """Return a new content that fills several blocks of a mount's cache."""
        return self.new(random.Random(len(self._numbers)).randbytes(_LARGE_BYTES))

    def new_huge(self) -> bytes:
        """Return a new content that nodes relay. Its marker recurs, so each chunk is found."""
        number = len(self._numbers) + 1
        source = random.Random(number)
        marker = _draw_marker(number, source)
        count = _HUGE_BYTES // _MARKER_DISTANCE
        return self.new(marker.join(source.randbytes(_MARKER_DISTANCE) for _ in range(count)))

    def extend(self, content: str) -> tuple[str, bytes] | None:
        """Return the hash of a content after an append, and the bytes to append.

        Return None for a draft, and for a large content, which a node may store in pieces.
        """
        start = self._bodies.get(content)
        if start is None or len(start) > CLONED_BYTES:
            return None
        tail = self.new()
        body = start + tail
        self._hashes[_MARKER.findall(tail)[0]] = digest(body)
        self._numbers[digest(body)] = self._numbers.pop(digest(tail))
        self._bodies[digest(body)], self._tails[body] = body, tail
        return digest(body), tail

    def new_draft(self, path: str) -> bytes:
        source = random.Random(len(self._numbers))
        draft = Draft(path, [_random_line(source) for _ in range(DRAFT_LINES)])
        self.drafts[digest(draft.text())] = draft
        return self._add_text(draft.text())

    def edit_line(self, version: Placed, line: int) -> bytes | None:
        """Return a draft with one line replaced; None if it is no draft, or has both edits."""
        draft = self.drafts.get(version[0])
        if draft is None or draft.path != version[1] or len(draft.edits) == 2:
            return None
        draft.edits.append((line, _random_line(random.Random(len(self._numbers)))))
        self._add_text(draft.text(*draft.edits))
        return self._add_text(draft.text(draft.edits[-1]))

    def _add_text(self, body: bytes) -> bytes:
        self._texts[body] = digest(body)
        self._numbers.setdefault(digest(body), len(self._numbers) + 1)
        return body

    def due_merges(self) -> list[Draft]:
        """Return the drafts whose edits must be merged when they meet on a node."""
        return [draft for draft in self.drafts.values() if draft.merge and not draft.is_merged]

    def found_in(self, data: bytes) -> set[str]:
        """Return the hashes of the contents whose markers or texts occur in some bytes."""
        for body, tail in reversed(self._tails.items()):
            data = data.replace(body, tail)  # only the last marker stands for the whole content
        texts = {content for body, content in self._texts.items() if body in data}
        return texts | {self._hashes[marker] for marker in _MARKER.findall(data)}

    def describe(self, versions: Iterable[Placed]) -> str:
        return ", ".join(sorted(f"{self.name(content)} at {path}" for content, path in versions))

    def name(self, content: str) -> str:
        return f"#{self._numbers[content]}" if content in self._numbers else content[:20]


def _draw_marker(number: int, source: random.Random) -> bytes:
    return f"marker-{number:04}-{source.randbytes(6).hex()}".encode()


def _random_line(source: random.Random) -> bytes:
    return base64.b64encode(source.randbytes(6)) + b"\n"


@dataclass
class PublicLink:
    """A public link, and the possible current paths of the shared file or directory.

    Attributes:
        paths: One path as long as the history is unambiguous, none after a deletion, and several
            when a rename or deletion was concurrent with another change.
        former: Paths at which the shared object was deleted, and by whom.
        renamed_from: Paths from which the shared object was renamed.
        allowed: Contents that have been in the shared object.
        must_work: Whether nothing has happened after which the link may be suspended.
    """

    key_id: str
    address: str
    is_directory: bool
    is_upload: bool
    paths: set[str]
    former: dict[str, str] = field(default_factory=dict)
    renamed_from: set[str] = field(default_factory=set)
    allowed: set[str] = field(default_factory=set)
    must_work: bool = True

    def renamed(self, source: str, target: str, *, is_certain: bool) -> None:
        after = {moved(path, source, target) for path in self.paths}
        self.former |= {moved(path, source, target): who for path, who in self.former.items()}
        self.renamed_from |= self.paths - after
        self.must_work &= is_certain or after == self.paths
        self.paths = after if is_certain else self.paths | after

    def deleted(self, path: str, who: str, *, is_certain: bool) -> None:
        gone = {one for one in self.paths if is_within(one, path)}
        self.must_work &= not gone
        if is_certain:
            self.paths -= gone
            self.former |= dict.fromkeys(gone, who)

    def saved(self, path: str, who: str) -> None:
        """A program that deletes a file and then writes it again has saved that file."""
        if not self.is_directory and self.former.get(path) == who:
            self.paths.add(path)

    def outlasted(self, paths: set[str], base: str) -> None:
        """An edit of the shared file has met its deletion, and brings it back at a free path."""
        if not self.is_directory and base in self.allowed:
            self.paths |= paths & self.former.keys()

    def revoked(self) -> None:
        self.paths, self.former, self.allowed, self.must_work = set(), {}, set(), False
        self.renamed_from = set()

    def restored(self, path: str) -> None:
        """A restore may delete the shared object, or bring it back where it once was."""
        self.paths |= {one for one in (*self.former, *self.renamed_from) if touches(one, path)}
        self.must_work = False


@dataclass
class Model:
    """The expected state: the versions that must exist and the contents that must stay secret.

    Attributes:
        required: Acknowledged versions that no writer who had read them has replaced or deleted.
        secrets: Contents that must be on no node, with the reason and the laptops that may
            have them.
        paths_of: All server paths that each content has had.
        acknowledged: All versions that a server has shown.
        purged: Acknowledged versions that a purge has removed from the history.
        confirmed: Versions whose deletion someone has confirmed.
        changed_at: The number of the last step that changed each path on a server.
        modes: For each file whose mode was changed, its content and the mode that all its copies
            must have.
        saved_over: For each version that a route has saved in place, the content before it.
        renames: The old and new path of each rename that has reached a server, or is about to.
    """

    contents: ContentRegistry = field(default_factory=ContentRegistry)
    required: set[Placed] = field(default_factory=set)
    secrets: dict[str, tuple[str, set[str]]] = field(default_factory=dict)
    paths_of: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    acknowledged: set[Placed] = field(default_factory=set)
    purged: set[Placed] = field(default_factory=set)
    confirmed: set[Placed] = field(default_factory=set)
    changed_at: dict[str, int] = field(default_factory=dict)
    links: list[PublicLink] = field(default_factory=list)
    modes: dict[str, tuple[str, str]] = field(default_factory=dict)
    saved_over: dict[Placed, str] = field(default_factory=dict)
    renames: list[tuple[str, str]] = field(default_factory=list)

    def observe(self, server: Seen) -> None:
        """Record the current tree of a server."""
        # A file that is only named like a conflict copy has its history under that name.
        files = {(leaf.content, path) for path, leaf in server.tree.items() if leaf.kind == "file"}
        sides = versions_in(Seen({}, server.copies, []))
        self.acknowledged |= files | sides
        for content, path in versions_in(server):
            self.paths_of[content].add(path)
        self.modes = {
            path: (content, mode)
            for path, (content, mode) in self.modes.items()
            if versions_in(server, path) == {(content, path)}
        }
        for link in self.links:
            for path in link.paths:
                link.allowed |= hashes_of(versions_in(server, path))

    def replace(self, old: Collection[Placed], new: Collection[Placed] = ()) -> None:
        """Record an acknowledged change by a writer that had read ``old``."""
        self.required = self.required - {*old} | {*new}

    def later_paths(self, path: str) -> set[str]:
        """Return a path and those to which users have moved it. Unsent work follows such moves."""
        paths = {path}
        for source, target in self.renames:
            paths |= {moved(earlier, source, target) for earlier in paths}
        return paths

    def edited(self, version: Placed, replaced: Collection[str]) -> None:
        """Record an edit, which must not widen the mode of a file after ``chmod 600``."""
        content, path = version
        if len(replaced) == 1 and content not in replaced:
            [self.saved_over[version]] = replaced
        if path in self.modes and self.modes[path][1] == "600":
            self.modes[path] = content, "600"

    def is_edit_of(self, version: Placed, content: str) -> bool:
        """Whether saves in place have led from a content to a version."""
        earlier = {version[0]}
        while (before := self.saved_over.get(version)) and before not in earlier:
            earlier.add(before)
            version = before, version[1]
        return content in earlier

    def uploaded_again(self, versions: Iterable[Placed]) -> None:
        """A purge does not stop someone from uploading their own copy under another name."""
        for content, _ in versions:
            if self.secrets.get(content, ("",))[0] == "purged":
                del self.secrets[content]

    def missing(self, server: Seen) -> set[Placed]:
        """Return the required versions whose content is neither current nor in a conflict."""
        present = hashes_of(versions_in(server))
        return {one for one in self.required if one[0] not in present}

    def follow_renames(self, server: Seen) -> None:
        """Require each content where it is now, if a concurrent rename has moved it."""
        present = versions_in(server)
        strays = self.required - present
        unplaced = hashes_of(strays) - hashes_of(self.required & present)
        self.replace(strays, [one for one in present if one[0] in unplaced])

    def is_unchanged_since(self, path: str, step: int) -> bool:
        """Whether nothing at, below or above a path has changed on a server after a step."""
        return not any(at > step and touches(one, path) for one, at in self.changed_at.items())

    def only_ever_within(self, directory: str) -> set[str]:
        """Return the contents that no server has had outside a path."""
        return {
            content
            for content, paths in self.paths_of.items()
            if paths and all(is_within(path, directory) for path in paths)
        }
