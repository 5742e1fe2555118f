"""Determines what a caller could read before its shared items were moved."""

from dataclasses import replace

from aeorsync.core.auth.access import Access, Op, Rules, format_flags
from aeorsync.core.auth.access_union import unite
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.globs import escape
from aeorsync.core.paths import TreePath, is_inside, to_names


def _former_paths(access: Access, when_ms: int) -> list[tuple[TreePath, TreePath]]:
    """Return each share that has moved since a time, with its path then: two during a move."""
    former = []
    unshared = set()
    for share, stays in access.former_shares:
        paths = [path for path, start, end in stays if start < when_ms <= end]
        former += [(TreePath(share), TreePath(path)) for path in paths]
        if not paths:  # several rule lists may follow one item, and all must have done so then
            unshared.add(share)
    return [(share, path) for share, path in former if share not in unshared]


def is_in_moved_share(access: Access, path: TreePath, when_ms: int) -> bool:
    """Whether a path is in a share that was elsewhere at a time of the caller's history."""
    return any(
        is_inside(path, share) and earlier != share
        for part in access.alternatives
        for share, earlier in _former_paths(part, when_ms)
    )


def access_for_restore(access: Access, path: TreePath, when_ms: int) -> Access:
    """Like `Access.as_of`, but keep the share that contains a path if it has only moved since."""
    parts = []
    for part in access.alternatives:
        moved = {share for share, _ in _former_paths(part, when_ms) if is_inside(path, share)}
        others = tuple((share, start) for share, start in part.shares if share not in moved)
        if not replace(part, shares=others).as_of(when_ms).is_nobody:
            parts.append(part)
    return unite(parts)


def access_at(access: Access, when_ms: int) -> Access:
    """Return an access whose rules also apply where its shares were at a time.

    It is valid only for states of that time, because other items may have those paths now.
    """
    if len(access.alternatives) > 1:
        return unite(access_at(part, when_ms) for part in access.alternatives)
    former = _former_paths(access, when_ms)
    if not former:
        return access
    shares = [(share, start) for share, start in access.shares if (share, share) not in former]
    layers = tuple(_repeat_rules(rules, access, former) for rules in access.layers)
    return replace(access, layers=layers, shares=tuple(shares))


def _repeat_rules(rules: Rules, access: Access, former: list[tuple[TreePath, TreePath]]) -> Rules:
    """Repeat the rules inside each moved share at its former path."""
    repeated = []
    for rule in rules.rules:
        repeated.append(rule)
        around = [share for share, _ in access.shares if rule.is_within(share)]
        if Op.READ in rule.flags:  # the innermost share may be more recent than the others
            around = sorted(around, key=len)[-1:]
        for share, path in former:
            if share in around:
                glob = _glob(path) + rule.glob.text.removeprefix(_glob(share))
                repeated.append(rule.parse(glob, format_flags(rule.flags)))
    roots = rules.private_roots | {path for share, path in former if share in rules.private_roots}
    return replace(rules, rules=tuple(repeated), known=None, private_roots=roots)


def _glob(path: TreePath) -> str:
    return "".join(f"/{escape(name)}" for name in to_names(path))


def may_read_subtree(access: Access, folder: TreePath) -> bool:
    """Whether everything inside a folder is readable. False if uncertain."""
    return any(
        not part.is_nobody and all(_allows_subtree(rules, folder) for rules in part.layers)
        for part in access.alternatives
    )


def _allows_subtree(rules: Rules, folder: TreePath) -> bool:
    for rule in rules.rules:
        target = TreePath(rule.target or "/")
        if Op.READ not in rule.flags:
            is_above = f"{to_nfc(folder)}/".startswith(rule.prefix)
            if is_above or rule.glob.is_negated or rule.is_within(folder.rstrip("/")):
                return False
        elif is_inside(folder, target) and rule.glob.text in {"**", f"{_glob(target)}/**"}:
            return True
    return False
