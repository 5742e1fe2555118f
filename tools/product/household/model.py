"""What the members of a household have done, and what each of them must therefore have.

All paths are those of the server, such as ``/ada/Documents/album1/3.jpg``. Files are in albums,
which are directories with unique names. An album is at the top of a person's folder, or in their
`DOCUMENTS`. The model never calls the product.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from tools.product.scripts import is_within, moved, parent_of

PEOPLE: Final = ("ada", "bob")
DOCUMENTS: Final = "Documents"
"""The directory that a person's laptop syncs as a second folder, beside the home."""
_ALWAYS_ALLOWED: Final = 10
"""The guard never holds this many deletions (synced-folders.md)."""


def owner_of(path: str) -> str:
    return path.split("/")[1]


def name_of(path: str) -> str:
    return path.rpartition("/")[2]


@dataclass
class Household:
    """The expected state.

    Attributes:
        albums: The path of each album, by name.
        files: The hash of each file, by path.
        shares: The person who may edit an album, by its name.
        links: The path of the album or file that each public link serves, by its address.
    """

    albums: dict[str, str] = field(default_factory=dict)
    files: dict[str, str] = field(default_factory=dict)
    shares: dict[str, str] = field(default_factory=dict)
    links: dict[str, str] = field(default_factory=dict)
    _ever_owned: Counter[str] = field(default_factory=Counter)
    _former_owners: dict[str, set[str]] = field(default_factory=dict)  # by the name of a file

    def add(self, path: str, content: str) -> None:
        self.files[path] = content
        self._ever_owned[owner_of(path)] += 1

    def move(self, source: str, target: str) -> None:
        """Move a file or an album. Its shares and links follow (rule *grant needs both*)."""
        self.files = {moved(path, source, target): data for path, data in self.files.items()}
        self.albums = {name: moved(path, source, target) for name, path in self.albums.items()}
        self.links = {link: moved(path, source, target) for link, path in self.links.items()}
        if owner_of(source) != owner_of(target):
            self._ever_owned[owner_of(target)] += 1
            self._former_owners.setdefault(name_of(source), set()).add(owner_of(source))

    def former_owners(self, path: str) -> set[str]:
        """Return the people out of whose own folders a file has been moved."""
        return self._former_owners.get(name_of(path), set())

    def files_in(self, path: str) -> list[str]:
        return sorted(file for file in self.files if is_within(file, path))

    def albums_of(self, person: str) -> list[str]:
        """Return the names of the albums that a person owns or may edit."""
        return [name for name, path in self.albums.items() if person in self.readers_of(path)]

    def readers_of(self, path: str) -> set[str]:
        """Return the people and links that can read a file or an album."""
        links = {link for link, shared in self.links.items() if is_within(path, shared)}
        albums = name_of(path), name_of(parent_of(path))
        recipients = {self.shares[album] for album in albums if album in self.shares}
        return {owner_of(path), *recipients, *links}

    def is_mass_deletion(self, person: str, paths: Iterable[str]) -> bool:
        """Whether a deletion is over the limit for any number of files that a person has had.

        Shared files do not count (rule *each owner counts separately*).
        """
        count = sum(owner_of(path) == person for path in paths)
        return count > max(_ALWAYS_ALLOWED, self._ever_owned[person] // 2)
