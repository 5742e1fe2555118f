"""Decides what a caller may do at a path, by ordered rules.

    [{"/assets/**": "-r--l---"}, {"**": "--------"}]

A rule is a glob and eight flags, each its letter or ``-``:

    c create    r read    u update    d delete    l list    i invoke    f functions    y configure

*The first rule whose glob matches a path decides about it*; a path that none matches is denied. A
caller who is denied gets the same answer as for a path where nothing is.

The folders above an allowed path can be listed, but show only their allowed children: ``/`` in the
example above. The order counts here as well: a rule that matches and denies such a folder hides it
when it stands before the rule that allows the path below.

Several lists may bind one caller: those of the user, of the key, and of the key it was made with.
Then all of them have to allow.
"""

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum

from blake3 import blake3

from aeorsync.core.globs import Glob, fixed_part
from aeorsync.core.paths import ROOT, TreePath, is_inside
from aeorsync.errors import BadRequestError, NotFoundError

LETTERS = "crudlify"
MAX_RULES = 100
_SLOW = 256
"""Weight of rules from which on a path takes several times as long to judge as to list."""
_MATCH = 16
"""Weight of holding a path against a glob at all; see `Glob.weight`."""
_ALL = "**"
_READING = "-r--l---"
_SPECIAL = frozenset("\\*?[]{}!")


class Op(Enum):
    """An operation on a path; the value is the letter of its flag."""

    CREATE = "c"
    READ = "r"
    UPDATE = "u"
    DELETE = "d"
    LIST = "l"
    INVOKE = "i"
    FUNCTIONS = "f"
    CONFIGURE = "y"


@dataclass(frozen=True, slots=True)
class _Rule:
    """One rule. Most paths are ruled out by comparing text, which is ten times as fast."""

    glob: Glob
    flags: frozenset[Op]
    target: str
    ending: str

    @classmethod
    def parse(cls, glob: str, permitted: str) -> "_Rule":
        return cls(Glob.parse(glob), parse_flags(permitted), fixed_part(glob), _ending(glob))

    def matches(self, path: str) -> bool:
        """Whether the rule decides about ``path``."""
        text = self.glob.text
        if text == _ALL:
            return True
        if self.target and not self.glob.is_negated:
            if not path.startswith(self.target):
                return False
            if text == f"{self.target}/{_ALL}":
                return path.startswith(f"{self.target}/")
        if self.ending and not self.glob.is_negated and not path.endswith(self.ending):
            return False
        return self.glob.matches(path)

    @property
    def weight(self) -> int:
        """How long `matches` may take."""
        is_plain = self.glob.text in {_ALL, self.target, f"{self.target}/{_ALL}"}
        return 0 if is_plain else _MATCH + self.glob.weight

    def leads_through(self, path: str) -> bool:
        """Whether ``path`` is a folder above something that the rule allows."""
        if not self.flags or self.glob.is_negated:
            return False
        return path in {ROOT, self.target} or self.target.startswith(path + "/")


@dataclass(frozen=True, slots=True)
class Rules:
    """An ordered list of rules.

    A listing asks several things about each path, one path after the other, and each of up to 100
    globs takes microseconds. So the last answer is kept.
    """

    rules: tuple[_Rule, ...]
    # All answers, where they are kept (`Access.remembering`).
    known: dict[str, frozenset[Op]] | None = field(default=None, repr=False, compare=False)
    _last: list[tuple[str, frozenset[Op]]] = field(
        default_factory=lambda: [("", frozenset())], init=False, repr=False, compare=False
    )

    @classmethod
    def parse(cls, pairs: Iterable[tuple[str, str]]) -> "Rules":
        """Return the rules that pairs of a glob and its flags spell."""
        rules = tuple(_Rule.parse(glob, permitted) for glob, permitted in pairs)
        if len(rules) > MAX_RULES:
            raise BadRequestError(f"there are more than {MAX_RULES} rules")
        return cls(rules)

    def flags(self, path: str) -> frozenset[Op]:
        """The operations that are allowed at a path itself."""
        if self.known is not None and path in self.known:
            return self.known[path]
        known, flags = self._last[0]
        if known != path or not path:
            flags = next((rule.flags for rule in self.rules if rule.matches(path)), frozenset())
            self._last[0] = path, flags
            if self.known is not None:
                self.known[path] = flags
        return flags

    def may_enter(self, path: str) -> bool:
        """Whether the folder ``path`` can be listed: it, or something below it, is allowed."""
        for rule in self.rules:
            if rule.matches(path):
                return Op.LIST in rule.flags or rule.leads_through(path)
            if rule.leads_through(path):
                return True
        return False


@dataclass(frozen=True, slots=True)
class Access:
    """The access of one caller: several lists of rules together."""

    # Lists of rules, all of which have to allow; without any, everything is allowed.
    layers: tuple[Rules, ...] = ()
    is_nobody: bool = False  # whether nothing is allowed, because the user was granted nothing

    @classmethod
    def of(cls, layers: Iterable[Sequence[tuple[str, str]]]) -> "Access":
        """Return the access that lists of (glob, flags) allow together; empty ones do not bind."""
        return cls(tuple(Rules.parse(layer) for layer in layers if layer))

    @classmethod
    def reading(cls, included: Sequence[str], excluded: Sequence[str]) -> "Access":
        """Return an access that only allows reading, of paths chosen by globs.

        No ``included`` means all paths; ``excluded`` wins over it.
        """
        pairs = [(glob, "-" * len(LETTERS)) for glob in excluded]
        pairs += [(glob, _READING) for glob in included or (_ALL,)]
        return cls((Rules(tuple(_Rule.parse(*pair) for pair in pairs)),))

    @property
    def is_everything(self) -> bool:
        """Whether no rule binds the caller."""
        return not self.layers and not self.is_nobody

    @property
    def is_slow(self) -> bool:
        """Whether the rules may take long for each path, so that even a short listing is long."""
        return sum(rule.weight for rules in self.layers for rule in rules.rules) > _SLOW

    def remembering(self) -> "Access":
        """Return the same access for one request; it holds each path against the rules once."""
        return Access(tuple(Rules(one.rules, {}) for one in self.layers), self.is_nobody)

    def may(self, path: str, op: Op) -> bool:
        """Whether ``op`` is allowed at a decoded, checked path."""
        if self.is_nobody:
            return False
        return all(op in rules.flags(path) for rules in self.layers)

    def may_write_somewhere(self) -> bool:
        """Whether there may be a path where something can be made or changed."""
        ops = {Op.CREATE, Op.UPDATE}
        return not self.is_nobody and all(
            any(ops & rule.flags for rule in rules.rules) for rules in self.layers
        )

    def may_enter(self, path: str) -> bool:
        """Whether the folder ``path`` can be listed; only its allowed children are shown."""
        return not self.is_nobody and all(rules.may_enter(path) for rules in self.layers)

    def may_know(self, path: str) -> bool:
        """Whether the caller may learn that something is at ``path``."""
        return self.may(path, Op.READ) or self.may(path, Op.LIST)

    def bounds(self, op: Op) -> list[str]:
        """Folders that contain every path where ``op`` may be allowed; ``/`` when any path may."""
        if self.is_nobody:
            return []
        found: set[str] = {ROOT}
        for rules in self.layers:
            allowing = [rule for rule in rules.rules if op in rule.flags]
            targets = {ROOT if r.glob.is_negated else r.target or ROOT for r in allowing}
            if ROOT not in targets:
                found = targets
        return [path for path in sorted(found) if not any(_is_below(path, o) for o in found)]

    def may_near(self, folder: TreePath, *ops: Op) -> bool:
        """Whether there may be a path in a folder, or one above, where an operation is allowed."""
        bounds = (TreePath(one) for op in ops for one in self.bounds(op))
        return any(is_inside(folder, one) or is_inside(one, folder) for one in bounds)

    @property
    def stated(self) -> list[list[dict[str, str]]]:
        """The lists of rules as keys have them: each a glob and its flags."""
        return [
            [{rule.glob.text: print_flags(rule.flags)} for rule in rules.rules]
            for rules in self.layers
        ]

    @property
    def digest(self) -> bytes:
        """32 bytes that are equal for equal rules; tells answers under different rules apart."""
        hasher = blake3(b"nobody" if self.is_nobody else b"")
        for rules in self.layers:
            hasher.update(b"\1")
            for rule in rules.rules:
                flags = "".join(sorted(op.value for op in rule.flags))
                hasher.update(f"{rule.glob.text}\0{flags}\0".encode())
        return hasher.digest()

    def flags(self, path: str) -> str:
        """The eight flags of a path, as `effective_permissions` shows them."""
        return print_flags([op for op in Op if self.may(path, op)])


EVERYTHING = Access()
NOTHING = Access(is_nobody=True)


def missing(path: str) -> NotFoundError:
    """Return the error for a path where nothing is, and for one the caller may not know of."""
    return NotFoundError(f"not found: {path}")


def parse_flags(text: str) -> frozenset[Op]:
    """Return what eight flags allow."""
    ok = len(text) == len(LETTERS) and all(
        flag in {letter, "-"} for flag, letter in zip(text, LETTERS, strict=True)
    )
    if not ok:
        raise BadRequestError(
            f'permissions are eight characters of "{LETTERS}" or "-" each, as "-r--l---"'
        )
    return frozenset(Op(flag) for flag in text if flag != "-")


def print_flags(ops: Collection[Op]) -> str:
    """Return the eight flags that allow these operations."""
    return "".join(op.value if op in ops else "-" for op in Op)


def rules_inside(names: Iterable[str], flags: str) -> list[tuple[str, str]]:
    """Return the rules for a file or folder and everything in it.

    ``names`` are those on the way there from the root.
    """
    glob = "".join(f"/{_plain(name)}" for name in names)
    return [(glob, flags), (f"{glob}/**", flags)] if glob else [(_ALL, flags)]


def _plain(name: str) -> str:
    """Return a glob that matches only this name."""
    return "".join(f"\\{letter}" if letter in _SPECIAL else letter for letter in name)


def _ending(glob: str) -> str:
    """Return what every match of the glob ends with."""
    return re.split(r"[*?\[\]{}\\]", glob.lstrip("!"))[-1]


def _is_below(path: str, folder: str) -> bool:
    return path != folder and path.startswith("/" if folder == ROOT else folder + "/")
