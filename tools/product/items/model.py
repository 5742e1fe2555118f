"""A tree of items that only the users' actions change, and who may ever see each content.

A file's text names its item and version, such as ``F3 v12``. A directory has a marker file,
``id-D7``, by which users recognize it. The model never asks a node what a link or rule points to.

Users act on trees that may be out of date, so an item can have several possible places. When all
have synced, the tree on their disks must fit the model, and then settles which place it was.
"""

import copy
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from tools.product.model import InvariantError

ROOT: Final = "D0"
MARKER: Final = "id-"
BACKUP: Final = ".old"


def item_of(text: str) -> str:
    """Return the item that a content belongs to."""
    return text.partition(" ")[0]


@dataclass
class Place:
    """A name in a directory that an item may have.

    Attributes:
        put_by: Who put it there since all last synced.
        is_left: Whether someone has moved or deleted it since.
    """

    parent: str
    name: str
    put_by: str = ""
    is_left: bool = False


@dataclass(eq=False)
class Audience:
    """Someone who may see one item, or everything except one item.

    Attributes:
        kind: ``link``, ``guest``, ``person``, ``denial`` or ``deselection``.
        allowed: The contents that they may ever see.
        present: The contents that the owner saw in the item when sharing it.
    """

    kind: str
    item: str
    allowed: set[str] = field(default_factory=set)
    present: Collection[str] = ()

    @property
    def is_share(self) -> bool:
        return self.kind in {"link", "guest", "person"}


@dataclass
class Tree:
    """The possible places of the items, and the contents that may be current."""

    places: dict[str, list[Place]] = field(default_factory=lambda: {ROOT: []})
    contents: set[str] = field(default_factory=set)


class ItemModel:
    """What the users have done.

    Attributes:
        ended: The contents that someone has replaced or deleted.
        deleted: The items that were ever deleted, or merged with another one of their name.
        copied: The files that arrived as copies which their own denials do not cover, with another
            file under the old name (``docs/reference/promises.md``).
        backups: The contents that a program has kept as a backup while saving.
        is_disrupted: Whether nodes were separated or restored since all last synced.
    """

    def __init__(self) -> None:
        self.tree = Tree()
        self.audiences: list[Audience] = []
        self.ended: set[str] = set()
        self.deleted: set[str] = set()
        self.copied: set[str] = set()
        self.backups: set[str] = set()
        self.is_disrupted = False
        self._merged: dict[str, set[str]] = {}
        self._successors: dict[str, set[str]] = {}
        self._replaced: set[str] = set()  # renamed and replaced between two syncs
        self._actors: set[str] = set()
        self._blocked: set[str] = set()  # moved to a name that a laptop may still have in use
        self._orphans: set[str] = set()  # found in a directory without a marker
        self._vanished: dict[str, str] = {}  # the files that laptops have deleted, and who did

    # Actions

    def put(self, who: str, item: str, parent: str, name: str) -> None:
        """Someone has created an item under a name, or moved it there."""
        self._actors.add(who)
        for other, place in self._all_places():
            if other == item or place.name != name or place.parent not in self._alike(parent):
                continue
            is_unknown = not place.is_left or place.put_by not in {"", who}
            if is_unknown or self._vanished.get(other) == who:
                self._merge(item, other)
            elif other in self.deleted:
                self._successors.setdefault(other, set()).add(item)
                self._blocked |= {item} & self.tree.places.keys()
        self.tree.places.setdefault(item, []).append(Place(parent, name, who))
        self._widen_audiences()

    def leave(self, item: str, name: str) -> None:
        """Someone has moved an item away from a name."""
        for place in self.tree.places[item]:
            place.is_left |= place.name == name

    def write(self, who: str, text: str, replaced: Collection[str] = ()) -> None:
        self._actors.add(who)
        self.tree.contents.add(text)
        self.ended.update(replaced)
        self._widen_audiences()

    def delete(self, who: str, item: str, name: str, seen: Collection[str]) -> None:
        """Someone has deleted an item, with the contents that they saw in it."""
        self._actors.add(who)
        self.leave(item, name)
        self.ended.update(seen)
        self.deleted |= {inner for inner in self.tree.places if item in self._containers(inner)}

    def vanish(self, who: str, item: str, *, is_copied: bool = False) -> None:
        """A file has left a disk. Another one under its name looks like a save of it."""
        if is_copied:
            self._replaced.add(item)
            self.deleted.add(item)
        self._vanished[item] = who
        names = {(place.parent, place.name) for place in self.tree.places[item]}
        for other, place in self._all_places():
            if other != item and place.put_by == who and (place.parent, place.name) in names:
                self._merge(item, other)
        self._widen_audiences()

    def _merge(self, item: str, other: str) -> None:
        self._merged.setdefault(item, set()).add(other)
        self._merged.setdefault(other, set()).add(item)
        self.deleted |= {item, other}
        self.copied |= {item, other} & self._replaced

    def add_audience(self, audience: Audience) -> None:
        self.audiences.append(audience)
        if audience.kind == "denial" and audience.item in self._replaced:
            places = [place for place in self.tree.places[audience.item] if not place.is_left]
            if len(places) > 1:  # the copy was a separate file before the denial was made
                self.copied.add(audience.item)
        self._widen_audiences()

    def snapshot(self) -> Tree:
        return copy.deepcopy(self.tree)

    def bring_back(self, earlier: Tree, *, replaces: bool) -> None:
        """An earlier tree returns: as a restore that ``replaces`` this one, or on a lost node."""
        if replaces:
            self.ended = (self.ended | self.tree.contents) - earlier.contents
            for item in self.tree.places.keys() - earlier.places.keys():
                self.deleted.add(item)
                names = {(place.parent, place.name) for place in self.tree.places[item]}
                self._successors.setdefault(item, set()).update(
                    restored
                    for restored, places in earlier.places.items()
                    if any((place.parent, place.name) in names for place in places)
                )
            self._actors.add("the restore")
            self._blocked |= earlier.places.keys()
            self.tree, other = copy.deepcopy(earlier), self.tree  # the laptops still have that one
        else:
            self.is_disrupted, other = True, earlier
        self.tree.contents |= other.contents
        for item, places in other.places.items():
            known = self.tree.places.setdefault(item, [])
            known += (Place(p.parent, p.name, is_left=True) for p in places)
        self._widen_audiences()

    # Checks

    def check_seen(self, audience: Audience, seen: Collection[str], how: str) -> None:
        if audience.kind == "denial" and audience.item in self.copied:
            return
        if leaked := sorted(set(seen) - audience.allowed):
            who = f"the {audience.kind} of {audience.item}"
            raise InvariantError("secrecy", audience.kind, f"{who} shows {leaked} {how}")

    def check_sent(self, audience: Audience, text: str, around: Collection[str]) -> None:
        """An audience sees work that was just sent. Its author had it in the items ``around``."""
        if self.is_disrupted or audience.item in self.deleted:
            return
        if (audience.item in around) != audience.is_share:
            detail = f"the {audience.kind} of {audience.item} shows {text}, saved in {around}"
            raise InvariantError("secrecy", "unsent work has followed", detail)

    def check_past(self, audience: Audience, seen: Collection[str]) -> None:
        """Check what a key finds in the history of all paths, once all have synced."""
        if audience.is_share:
            self.check_seen(audience, seen, "in the history")
            return
        for text in seen:
            item = item_of(text)
            if self.is_original(item) and ROOT not in self._containers(item, audience.item):
                detail = f"the denial of {audience.item} shows {text}"
                raise InvariantError("secrecy", "the past of a denied item", detail)

    def is_original(self, item: str) -> bool:
        """Whether an item exists, and can only have come to its place by moves."""
        is_known = len(self.tree.places.get(item, ())) == 1
        return is_known and self.deleted.isdisjoint(self._containers(item))

    def is_in_conflict_with_predecessor(self, item: str, files: Mapping[str, str]) -> bool:
        """Whether a file has taken the name of a deleted one, which an edit has brought back."""
        items_by_path: dict[str, set[str]] = {}
        for path, text in files.items():
            items_by_path.setdefault(path.removesuffix(f" {text}"), set()).add(item_of(text))
        rivals = {other for items in items_by_path.values() if item in items for other in items}
        return any(item in self._successors.get(other, ()) for other in rivals - {item})

    def settle(self, files: Mapping[str, str], withheld: Collection[str]) -> None:
        """Check the tree that all users have, by path, and take its places for the true ones."""
        if lost := sorted(self.tree.contents - self.ended - {*files.values(), *withheld}):
            raise InvariantError("no loss", "a content is nowhere", str(lost))
        for path, text in files.items():
            if path.partition(" ")[0].endswith(BACKUP) and text not in self.backups:
                raise InvariantError("truth", "an edit is in a backup", f"{text} at /{path}")
        markers = directory_items(files)
        places: dict[str, list[Place]] = {ROOT: []}
        for item, directory, name in _locations(files):
            parents = markers.get(directory, [])
            if parents or item not in self._orphans:
                self._check_place(item, parents, name, directory)
            places.setdefault(item, []).extend(Place(parent, name) for parent in parents)
            if not parents:  # its directory was deleted; it stays where that one was
                places[item] += self.tree.places[item]
                self._orphans.add(item)
                # Whoever shares a directory around it from now on sees it there.
                places[item] += (
                    Place(outer, name) for outer in _nearest_marked(markers, directory)
                )
        for items in markers.values():  # directories that were merged stay together
            for item in items[1:] if len(items) > 1 else ():
                self._merged.setdefault(item, set()).add(items[0])
                self._merged.setdefault(items[0], set()).add(item)
        needed = [place.parent for item in places for place in places[item]]
        needed += map(item_of, withheld)
        for item in needed:  # the list grows
            if item not in places:
                places[item] = self.tree.places[item]
                needed += (place.parent for place in places[item])
        self.tree = Tree(places, {*files.values(), *withheld})
        self.ended -= self.tree.contents
        self._actors, self._blocked, self._vanished = set(), set(), {}
        self.is_disrupted = False

    def _check_place(self, item: str, parents: list[str], name: str, directory: str) -> None:
        possible = self.tree.places.get(item)
        if possible is None:
            raise InvariantError("truth", "an item has come back", f"{item} in /{directory}")
        containers = self._containers(item)
        if self.is_disrupted or (self.deleted | self._blocked) & containers:
            return  # a limit of the promises; no audience may see it there either
        if len(self._actors) == 1:
            possible = [place for place in possible if not place.is_left]
        if not any(p.parent in parents and name.startswith(p.name) for p in possible):
            raise InvariantError("truth", "nobody put it there", f"{item} at /{directory}/{name}")

    # Who may see what

    def _all_places(self) -> list[tuple[str, Place]]:
        return [(item, place) for item, places in self.tree.places.items() for place in places]

    def _alike(self, item: str) -> set[str]:
        return {item, *self._merged.get(item, ()), *self._successors.get(item, ())}

    def _containers(self, item: str, avoided: str = "", not_after: str = "") -> set[str]:
        """Return an item and all that it may be in, without passing through ``avoided``.

        Work in a deleted directory may land in its successor, but not if that is ``not_after``.
        """
        reached = [item] if item != avoided else []
        for inner in reached:  # the list grows
            outer = {place.parent for place in self.tree.places.get(inner, ())}
            outer |= self._merged.get(inner, set())
            outer |= self._successors.get(inner, set()) - {not_after}
            reached += outer - {avoided, *reached}
        return set(reached)

    def _widen_audiences(self) -> None:
        for audience in self.audiences:
            for text in self.tree.contents - audience.allowed:
                if audience.is_share:
                    shared = "" if text in audience.present else audience.item
                    may_see = audience.item in self._containers(item_of(text), not_after=shared)
                else:
                    may_see = ROOT in self._containers(item_of(text), avoided=audience.item)
                if may_see:
                    audience.allowed.add(text)


def directory_items(files: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the items whose markers each directory has, by path."""
    markers: dict[str, list[str]] = {}
    for path, text in sorted(files.items()):
        directory, _, name = path.rpartition("/")
        if name.startswith(MARKER):
            markers.setdefault(directory, []).append(text)
    return markers


def _nearest_marked(markers: Mapping[str, list[str]], directory: str) -> list[str]:
    """Return the items of the innermost directory with a marker around a path, except the root."""
    while directory and directory not in markers:
        directory = directory.rpartition("/")[0]
    return markers[directory] if directory else []


def _locations(files: Mapping[str, str]) -> Iterator[tuple[str, str, str]]:
    """Yield each item but the root, with the path of its directory and its name."""
    for path, text in files.items():
        directory, _, name = path.rpartition("/")
        if name.startswith(MARKER):
            directory, _, name = directory.rpartition("/")
        if text != ROOT:
            yield item_of(text), directory, name
