"""The state of one scenario (a few users with a folder each, and two nodes) and its invariants."""

from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from tools.worlds.people import GONE, TOP, Person
from tools.worlds.servers import Servers
from tools.worlds.truth import Place, Truth

NAMES: Final = ("Ada", "Bob", "Cy")


class ViolationError(Exception):
    """A file was lost, was resurrected, or appeared where it is not allowed."""


@dataclass
class World:
    """The users, nodes and oracle of one scenario.

    Attributes:
        base: The working directory.
        servers: The nodes.
        people: All users.
        truth: The record of the users' actions.
        log: What happened, for a report.
        wrong: Failures that a fault's own checks found.
        written: The number of contents written.
        last_acts: What has to happen once all faults have ended, before the final check.
        stack: Cleanup actions that run after the final check.
    """

    base: Path
    servers: Servers
    truth: Truth = field(default_factory=Truth)
    log: list[str] = field(default_factory=list)
    wrong: list[str] = field(default_factory=list)
    people: list[Person] = field(default_factory=list)
    written: int = 0
    last_acts: list[Callable[[], None]] = field(default_factory=list)
    stack: ExitStack = field(default_factory=ExitStack)

    def __post_init__(self) -> None:
        """Let people come."""
        self.people = [self.person(name) for name in NAMES]

    def person(self, name: str) -> Person:
        """Somebody with an empty folder."""
        return Person(name, self.base, self.servers, self.truth, self.log.append)

    def others(self, me: Person) -> list[Person]:
        """Everybody else."""
        return [one for one in self.people if one is not me]

    # For disturbances

    def text(self, who: Person) -> str:
        """A content that nobody ever wrote; all are of equal length."""
        self.written += 1
        return f"{who.name} {self.written:04}".rjust(8)

    def sync(self, *people: Person) -> None:
        """Let some people sync, one after the other; nothing may be lost by that.

        Who is told that this is not the folder it was follows the advice: forget, and begin anew.

        Raises:
            ViolationError: Something was lost.
        """
        for who in people:
            self.servers.clock.advance_s(2)
            before = self.servers.shown(TOP, who.node)
            if who.sync() in GONE:
                who.forget()
                who.sync()
            self.check(who, before)

    def share(self, me: Person, *paths: str) -> None:
        """See that everybody has these files."""
        for path in paths:
            if path not in me.files:
                me.write(path, self.text(me))
        if not all({*paths} <= {*one.files} for one in self.others(me)):
            self.sync(me, *self.others(me))

    def until_the_end[T](self, context: AbstractContextManager[T]) -> T:
        """Enter something that lasts until all is judged."""
        return self.stack.enter_context(context)

    # Judging

    def check(self, who: Person, before: set[Place]) -> None:
        """See that a pass took nothing away that nobody ended, and sent nothing strange.

        Raises:
            ViolationError: It did.
        """
        shown = self.servers.shown(TOP, who.node)
        if wrong := [*self.wrong, *self.truth.lost(shown, before), *self.truth.foreign(shown)]:
            raise ViolationError(f"after {who.name}'s pass", *wrong)

    def judge(self) -> None:
        """See that all is as it has to be, once all is quiet.

        Raises:
            ViolationError: It is not.
        """
        shown, truth = self.servers.shown(TOP), self.truth
        wrong = [*self.wrong, *truth.lost(shown)]
        wrong += [*truth.foreign(shown), *truth.back(shown)]
        for who in self.people:
            here = who.shown()
            due = {place for place in shown if who.has(place[1]) and not who.is_told(place[1])}
            wrong += [f"missing in {who.name}'s folder: {place}" for place in sorted(due - here)]
            wrong += [f"only in {who.name}'s folder: {place}" for place in sorted(here - shown)]
        if wrong:
            raise ViolationError("in the end", *wrong)
