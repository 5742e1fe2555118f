"""Makes rules and public links follow the files and folders that they were made for.

A *bound* rule names an item (`storage.tree.items`) besides its glob. A grant needs both the name
and the item. A denial needs either.

    the item               grant or public link          denial
    --------               --------------------          ------
    is moved               moves with it                 covers the new path too
    is deleted             stays, for its return         stays
    is replaced            is suspended                  binds the new item
    left without a trace   is suspended if replaced      suspends all rules of its list
    is reported vanished   stays                         suspends all rules of its list

A denial keeps the name that it was made for. Other names that a denied folder had are *released*
when it moves on.

Only moves are stored. A suspension follows from the tree of each node, so it ends by itself when
the item returns, and nodes with different trees do not overwrite each other's records. The
exceptions are a merged folder, whose contents stay mixed when it loses its identities, and a
vanished item, of which only a client knows. Blocking.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import chain, islice
from typing import Final, NamedTuple

from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from aeorsync.core import temporary_names
from aeorsync.core.auth.access import MAX_FOLLOWED_RULES, MAX_RULES, subtree_rules
from aeorsync.core.auth.api_keys import (
    NO_FLAGS,
    NO_IDENTITY,
    BoundItem,
    FormerPath,
    KeyRecord,
    KeyRule,
    RuleList,
    without_marks,
)
from aeorsync.core.auth.devices import NO_RIGHTS
from aeorsync.core.auth.public_links import PublicLink
from aeorsync.core.globs import MAX_GLOB, prefix_glob
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import ROOT, TreePath, ancestors, from_key, name, to_key, to_names
from aeorsync.core.versions import Kind, Version
from aeorsync.errors import BadRequestError
from aeorsync.node.storage.changes.operations import list_deleted_together
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import kind_of, live_versions
from aeorsync.node.storage.commit.replaced_versions import list_replaced_versions
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.items import IMPLICIT, Fate, Reference, TreeReader
from aeorsync.node.storage.tree.move_records import (
    FROM,
    earlier_moves,
    record_key,
    winning_version,
)
from aeorsync.node.storage.tree.private_folders import is_in_private_store, private_root_at
from aeorsync.node.storage.tree.views import View
from aeorsync.wire.suspensions import Reason

_MAX_COMPARED: Final = 1000
_MAX_FORMER_PATHS: Final = 16
_UNKNOWN_TIME: Final = 1
"""`BoundItem.bound_at` of the grants that older nodes made."""


class Suspension(NamedTuple):
    """A path whose bound rule or link cannot be applied, and why."""

    path: TreePath
    reason: Reason
    is_precaution: bool = False  # see `BoundItem.is_precaution`


# Binding


def bind(
    rules: RuleList, paths: Collection[TreePath], tree: TreeReader, now_ms: int, since_ms: int = 0
) -> RuleList:
    """Bind the rules for some paths to the items that are there now.

    A grant shows the history after ``since_ms``, but never that of an earlier item at its path.
    A denial is repeated for the other paths that its item has.
    Raises `BadRequestError` if no rule names one of the paths.
    """
    bound = {glob: path for path in paths if path != ROOT for glob in _globs(path)}
    if missing := set(bound.values()) - {bound.get(rule.glob) for rule in rules}:
        raise BadRequestError(f"no rule names {min(missing)}, so none can follow it")
    made = {path: _item_at(tree, BoundItem(path, bound_at=now_ms)) for path in bound.values()}
    for path, item in made.items():
        made[path] = replace(item, history_since=max(since_ms, (item.created or 1) - 1))
    with_items = tuple(
        replace(rule, item=made[bound[rule.glob]]) if rule.glob in bound else rule
        for rule in rules
    )
    denied = [item for item in list_denials(with_items) if item.path in made]
    strays = {path: [TreePath(item.path)] for item in denied for path in _strays_of(item, tree)}
    return deny_strays(with_items, strays)


def _strays_of(item: BoundItem, tree: TreeReader) -> Iterator[TreePath]:
    """Yield the other paths that an item has because two nodes moved it at the same time.

    This looks at its earlier moves. `_follow_denials` covers the later ones.
    """
    reference = _reference(item)
    if reference is None:
        return
    moves = earlier_moves(tree, reference.path, reference.created)
    earlier = [Reference(move.source, move.source_created) for move in moves]
    own_references = {reference, *earlier}
    for source in earlier:
        for path, created in items.destinations(tree, source, known=own_references):
            if items.identity_at(tree, path) == created:
                yield path


def keep_bindings(rules: RuleList, previous: RuleList) -> RuleList:
    """Return edited rules without marks, in which the unchanged globs still follow their items."""
    in_use = (rule for rule in without_marks(previous) if not rule.is_released)
    bound = {(rule.glob, rule.is_denial): rule.item for rule in in_use if rule.item}
    return tuple(
        replace(rule, item=bound.get((rule.glob, rule.is_denial), rule.item))
        for rule in without_marks(rules)
    )


def bind_older_grant(record: KeyRecord) -> KeyRecord:
    """Bind the grant of a device that an older node has written to the next item at its path."""
    if not (record.is_grant and record.folder) or any(rule.item for rule in record.rules):
        return record
    item = BoundItem(record.folder, bound_at=_UNKNOWN_TIME)
    globs = () if record.folder == ROOT else _globs(TreePath(record.folder))
    rules = (replace(rule, item=item) if rule.glob in globs else rule for rule in record.rules)
    return replace(record, rules=tuple(rules))


def merged_identities(tree: TreeReader, path: TreePath, created: int | None) -> tuple[int, ...]:
    """Return the identities of the other folders that nodes created under the same name."""
    entry = tree.entry(to_key(path))
    if kind_of(live_versions(entry)) != Kind.DIRECTORY:
        return ()
    return tuple(sorted(items.live_identities(entry) - {created}))


def _item_at(tree: TreeReader, item: BoundItem) -> BoundItem:
    """Return a binding to whatever is at its path now. If nothing is, it stays as it is."""
    path = TreePath(item.path)
    created = items.identity_at(tree, path)
    if created is None:
        return item
    merged = merged_identities(tree, path, created)
    return replace(item, created=created, merged=merged, is_vacated=False, is_released=False)


def _globs(path: TreePath) -> list[str]:
    return [glob for glob, _ in subtree_rules(to_names(path), NO_FLAGS)]


def denial_rules(item: BoundItem) -> list[KeyRule]:
    """Return the rules that deny an item and its contents.

    A glob that is too long would make the whole key unusable. The denial of a long path therefore
    covers every path with the same prefix.
    """
    globs = _globs(TreePath(item.path))
    if any(len(glob.encode()) > MAX_GLOB for glob in globs):
        globs = [prefix_glob(item.path)]
    return [KeyRule(glob, NO_FLAGS, item) for glob in globs]


def _reference(item: BoundItem) -> Reference | None:
    return None if item.created is None else Reference(TreePath(item.path), item.created)


def list_denials(rules: RuleList) -> list[BoundItem]:
    """Return the items of the bound denials that are not released."""
    bound = (rule.item for rule in rules if rule.item and rule.is_denial)
    return [item for item in dict.fromkeys(bound) if not item.is_released]


# Following


def follow_rules(rules: RuleList, tree: TreeReader) -> RuleList:
    """Return rules that name the current paths of their items."""
    if not any(rule.item for rule in rules):
        return rules
    grants = {rule.item for rule in rules if rule.item and not rule.is_denial}
    moved = {item: new for item in grants if (new := _follow_grant(item, tree)) != item}
    followed: list[KeyRule] = []
    for rule in rules:
        if rule.item and rule.item in moved and not rule.is_denial:
            new = moved[rule.item]
            followed.append(replace(_with_new_path(rule, rule.item, new), item=new))
            continue
        if not rule.item or rule.item.created is None:
            # An exception inside a shared folder must apply wherever the share does.
            followed += (
                _with_new_path(rule, old, new)
                for old, new in moved.items()
                if old.path != new.path
                and rule.glob.startswith(f"{_globs(TreePath(old.path))[0]}/")
            )
        followed.append(rule)
    return _follow_denials(tuple(dict.fromkeys(followed)), tree)


def follow_link(record: KeyRecord, link: PublicLink, tree: TreeReader) -> KeyRecord:
    """Return the record of a public link with the current path of its item."""
    reference = Reference(TreePath(link.path), link.thing_created)
    location = items.locate(tree, reference)
    if location.fate is Fate.UNKNOWN or location.reference == reference:
        return record
    path, created = location.reference
    with suppress(BadRequestError):  # the new path may be too long for a rule
        return record.with_public_link(replace(link, path=path, thing_created=created))
    return record


def _follow_grant(item: BoundItem, tree: TreeReader) -> BoundItem:
    reference = _reference(item)
    if reference is None:
        return item
    location = items.locate(tree, reference)
    if location.fate is Fate.UNKNOWN or location.reference == reference:
        return item
    path, created = location.reference
    # What ended in the commit of the arrival belongs to the item that had the path before.
    since = max(item.history_since, location.arrived_ms)
    former = item.former
    departure = items.forwarding_record(tree, reference)
    last = winning_version(tree, to_key(reference.path))
    if departure is not None and last is not None and since > item.history_since:
        # A restore writes its record late, when another item may already have had the path.
        is_exact = last.created == reference.created or last.updated >= departure.updated
        if is_exact:
            stay = FormerPath(item.path, item.history_since, departure.updated)
            former = (*former, stay)[-_MAX_FORMER_PATHS:]
    return replace(item, path=path, created=created, history_since=since, former=former)


def _with_new_path(rule: KeyRule, old: BoundItem, new: BoundItem) -> KeyRule:
    rest = rule.glob.removeprefix(_globs(TreePath(old.path))[0])
    return KeyRule(_globs(TreePath(new.path))[0] + rest, rule.permitted)


def _follow_denials(rules: RuleList, tree: TreeReader) -> RuleList:
    """Deny the paths to which denied items went. Drop temporary names that are free again."""

    def is_free_temporary(path: str) -> bool:
        is_free = items.identity_at(tree, TreePath(path)) is None
        return is_free and temporary_names.is_temporary(path)

    denials = dict.fromkeys(rule.item for rule in rules if rule.item and rule.is_denial)
    # Keep the denials without an identity, because their uploads may still be pending.
    identified = (item for item in denials if not item.bound_at and item.created is not None)
    obsolete = {item for item in identified if is_free_temporary(item.path)}
    denied = {item.path for item in denials if not item.is_released}
    references = dict.fromkeys(filter(None, map(_reference, denials)))
    added = list[KeyRule]()
    for reference in references:
        for path, created in items.destinations(tree, reference, known=references):
            if path not in denied and not is_free_temporary(path):
                denied.add(path)
                added += denial_rules(BoundItem(path, created))
    return (*added, *(rule for rule in rules if rule.item not in obsolete))


def carry_vacant_denials(rules: RuleList, before: TreeReader, after: TreeReader) -> RuleList:
    """Repeat the denials whose items are deleted or yet to come in their moved directories."""
    denials = list_denials(rules)
    denied, added = {item.path for item in denials}, list[KeyRule]()
    for item in denials:
        directory = _directory_of_vacant(item, before, after)
        if directory is not None:
            path = items.locate(after, directory).reference.path + item.path[len(directory.path) :]
            if path not in denied:
                denied.add(path)
                added += denial_rules(BoundItem(path))
    return (*added, *rules)


def _directory_of_vacant(
    item: BoundItem, before: TreeReader, after: TreeReader
) -> Reference | None:
    """Return the directory that was above a denied path, unless its item lives on or has moved."""
    path, reference = TreePath(item.path), _reference(item)
    if temporary_names.is_temporary(path):
        return None
    if reference is not None:
        location = items.locate(after, reference)
        if location.fate is Fate.LIVE or location.reference != reference:
            return None
    for directory in ancestors(path):
        if (created := items.identity_at(before, directory)) is not None:
            return Reference(directory, created)
    return None


def deny_strays(rules: RuleList, strays: Mapping[TreePath, Collection[TreePath]]) -> RuleList:
    """Deny each path whose item also has a denied one. ``strays`` has those other paths."""
    denied = {TreePath(item.path) for item in list_denials(rules)}
    added = list[KeyRule]()

    def is_denied(path: TreePath) -> bool:
        return not denied.isdisjoint((path, *ancestors(path)))

    for stray in sorted(strays) if denied else ():
        if any(map(is_denied, strays[stray])) and not is_denied(stray):
            denied.add(stray)
            added += denial_rules(BoundItem(stray))
    return (*added, *rules)


def bind_newcomers(rules: RuleList, tree: TreeReader, lost: Collection[BoundItem]) -> RuleList:
    """Bind the rules that accept whichever item is at their path, except the ``lost`` denials."""

    def accepts_any_item(rule: KeyRule, item: BoundItem) -> bool:
        if rule.is_denial:
            return item not in lost and not _is_free_name(item, tree)
        return not item.created

    return tuple(
        replace(rule, item=_item_at(tree, rule.item))
        if rule.item and accepts_any_item(rule, rule.item)
        else rule
        for rule in rules
    )


def retire_denials(rules: RuleList, draft: Draft) -> RuleList:
    """Mark the added denials whose items have left. Drop those whose history has expired."""
    stated = {name(TreePath(item.path)) for item in list_denials(rules) if item.bound_at}
    kept = []
    for rule in rules:
        item = rule.item
        if not item or item.bound_at or not rule.is_denial:
            kept.append(rule)
        elif draft.entry_at(TreePath(item.path)) is not None:
            kept.append(replace(rule, item=_retired(item, stated, draft)))
        elif len(rules) <= MAX_RULES or not _is_expendable(item):
            kept.append(rule)
    return tuple(kept)


def _is_expendable(item: BoundItem) -> bool:
    """Whether an added denial of a path that has no entry may be dropped from a long list."""
    was_never_uploaded = item.created is None and temporary_names.is_temporary(item.path)
    return item.is_vacated or was_never_uploaded


def _retired(item: BoundItem, stated_names: Collection[str], draft: Draft) -> BoundItem:
    path = TreePath(item.path)
    if item.is_released:
        return _item_at(draft, item) if _is_refilled(path, draft) else item
    reference = _reference(item)
    if reference is None or items.identity_at(draft, path) is not None:
        return item
    record = items.forwarding_record(draft, reference)
    is_folder = record is not None and not record.base
    has_moved = is_folder and items.locate(draft, reference).reference.path != path
    return replace(item, is_vacated=True, is_released=has_moved and name(path) not in stated_names)


def _is_refilled(path: TreePath, draft: Draft) -> bool:
    """Whether an operation recreates a folder with an old file, as if it had missed the move."""
    if items.identity_at(draft.view, path) is not None:
        return False
    return any(map(draft.view.entry, draft.keys_inside(path)))


def _is_free_name(item: BoundItem, tree: TreeReader) -> bool:
    """Whether a denial is released, and its item has left the path on this node too."""
    if not item.is_released:
        return False
    path = TreePath(item.path)
    present = items.live_identities(tree.entry(to_key(path)))
    if not present:
        return not tree.has_inside(to_key(path))
    return min(present) > max((item.created or IMPLICIT, *item.merged))


# Suspending


def is_linked_item_present(link: PublicLink, tree: TreeReader) -> bool:
    """Whether the item at a link's path is the shared item, and not a later replacement."""
    path = TreePath(link.path)
    if path == ROOT:
        return link.thing_created == IMPLICIT
    return _is_present(tree, Reference(path, link.thing_created), link.merged)


def is_link_served(link: PublicLink, view: View) -> bool:
    """Whether a link's path has the shared item, or exactly what was deleted with that item."""
    if is_linked_item_present(link, view):
        return True
    if not link.deleted_digest:
        return False
    path = TreePath(link.path)
    paths = chain([path], (from_key(key) for key, _ in view.walk(path)))
    contents = ((at, visible.winner) for at in paths if (visible := view.visible_at(at)))
    return _digest_of(contents) == link.deleted_digest


def remember_deleted(link: PublicLink, draft: Draft) -> PublicLink:
    """Record what a link served last, if an operation takes the path of its deleted item."""
    path = TreePath(link.path)
    last = winning_version(draft.view, to_key(path))
    if link.hand_in or last is None or not last.deleted or last.created != link.thing_created:
        return link
    if items.identity_at(draft, path) in {None, link.thing_created}:
        return link
    if record_key(path, FROM) in draft.edited:  # another item was moved there
        return link
    return replace(link, deleted_digest=_digest_of(list_deleted_together(draft.view, path)))


def _digest_of(contents: Iterable[tuple[TreePath, Version]]) -> str:
    """Return a hash of paths and their contents; empty if there are none, or too many."""
    rows = [
        to_key(path) + b"/" + version.content.hash
        for path, version in islice(contents, _MAX_COMPARED + 1)
    ]
    return content_hash(b"".join(rows)).hex() if 0 < len(rows) <= _MAX_COMPARED else ""


def _is_present(tree: TreeReader, reference: Reference, merged: Sequence[int] | UnsetType) -> bool:
    """Whether a path shows an item, and nothing of a folder that it was not known to share."""
    path, created = reference
    others = merged_identities(tree, path, created)
    if not others or merged is UNSET:
        return items.identity_at(tree, path) == created
    is_live = created in items.live_identities(tree.entry(to_key(path)))
    return is_live and set(others) <= set(merged)


def replaced_grants(rules: RuleList, view: View) -> set[BoundItem]:
    """Return the bound grants whose paths hold another item, or the history of one."""
    grants = {rule.item for rule in rules if rule.item and not rule.is_denial}
    return {item for item in grants if _is_replaced(item, view)}


def _is_replaced(item: BoundItem, view: View) -> bool:
    path = TreePath(item.path)
    entry = view.entry_at(path)
    if not item.created or entry is None:
        return False
    is_private = private_root_at(view, path) and not view.is_folder(path)
    if is_private or is_in_private_store(view, path):
        return False  # converting or renewing replaces the item, and only its key opens it
    if live_versions(entry) is None:
        return all(version.created != item.created for version in entry.versions)
    if items.live_identities(entry) - {item.created, *item.merged}:
        return True  # unlike a link, a grant also shows the other files of a conflict
    return not _is_present(view, Reference(path, item.created), item.merged)


def detach_merged_grants(rules: RuleList, draft: Draft) -> RuleList:
    """Keep suspended grants from a merged folder, once the tree no longer shows the merge."""
    return tuple(
        replace(rule, item=replace(item, created=NO_IDENTITY))
        if (item := rule.item)
        and not rule.is_denial
        and _ends_merge(draft, item.path)
        and _is_replaced(item, draft.view)
        else rule
        for rule in rules
    )


def detach_merged_link(link: PublicLink, draft: Draft) -> PublicLink:
    """Like `detach_merged_grants`, for a public link."""
    if _ends_merge(draft, link.path) and not is_linked_item_present(link, draft.view):
        return replace(link, thing_created=NO_IDENTITY)
    return link


def _ends_merge(draft: Draft, path: str) -> bool:
    """Whether an operation, such as a move, leaves at most one identity of a merged folder."""
    before, after = (merged_identities(tree, TreePath(path), None) for tree in (draft.view, draft))
    return len(before) > 1 >= len(after)


def restart_history(rules: RuleList, draft: Draft) -> RuleList:
    """Hide the past of a path from the grants whose items an operation restores over others."""
    returned = {
        item
        for item in replaced_grants(rules, draft.view)
        if items.identity_at(draft, TreePath(item.path)) == item.created
        and items.identity_at(draft.view, TreePath(item.path)) != item.created
    }
    return tuple(
        replace(rule, item=replace(rule.item, history_since=draft.now_ms))
        if rule.item and rule.item in returned
        else rule
        for rule in rules
    )


def lost_denials(rules: RuleList, view: View) -> set[BoundItem]:
    """Return the bound denials whose items may be anywhere, for another took their place."""
    return {item for item in list_denials(rules) if _is_lost(item, view)}


def _is_lost(item: BoundItem, view: View) -> bool:
    reference = _reference(item)
    if reference is None or reference.created == IMPLICIT:
        return False
    if reference.created == NO_IDENTITY:  # see `denial_marks`
        return True
    if view.entry_at(reference.path) is None:  # as on a node whose filter omits the path
        return False
    if items.locate(view, reference) != items.Location(reference, Fate.UNKNOWN):
        return False
    if next(items.destinations(view, reference), None):
        return False
    earlier = (version for version, _ in list_replaced_versions(view, reference.path))
    return not any(old.created == reference.created and old.deleted for old in earlier)


def find_suspensions(rules: RuleList, view: View) -> Iterator[Suspension]:
    """Yield the suspensions of followed rules."""
    for item in replaced_grants(rules, view):
        yield Suspension(TreePath(item.path), "replaced")
    for item in lost_denials(rules, view):
        yield Suspension(TreePath(item.path), "denied_item_lost", item.is_precaution)
    if len(rules) > MAX_FOLLOWED_RULES and rules[0].item:
        yield Suspension(TreePath(rules[0].item.path), "too_many_rules")


def paths_of_lost(rules: RuleList, view: View) -> set[TreePath]:
    """Return the paths of the `lost_denials`."""
    return {TreePath(item.path) for item in lost_denials(rules, view)}


def is_wholly_suspended(rules: RuleList, view: View) -> bool:
    """Whether followed rules allow nothing, because they cannot keep their denials."""
    return len(rules) > MAX_FOLLOWED_RULES or bool(lost_denials(rules, view))


def without_suspended(rules: RuleList, view: View) -> RuleList:
    """Return the followed rules that are in force, unless they are wholly suspended."""
    if not any(rule.item for rule in rules):
        return rules
    replaced = replaced_grants(rules, view)
    rules = tuple(rule for rule in rules if not (rule.item and _is_free_name(rule.item, view)))
    kept = tuple(rule for rule in rules if rule.is_denial or rule.item not in replaced)
    return without_marks(kept) or NO_RIGHTS  # an empty list would allow everything


def resume(rules: RuleList, path: TreePath, draft: Draft) -> RuleList:
    """Bind the rules for a path to the item that is there now.

    If there are too many rules, drop the added denials of paths that hold nothing any more.
    """
    suspended = replaced_grants(rules, draft.view)

    def rebound(item: BoundItem) -> BoundItem:
        new = _item_at(draft, replace(item, created=None))
        others = items.live_identities(draft.entry(to_key(TreePath(item.path)))) - {new.created}
        new = replace(new, merged=tuple(sorted(others)))
        # The owner has approved what is there now, and not what was there during the suspension.
        since_ms = draft.now_ms if item in suspended else (new.created or 1) - 1
        return replace(new, history_since=max(item.history_since, since_ms))

    def rebound_rule(rule: KeyRule) -> KeyRule:
        return replace(rule, item=rebound(rule.item)) if rule.item and not rule.is_mark else rule

    def is_unused(item: BoundItem) -> bool:
        return not item.bound_at and items.identity_at(draft, TreePath(item.path)) is None

    if len(rules) > MAX_FOLLOWED_RULES:
        kept = (rule for rule in rules if not (rule.item and is_unused(rule.item)))
        return tuple(rebound_rule(rule) if rule.is_denial else rule for rule in kept)
    return tuple(
        rebound_rule(rule) if rule.item and rule.item.path == path else rule for rule in rules
    )
