"""Asks members that take only a part whether they could bring back what a tombstone deleted.

Over a link with filters or a start time a node learns no knowledge, so it cannot acknowledge
(`core.replication.knowledge`). It says what it holds instead:

    /.aeordb-system/questions/<node id>    `Question`: tombstones that all others have acknowledged
    /.aeordb-system/answers/<node id>      `Answers`: for each, what this member has at its path

Whatever its filters are or become, a member cannot bring back a file at whose path it has nothing,
or that very tombstone. Anything else there keeps the tombstone, which it gets once its filters let
the path pass.

Each question is asked twice, and both answers must agree. Otherwise a member could say "nothing",
and then get the file from one that says "the tombstone" only later.

A member may be put back from an old backup, and then has to find out what was forgotten meanwhile
(`cluster.members.absence`). So its answers count only if a node that knows the tombstone lets it
see all files.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum
from itertools import chain
from typing import Final, TypeVar

import msgspec
from blake3 import blake3

from aeorsync.cluster.peers.records import LinkBook
from aeorsync.core.paths import SYSTEM, TreePath, join, name
from aeorsync.core.versions import Entry, encode_entry
from aeorsync.errors import UNREADABLE
from aeorsync.storage.changes.operations import FileState, put_file
from aeorsync.storage.records.followed import read_record
from aeorsync.storage.records.members import Members
from aeorsync.storage.repository import Repository

QUESTIONS: Final = join(SYSTEM, "questions")
ANSWERS: Final = join(SYSTEM, "answers")
MAX_ASKED: Final = 20_000
"""Tombstones in one question."""
_HASH: Final = 16
_MAX_RECORD: Final = 1 << 23


class Held(IntEnum):
    """What a member has at the path of a tombstone."""

    NOTHING = 0
    THE_TOMBSTONE = 1
    SOMETHING_ELSE = 2


class Question(msgspec.Struct, frozen=True, array_like=True):
    """What a node asks. It names no path, since it passes all filters.

    Attributes:
        node_id: Who asks.
        id: Differs each time.
        tombstones: For each the hashes of its key and of its entry; none while nothing is asked.
    """

    node_id: int
    id: bytes
    tombstones: list[tuple[bytes, bytes]]


class Answers(msgspec.Struct, frozen=True, array_like=True):
    """What a member that takes only a part says.

    Attributes:
        node_id: The member.
        sources: The nodes of which it takes a part, and that would give it everything.
        members: All members that it knows, and so all to which it may have given files.
        held: By id of a question one `Held` for each tombstone.
    """

    node_id: int
    sources: frozenset[int]
    members: frozenset[int]
    held: dict[bytes, bytes]


_R = TypeVar("_R", Question, Answers)


@dataclass(frozen=True, slots=True)
class Unheard:
    """An old tombstone that only members which take a part have not acknowledged: ``by``."""

    key: bytes
    entry: Entry
    by: frozenset[int]


@dataclass(frozen=True, slots=True)
class _Poll:
    """A question that waits for its answers.

    Attributes:
        id: Of the question.
        asked: Its tombstones, in its order.
        members: The members when it was first asked.
        first: What each has answered the first time; None until all have.
    """

    id: bytes
    asked: Sequence[Unheard]
    members: frozenset[int]
    first: Mapping[int, bytes] | None


class Polls:
    """Asks and answers for one node. Blocking; for one thread at a time.

    A restart forgets the question, which is then asked anew.

    Attributes:
        kept: Keys of the tombstones at whose paths a member has something else.
    """

    def __init__(self, repository: Repository, is_quiet: Callable[[], bool]) -> None:
        """Prepare; ``is_quiet`` tells whether no entries are on their way from or to a peer."""
        self._repository = repository
        self._members = Members(repository)
        self._node = repository.head.node
        self._is_quiet = is_quiet
        self._poll: _Poll | None = None
        self.kept: set[bytes] = set()

    def answers(self) -> dict[int, Answers]:
        """Return what the members that take only a part have said last, by node id."""
        return self._read(ANSWERS, Answers)

    def answer(self) -> None:
        """If this node takes only a part, say so, and answer all questions; durable on return."""
        sources = frozenset(
            link.node_id
            for link in LinkBook(self._repository).links()
            if link.node_id and link.leaves_out and not (link.given_paths or link.given_excludes)
        )
        said = self.answers().get(self._node)
        if said is None and not sources:
            return
        questions = self._read(QUESTIONS, Question).values() if sources else ()
        # A file that is on its way is not here yet, though its giver may have acknowledged since.
        if not self._is_quiet():
            return
        before = {} if said is None else said.held
        held = {
            one.id: before.get(one.id) or self._held(one) for one in questions if one.tombstones
        }
        answers = Answers(self._node, sources, frozenset(self._members.all()), held)
        if answers != said:
            self._write(ANSWERS, answers)

    def _held(self, question: Question) -> bytes:
        paths = {path for path, _ in question.tombstones}
        with self._repository.view() as view:
            entries = chain(view.walk(system=True), view.tombstones(system=True))
            here = {path: _hash(data) for key, data in entries if (path := _hash(key)) in paths}
        return bytes(_compared(here.get(path), entry) for path, entry in question.tombstones)

    def ask(self, unheard: Sequence[Unheard], members: frozenset[int]) -> list[Unheard]:
        """Take the next step with a question, and return the tombstones that may go.

        Args:
            unheard: The tombstones that wait now, without those in `kept`.
            members: The members that were not removed.
        """
        poll = self._poll
        if poll is None or poll.members != members or not unheard:
            self._put(unheard, members, None)
            return []
        answers = self.answers()
        asked = frozenset[int]().union(*(one.by for one in poll.asked))
        held = {node: answers[node].held.get(poll.id, b"") for node in asked & answers.keys()}
        if any(len(held.get(node, b"")) != len(poll.asked) for node in asked):
            return []
        if poll.first is None:
            self._put(poll.asked, members, held)
            return []
        self._put((), members, None)
        known = members | self._members.gone()
        if not all(answers[node].members <= known for node in asked):
            return []
        return self._judge(poll.asked, poll.first, held, unheard)

    def _judge(
        self,
        asked: Sequence[Unheard],
        first: Mapping[int, bytes],
        second: Mapping[int, bytes],
        unheard: Sequence[Unheard],
    ) -> list[Unheard]:
        """Return the tombstones that still wait as they did, and that both answers let go."""
        waiting = {one.key: one for one in unheard}
        free = []
        for at, one in enumerate(asked):
            if any(second[node][at] >= Held.SOMETHING_ELSE for node in one.by):
                self.kept.add(one.key)
            elif waiting.get(one.key) == one and all(
                first[node][at] == second[node][at] for node in one.by
            ):
                free.append(one)
        return free

    def _put(
        self, asked: Sequence[Unheard], members: frozenset[int], first: Mapping[int, bytes] | None
    ) -> None:
        """Publish a question; without tombstones, take back the one that stands."""
        self._poll = None
        if not asked:
            standing = self._read(QUESTIONS, Question).get(self._node)
            if standing is not None and standing.tombstones:
                self._write(QUESTIONS, Question(self._node, b"", []))
            return
        head = self._repository.head
        tombstones = [(_hash(one.key), _hash(encode_entry(one.entry))) for one in asked]
        mark = _hash(msgspec.msgpack.encode((self._node, head.root, head.stamp, tombstones)))
        self._write(QUESTIONS, Question(self._node, mark, tombstones))
        self._poll = _Poll(mark, asked, members, first)

    def _read(self, folder: TreePath, kind: type[_R]) -> dict[int, _R]:
        """Return the records in a folder; none of a node whose older copy has written one, too."""
        found = {}
        with self._repository.view() as view:
            for child in view.children(folder, system=True):
                if child.version is None or child.entry is None or len(child.entry.versions) > 1:
                    continue
                data = read_record(self._repository, child.version.content, bytes, _MAX_RECORD)
                with suppress(*UNREADABLE):
                    record = msgspec.msgpack.decode(data or b"", type=kind)
                    if str(record.node_id) == name(child.path):
                        found[record.node_id] = record
        return found

    def _write(self, folder: TreePath, record: Question | Answers) -> None:
        content = self._repository.store_small(msgspec.msgpack.encode(record))
        path, file = join(folder, str(self._node)), FileState(content, "application/msgpack")
        self._repository.commit(lambda draft: put_file(draft, path, file)).result()


def can_answer(
    unheard: frozenset[int], members: frozenset[int], answers: Mapping[int, Answers]
) -> bool:
    """Whether the answers of those members count that have not acknowledged a tombstone."""
    knowing = members - unheard
    return all(node in answers and answers[node].sources & knowing for node in unheard)


def _compared(here: bytes | None, tombstone: bytes) -> Held:
    if here is None:
        return Held.NOTHING
    return Held.THE_TOMBSTONE if here == tombstone else Held.SOMETHING_ELSE


def _hash(data: bytes) -> bytes:
    return blake3(data).digest(length=_HASH)
