"""Decides by ordered rules which operations a caller may perform on a path.

    [{"/assets/**": "-r--l---"}, {"**": "--------"}]

A rule consists of a glob and eight flags. Each flag is its letter or ``-``:

    c create    r read    u update    d delete    l list    i invoke    f functions    y configure

*The first rule whose glob matches a path applies.* A path that matches no rule is denied. A denied
caller gets the same response as for a path that does not exist.

The ancestors of an allowed path, such as ``/`` in the example, can be listed but show only their
allowed children. Order matters here too: a rule that matches and denies an ancestor hides it if
that rule precedes the rule that allows the path below.

Several rule lists may apply to one caller: those of the user, of the key, and of the key that
created it. All lists must allow an operation.

A rule matches both Unicode forms of a name. A rule for a private folder also applies to its store,
unless a rule names the store itself (`core.equivalent_paths`).
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import Enum
from itertools import chain, takewhile

from blake3 import blake3

from aeorsync.core.equivalent_paths import (
    enclosing_stores,
    private_store_path,
    split_store_path,
    to_nfc,
    to_nfc_path,
    unicode_spellings,
)
from aeorsync.core.globs import Glob, escape, is_literal_path, literal_prefix
from aeorsync.core.paths import ROOT, TreePath, are_nested, is_inside
from aeorsync.core.temporary_names import is_temporary
from aeorsync.errors import BadRequestError, NotFoundError

LETTERS = "crudlify"
MAX_RULES = 100
MAX_FOLLOWED_RULES = 1000
"""Maximum length of a rule list, including the denials that moves have added."""
_SLOW_WEIGHT = 256
"""Rule weight above which checking a path takes several times as long as listing it."""
_BASE_MATCH_COST = 16
"""Base cost of matching a path against a glob. See `Glob.weight`."""
_MAX_STORES = 8
"""Maximum ``.private`` names in an allowed path. Each costs one pass over the rules."""
_ALL = "**"
_READ_ONLY_FLAGS = "-r--l---"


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


_READ_OPS = frozenset({Op.READ, Op.LIST})


@dataclass(frozen=True, slots=True)
class _Rule:
    """One rule. Most paths are ruled out by comparing text, which is ten times as fast."""

    glob: Glob
    flags: frozenset[Op]
    target: str
    ending: str
    prefix: str  # `target` in composed form, and a slash
    in_nfc: _Rule | None = None  # the same rule in composed form, if that differs

    @classmethod
    def parse(cls, glob: str, permitted: str) -> _Rule:
        parsed, target = Glob.parse(glob), literal_prefix(glob)
        rule = cls(
            parsed,
            parse_flags(permitted),
            target,
            _glob_literal_suffix(glob),
            f"{to_nfc(target)}/",
        )
        if to_nfc(glob) != glob:
            with suppress(BadRequestError):  # composing can break a range of bytes in brackets
                return replace(rule, in_nfc=cls.parse(to_nfc(glob), permitted))
        return rule

    def matches(self, path: str, nfc_path: str) -> bool:
        """Whether the rule applies to ``path``, in its given or its composed form."""
        found = self._matches_exactly(path)
        if (self.in_nfc is None and path == nfc_path) or found is not self.glob.is_negated:
            return found
        return (self.in_nfc or self)._matches_exactly(nfc_path)  # noqa: SLF001

    def _matches_exactly(self, path: str) -> bool:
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
        """The relative cost of `matches`."""
        is_plain = self.glob.text in {_ALL, self.target, f"{self.target}/{_ALL}"}
        return 0 if is_plain else _BASE_MATCH_COST + self.glob.weight

    @property
    def is_denial(self) -> bool:
        """Whether the rule hides particular paths, and not just everything that is left."""
        return not self.flags and self.glob.text not in {_ALL, f"/{_ALL}"}

    def allows_descendant_of(self, nfc_path: str) -> bool:
        """Whether an NFC path is an ancestor of a path that the rule allows."""
        if not self.flags or self.glob.is_negated:
            return False
        return nfc_path == ROOT or self.prefix.startswith(f"{nfc_path}/")

    def is_within(self, folder: str) -> bool:
        """Whether the glob begins with ``folder``, and so matches nothing outside it."""
        return self.prefix.startswith(f"{to_nfc(folder)}/")

    def names_path(self, path: str) -> bool:
        """Whether the glob is ``path``, or has its first wildcard directly below it."""
        return self.prefix == f"{to_nfc(path)}/"


@dataclass(frozen=True, slots=True)
class Rules:
    """An ordered list of rules.

    A listing makes several consecutive checks for each path, and each of up to 100 globs takes
    microseconds. The last result is therefore cached.
    """

    rules: tuple[_Rule, ...]
    # A cache of all results, if enabled (`Access.with_cache`).
    known: dict[str, frozenset[Op]] | None = field(default=None, repr=False, compare=False)
    # The private folders whose stores these rules open (`Access.with_private_folders`).
    private_roots: frozenset[TreePath] = frozenset()
    covers_stores: bool = True  # whether a rule for a private folder also decides about its store
    _last: list[tuple[str, frozenset[Op]]] = field(
        default_factory=lambda: [("", frozenset())], init=False, repr=False, compare=False
    )

    @classmethod
    def parse(cls, pairs: Iterable[tuple[str, str]]) -> Rules:
        """Parse rules from pairs of a glob and its flags."""
        rules = tuple(_Rule.parse(glob, permitted) for glob, permitted in pairs)
        if len(rules) > MAX_FOLLOWED_RULES:
            raise BadRequestError(f"there are more than {MAX_FOLLOWED_RULES} rules")
        return cls(rules)

    def allowed_ops(self, path: str) -> frozenset[Op]:
        """The operations that are allowed at a path itself."""
        if self.known is not None and path in self.known:
            return self.known[path]
        known, flags = self._last[0]
        if known != path or not path:
            flags = self._compute_allowed_ops(path)
            self._last[0] = path, flags
            if self.known is not None:
                self.known[path] = flags
        return flags

    def _compute_allowed_ops(self, path: str) -> frozenset[Op]:
        nfc_path = to_nfc(path)
        rule = next((rule for rule in self.rules if rule.matches(path, nfc_path)), None)
        flags = frozenset() if rule is None else rule.flags
        if not self.covers_stores:
            return flags
        if path in self.private_roots:
            # `/diary/**` shows the marker file, as it would show a directory.
            inside = (one.flags for one in self._rules_before(rule) if one.names_path(path))
            return flags | (next(inside, flags) & _READ_OPS)
        # A store that a caller creates inside another store must not escape the outer store's
        # rules.
        for number, (root, rest) in enumerate(enclosing_stores(path)):
            if number == _MAX_STORES:
                return frozenset()
            if (inherited := self._private_folder_rule(root, rest, rule)) is not None:
                is_opened = number == 0 and root in self.private_roots
                flags = inherited.flags if is_opened else inherited.flags & flags
        return flags

    def _private_folder_rule(self, root: TreePath, rest: str, own: _Rule | None) -> _Rule | None:
        """Return the rule of a private folder, if it precedes the store path's ``own`` rule."""
        if own is not None and own.is_within(private_store_path(root)):
            return None
        earlier, nfc_root, nfc_path = self._rules_before(own), to_nfc(root), to_nfc(root + rest)
        for_inside = (one for one in earlier if one.matches(root + rest, nfc_path))
        for_marker = (
            one for one in earlier if one.names_path(root) and one.matches(root, nfc_root)
        )
        return next(chain(for_inside, for_marker), None)

    def _rules_before(self, rule: _Rule | None) -> list[_Rule]:
        return list(takewhile(lambda one: one is not rule, self.rules))

    def may_list(self, path: str) -> bool:
        """Whether the folder ``path`` can be listed: it, or something below it, is allowed."""
        in_store = split_store_path(path)
        if in_store is not None and in_store[0] in self.private_roots:
            root, rest = in_store
            if Op.LIST in self.allowed_ops(path) or (not rest and self.may_list(root)):
                return True
        nfc_path = to_nfc(path)
        for rule in self.rules:
            if rule.matches(path, nfc_path):
                flags = rule.flags if in_store is None else self.allowed_ops(path)
                return Op.LIST in flags or rule.allows_descendant_of(nfc_path)
            if rule.allows_descendant_of(nfc_path):
                return True
        return False

    def may_inside(self, folder: TreePath, op: Op) -> bool:
        """See `Access.may_inside`."""
        inside = to_nfc_path(folder)
        for rule in self.rules:
            text, target = rule.glob.text, TreePath(to_nfc(rule.target) or ROOT)
            is_above = is_inside(inside, target) and not is_literal_path(text)
            if is_above and (text == _ALL or is_literal_path(text.removesuffix(f"/{_ALL}"))):
                return op in rule.flags
            if op in rule.flags and (is_above or _is_below(target, inside)):
                return True
        return False

    def with_private_folders(self, has_store: Callable[[TreePath], bool]) -> Rules:
        """See `Access.with_private_folders`."""
        granted = {rule.target for rule in self.rules if rule.flags and rule.target}
        roots = filter(
            has_store, (path for target in granted for path in unicode_spellings(target))
        )
        opened = frozenset(
            root for root in roots if not self._has_explicit_store_rule(private_store_path(root))
        )
        return Rules(self.rules, private_roots=opened) if opened else self

    def _has_explicit_store_rule(self, store: TreePath) -> bool:
        """Whether rules name a store or grant part of it.

        If so, they grant nothing beyond that.
        """
        return any(
            rule.is_within(store) if rule.flags else rule.names_path(store) for rule in self.rules
        )

    def allowed_roots(self, op: Op) -> set[str]:
        """Return folders that contain every path where ``op`` may be allowed."""
        allowing = [rule for rule in self.rules if op in rule.flags]
        targets = {ROOT if rule.glob.is_negated else rule.target or ROOT for rule in allowing}
        found = {path for target in targets for path in unicode_spellings(target)}
        return {*found, *map(private_store_path, found & self.private_roots)}


@dataclass(frozen=True, slots=True)
class Access:
    """The access of one caller: several lists of rules together."""

    # Rule lists that must all allow an operation. Without any list, everything is allowed.
    layers: tuple[Rules, ...] = ()
    is_nobody: bool = False  # whether nothing is allowed, because the user was granted nothing
    # The shared items that the rules follow, each with the time at which its history starts for
    # the caller, in milliseconds since the Unix epoch.
    shares: tuple[tuple[TreePath, int], ...] = ()
    # The path of each share, with its `BoundItem.former`.
    former_shares: tuple[tuple[str, tuple[tuple[str, int, int], ...]], ...] = ()
    # See `storage.access.denied_past`. The first takes the arguments of `history_includes`, and
    # the second a path in the past tree of a request. Both are blocking.
    is_past_denied: Callable[[TreePath, int, int], bool] | None = field(
        default=None, compare=False
    )
    is_hidden: Callable[[str], bool] | None = field(default=None, compare=False)
    # Selects the temporary files that the history includes despite denials. Blocking.
    shows_temporary: Callable[[TreePath], bool] | None = field(default=None, compare=False)

    @classmethod
    def from_rule_lists(cls, layers: Iterable[Sequence[tuple[str, str]]]) -> Access:
        """Return the intersection of lists of (glob, flags). Empty lists impose no restriction."""
        return cls(tuple(Rules.parse(layer) for layer in layers if layer))

    @classmethod
    def read_only(cls, included: Sequence[str], excluded: Sequence[str]) -> Access:
        """Return read-only access to the paths selected by globs.

        An empty ``included`` means all paths. ``excluded`` takes precedence. As in the filter of a
        peer connection, a glob for a private folder does not apply to its store.
        """
        pairs = [(glob, "-" * len(LETTERS)) for glob in excluded]
        pairs += [(glob, _READ_ONLY_FLAGS) for glob in included or (_ALL,)]
        return cls((Rules(tuple(_Rule.parse(*pair) for pair in pairs), covers_stores=False),))

    @property
    def alternatives(self) -> tuple[Access, ...]:
        """The parts that are each described by their `layers`: several for a device's grants."""
        return (self,)

    @property
    def is_unrestricted(self) -> bool:
        """Whether no rule restricts the caller."""
        return not self.layers and not self.is_nobody

    @property
    def is_slow_to_check(self) -> bool:
        """Whether the rules are expensive enough to make even a short listing slow."""
        return sum(rule.weight for rules in self.layers for rule in rules.rules) > _SLOW_WEIGHT

    @property
    def has_denials(self) -> bool:
        """Whether any rule hides particular paths."""
        return any(self._denials())

    def denies(self, path: str) -> bool:
        """Whether a path is unreadable because of a denial, and not for lack of a grant."""
        if self.may(path, Op.READ):
            return False
        nfc_path = to_nfc(path)
        return any(rule.matches(path, nfc_path) for rule in self._denials())

    def may_deny_inside(self, folder: TreePath) -> bool:
        """Whether a denial could apply to anything in a folder."""
        return any(
            rule.glob.is_negated
            or are_nested(TreePath(to_nfc(rule.target or ROOT)), TreePath(to_nfc(folder)))
            for rule in self._denials()
        )

    def _denials(self) -> Iterator[_Rule]:
        for part in self.alternatives:
            for rules in part.layers:
                yield from (rule for rule in rules.rules if rule.is_denial)

    def for_folders(self, *folders: str) -> Access:  # noqa: ARG002
        """Return an access that decides alike inside some folders, without unrelated grants."""
        return self

    def map_grants(self, change: Callable[[Access], Access]) -> Access:
        """Return this access with a change applied to each of its `alternatives`."""
        return change(self)

    def with_cache(self) -> Access:
        """Return a copy for one request that evaluates the rules only once for each path."""
        return replace(self, layers=tuple(replace(one, known={}) for one in self.layers))

    def history_includes(self, path: TreePath, until_ms: int, created: int | None = None) -> bool:
        """Whether the caller's history of a path includes a state that ended at ``until_ms``.

        ``created`` is the state's identity at that path. The rules must allow the path too.
        """
        if self.is_past_denied is not None:
            is_doubtful = is_temporary(path) and self.has_denials
            if is_doubtful and not (self.shows_temporary and self.shows_temporary(path)):
                return False  # it may be the backup of a denied file
            if created is not None and self.is_past_denied(path, until_ms, created):
                return False
        return all(until_ms > start for share, start in self.shares if is_inside(path, share))

    def as_of(self, when_ms: int) -> Access:
        """Return the access to the whole tree of an earlier time, which a later share lacks."""
        return self if all(not start or when_ms > start for _, start in self.shares) else NOTHING

    def with_private_folders(self, has_store: Callable[[TreePath], bool]) -> Access:
        """Return this access, in which a grant for a private folder also opens its store.

        ``has_store`` tells whether a path is a private folder. Without this step, rules only
        restrict access to stores.
        """
        layers = tuple(rules.with_private_folders(has_store) for rules in self.layers)
        return replace(self, layers=layers) if layers else self

    def may(self, path: str, op: Op) -> bool:
        """Whether ``op`` is allowed at a decoded, checked path."""
        if self.is_nobody or (self.is_hidden and self.is_hidden(path)):
            return False
        return all(op in rules.allowed_ops(path) for rules in self.layers)

    def may_read(self, path: str) -> bool:
        """Whether reading is allowed at a decoded, checked path."""
        return self.may(path, Op.READ)

    def may_write_somewhere(self) -> bool:
        """Whether the caller may be able to create or update any path."""
        ops = {Op.CREATE, Op.UPDATE}
        return not self.is_nobody and all(
            any(ops & rule.flags for rule in rules.rules) for rules in self.layers
        )

    def may_list(self, path: str) -> bool:
        """Whether the folder ``path`` can be listed; only its allowed children are shown."""
        if self.is_nobody or (self.is_hidden and self.is_hidden(path)):
            return False
        return all(rules.may_list(path) for rules in self.layers)

    def may_know_exists(self, path: str) -> bool:
        """Whether the caller may learn that ``path`` exists."""
        return self.may(path, Op.READ) or self.may(path, Op.LIST)

    def allowed_roots(self, op: Op) -> list[str]:
        """Folders that contain every path where ``op`` may be allowed; ``/`` when any path may."""
        if self.is_nobody:
            return []
        found: set[str] = {ROOT}
        for rules in self.layers:
            targets = rules.allowed_roots(op)
            if ROOT not in targets:
                found = targets
        return outermost_paths(found)

    def may_inside_or_above(self, folder: TreePath, *ops: Op) -> bool:
        """Whether an operation may be allowed inside a folder or at one of its ancestors."""
        bounds = (TreePath(one) for op in ops for one in self.allowed_roots(op))
        return any(are_nested(folder, bound) for bound in bounds)

    def may_inside(self, folder: TreePath, op: Op) -> bool:
        """Whether ``op`` may be allowed for any path in a folder. True if uncertain."""
        return not self.is_nobody and all(rules.may_inside(folder, op) for rules in self.layers)

    @property
    def rule_lists(self) -> list[list[dict[str, str]]]:
        """The rule lists in the format of API keys: each rule maps a glob to its flags."""
        return [
            [{rule.glob.text: format_flags(rule.flags)} for rule in rules.rules]
            for rules in self.layers
        ]

    @property
    def digest(self) -> bytes:
        """A 32-byte hash of the rules, which distinguishes responses under different rules."""
        hasher = blake3(b"nobody" if self.is_nobody else b"")
        for rules in self.layers:
            hasher.update(b"\1" if rules.covers_stores else b"\4")
            for rule in rules.rules:
                flags = "".join(sorted(op.value for op in rule.flags))
                hasher.update(f"{rule.glob.text}\0{flags}\0".encode())
                if not rule.glob.text.isascii():
                    # Earlier versions matched one Unicode form, so their cursors skipped paths.
                    hasher.update(b"\2")
            for root in sorted(rules.private_roots):
                hasher.update(f"\3{root}\0".encode())
        for share, start in self.shares:
            if start:
                hasher.update(f"\6{share}\0{start}\0".encode())
        return hasher.digest()

    def permission_flags(self, path: str) -> str:
        """The eight flags of a path, as `effective_permissions` shows them."""
        return format_flags([op for op in Op if self.may(path, op)])


EVERYTHING = Access()
NOTHING = Access(is_nobody=True)


def not_found_error(path: str) -> NotFoundError:
    """Return the error for a path that does not exist or is hidden from the caller."""
    return NotFoundError(f"not found: {path}")


def parse_flags(text: str) -> frozenset[Op]:
    """Parse eight permission flags into the operations that they allow."""
    ok = len(text) == len(LETTERS) and all(
        flag in {letter, "-"} for flag, letter in zip(text, LETTERS, strict=True)
    )
    if not ok:
        raise BadRequestError(
            f'permissions must be eight characters, each a letter of "{LETTERS}" or "-", such '
            'as "-r--l---"'
        )
    return frozenset(Op(flag) for flag in text if flag != "-")


def format_flags(ops: Collection[Op]) -> str:
    """Return the eight flags that allow these operations."""
    return "".join(op.value if op in ops else "-" for op in Op)


def subtree_rules(names: Iterable[str], flags: str) -> list[tuple[str, str]]:
    """Return the rules for a file or folder and all its contents.

    ``names`` are the components of its path.
    """
    glob = "".join(f"/{escape(name)}" for name in names)
    return [(glob, flags), (f"{glob}/**", flags)] if glob else [(_ALL, flags)]


def outermost_paths(found: Collection[str]) -> list[str]:
    """Return the paths that are not below another one, in order."""
    return [path for path in sorted(found) if not any(_is_below(path, o) for o in found)]


def _glob_literal_suffix(glob: str) -> str:
    """Return the suffix that all matches of the glob share."""
    return re.split(r"[*?\[\]{}\\]", glob.lstrip("!"))[-1]


def _is_below(path: str, folder: str) -> bool:
    return path != folder and path.startswith("/" if folder == ROOT else folder + "/")
