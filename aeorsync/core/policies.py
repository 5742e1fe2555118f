"""Computes the effective policy of a path from the policies of the folders above it.

A *policy* belongs to a folder and sets any of these fields:

    consistency    how many nodes must have a write before the writer gets a response
    conflicts      `keep`: a user must resolve conflicts; `newest`: the visible version wins;
                   `merge`: like `keep`, but nodes merge edits to different lines of a text file
    writers        the nodes that may change files in the folder
    copies         how many nodes store file content; all nodes have the metadata
    zones          the zones of the nodes that store content
    keep_versions  how long replaced versions can be restored

Each field is inherited from the nearest ancestor folder that sets it. For example, `/photos` may
be writable by one node only while `/photos/inbox` is writable by all, and neither sets
`conflicts`.

A policy applies to both Unicode forms of its folder's name. The policy of a private folder also
applies to its store (`core.equivalent_paths`).
"""

import re
from collections.abc import Callable, Collection, Iterable
from collections.abc import Set as AbstractSet
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from aeorsync.core.dicts import without_none
from aeorsync.core.equivalent_paths import private_store_path, to_nfc, to_nfc_path
from aeorsync.core.hashing import content_hash
from aeorsync.core.labels import MAX_LABEL, is_label
from aeorsync.core.merge import VisibleVersions
from aeorsync.core.paths import ROOT, TreePath, parent, parse
from aeorsync.errors import BadRequestError

Conflicts = Literal["keep", "newest", "merge"]
Copies = int | Literal["all"]
"""The number of nodes that store file content."""
MAX_COPIES: Final = 100
MAX_ZONES: Final = 20
NEWEST_ALIASES: Final = frozenset({"newest", "lww", "lww_per_node", "global_lww"})
"""Words that mean `newest`."""
_COPIES: Final = re.compile("[1-9][0-9]{0,2}", re.ASCII)
_WILDCARDS: Final = frozenset("*?[]{}\\!")
_MAX_SHOWN: Final = 100
_MARK_DIGITS: Final = 16


class Policy(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The policy set on one folder. Unset fields are None."""

    folder: TreePath
    consistency: str | None = None  # a level, as in the header `X-Consistency`
    conflicts: Conflicts | None = None
    # Ids of the nodes that may change files there; empty for all nodes.
    writers: tuple[int, ...] | None = None
    copies: Copies | None = None  # how many nodes keep the content of files there
    zones: tuple[str, ...] | None = None  # the zones of these nodes; empty for all zones
    keep_versions: int | None = None  # seconds for which replaced versions are kept; 0 for none


class PathPolicy(msgspec.Struct, frozen=True):
    """The effective policy of a path."""

    consistency: str | None = None  # the level of writes; None where the node's settings decide
    conflicts: Conflicts = "keep"
    writers: tuple[int, ...] = ()  # ids of the nodes that may change it; empty for all nodes
    copies: int | None = None  # nodes that store its content; None for all
    # The zones of the nodes that may keep its content; empty for all zones.
    zones: tuple[str, ...] = ()
    # Seconds for which its replaced versions are kept; None where the node's settings decide.
    keep_versions: int | None = None

    @property
    def is_partially_replicated(self) -> bool:
        """Whether only some nodes store the path's content (`core.placement`)."""
        return self.copies is not None or bool(self.zones)

    @property
    def needs_manual_resolution(self) -> bool:
        """Whether a user has to resolve the concurrent versions that remain."""
        return self.conflicts != "newest"

    def apply_conflict_policy(self, visible: VisibleVersions) -> VisibleVersions:
        """Return the visible versions, without conflicts that need no manual resolution."""
        return (
            visible
            if self.needs_manual_resolution or not visible.losers
            else VisibleVersions(visible.winner)
        )


def has_writer(writers: Iterable[int], gone: AbstractSet[int]) -> bool:
    """Whether any of the writers is still a member. ``gone`` holds the removed nodes."""
    return not {*writers} <= gone


DEFAULT_POLICY: Final = PathPolicy()
"""The effective policy if no folder sets any field."""


class PolicyTable:
    """The policies of all folders. The table is immutable and therefore thread-safe."""

    def __init__(
        self, policies: Iterable[Policy] = (), private_roots: Iterable[TreePath] = ()
    ) -> None:
        """Build the table from policies, of which each folder has at most one.

        ``private_roots`` are the policy folders that are private folders.
        """
        known = {policy.folder: policy for policy in policies}
        # The policies as they were set, by folder.
        self.configured: Final = dict(sorted(known.items()))
        self.private_roots: Final = frozenset(private_roots)
        applied = {to_nfc_path(folder): policy for folder, policy in self.configured.items()}
        for root in sorted(self.private_roots):
            store = to_nfc_path(private_store_path(root))
            applied[store] = _policy_for_store(applied[to_nfc_path(root)], applied.get(store))
        # The same policies plus those that stores inherit, by the NFC form of the folder.
        self.applied: Final = dict(sorted(applied.items()))
        # Whether there is a folder with its own consistency level.
        self.has_levels: Final = any(one.consistency is not None for one in applied.values())
        self._effective: dict[TreePath, PathPolicy] = {}
        for folder, policy in self.applied.items():  # sorted, so those above come first
            above = DEFAULT_POLICY if folder == ROOT else self.effective_policy(parent(folder))
            copies = above.copies if policy.copies is None else policy.copies
            self._effective[folder] = PathPolicy(
                above.consistency if policy.consistency is None else policy.consistency,
                above.conflicts if policy.conflicts is None else policy.conflicts,
                above.writers if policy.writers is None else policy.writers,
                None if copies == "all" else copies,
                above.zones if policy.zones is None else policy.zones,
                above.keep_versions if policy.keep_versions is None else policy.keep_versions,
            )
        # Whether there is a folder whose content only some nodes keep.
        self.has_partial_replication: Final = any(
            here.is_partially_replicated for here in self._effective.values()
        )

    def effective_policy(self, path: TreePath) -> PathPolicy:
        """Return the effective policy of a path."""
        if not self._effective:
            return DEFAULT_POLICY
        path = to_nfc_path(path)
        while path != ROOT:
            if path in self._effective:
                return self._effective[path]
            path = parent(path)
        return self._effective.get(ROOT, DEFAULT_POLICY)

    def configured_spelling(self, folder: TreePath) -> TreePath:
        """Return a folder in the Unicode form in which its policy was set, if it has one."""
        same = (one for one in self.configured if to_nfc(one) == to_nfc(folder))
        return folder if folder in self.configured else next(same, folder)

    @property
    def has_restricted_writers(self) -> bool:
        """Whether there is a folder in which only some nodes may write."""
        return any(policy.writers for policy in self._effective.values())

    @property
    def has_newest_wins(self) -> bool:
        """Whether any folder has the conflict policy `newest`."""
        return any(policy.conflicts == "newest" for policy in self.applied.values())

    @property
    def has_merging(self) -> bool:
        """Whether any folder has the conflict policy `merge`."""
        return any(policy.conflicts == "merge" for policy in self.applied.values())

    def conflict_fingerprint(self, may_know: Callable[[TreePath], bool]) -> str:
        """Return a fingerprint that changes whenever the conflict policies change.

        ``may_know`` returns whether the reader is allowed to know about a folder.
        """
        conflict_policies = [
            (one.folder, one.conflicts) for one in self.applied.values() if one.conflicts
        ]
        known = [one for one in conflict_policies if may_know(one[0])]
        if not self.has_newest_wins or not known:
            return ""
        return content_hash(msgspec.msgpack.encode(known)).hex()[:_MARK_DIGITS]


def _policy_for_store(policy: Policy, own: Policy | None) -> Policy:
    """Return the policy of a private folder's store; fields that it sets itself take precedence.

    `newest` is not inherited: clients report a version that was dropped without the key as forged.
    """
    conflicts = None if policy.conflicts == "newest" else policy.conflicts
    inherited = replace(policy, folder=private_store_path(policy.folder), conflicts=conflicts)
    fields = {} if own is None else msgspec.structs.asdict(own)
    return replace(inherited, **without_none(fields))


def parse_folder(text: str) -> TreePath:
    """Parse a folder given as ``/photos``, ``photos/`` or ``/photos/**``.

    Raises `BadRequestError` if the text is not a valid path or contains other wildcards. Raises
    `NotFoundError` if the folder is in the system namespace.
    """
    inner = text.removesuffix("**")
    if not _WILDCARDS.isdisjoint(inner):
        raise BadRequestError(
            f"{text[:_MAX_SHOWN]!r}: a policy applies to a folder and its contents, such as "
            f"/photos; the name must not contain * ? [ ] {{ }} \\ !"
        )
    return parse(inner)


def conflict_policy_named(word: str) -> Conflicts | None:
    """Return the conflict policy that a word means, or None if it is unknown."""
    if word in NEWEST_ALIASES:
        return "newest"
    return "merge" if word == "merge" else "keep" if word == "keep" else None


def parse_copies(text: str) -> Copies:
    """Parse a number of copies, such as ``2`` or ``all``."""
    if text == "all":
        return "all"
    if _COPIES.fullmatch(text) and int(text) <= MAX_COPIES:
        return int(text)
    raise BadRequestError(
        f"copies must be all, or a number of nodes from 1 to {MAX_COPIES}, not {text[:40]!r}"
    )


def parse_zones(names: Collection[str]) -> tuple[str, ...]:
    """Validate zone names and return them sorted, without duplicates."""
    if len(names) <= MAX_ZONES and all(name and is_label(name) for name in names):
        return tuple(sorted(set(names)))
    raise BadRequestError(
        f"zones must be at most {MAX_ZONES} names, each of one line and at most {MAX_LABEL}"
        " characters"
    )


def to_glob(folder: TreePath) -> str:
    """Return the glob that displays a policy's folder to users: ``/photos/**``."""
    return "/**" if folder == ROOT else f"{folder}/**"
