"""Generates the steps of a household from the current state of its model."""

import random
from collections.abc import Iterator
from typing import Final

from tools.product.household.house import COMPUTERS
from tools.product.household.model import DOCUMENTS, PEOPLE, Household, owner_of
from tools.product.scripts import Step

_FOLDERS: Final = ("home", "documents")
_SIZES: Final = ("2", "14", "30")
"""Below the guard's ten files, above them, and more than twice that."""


class HouseholdGenerator:
    """Generates everyday activities, most of which lose nothing and expose nothing."""

    def __init__(self, model: Household, source: random.Random) -> None:
        self._model, self._source = model, source

    def steps(self) -> Iterator[Step]:
        for person in PEOPLE:
            yield self._creation(person, self._source.choice(_SIZES))
        yield from self._share()
        weights = {
            self._share: 2,
            self._link: 2,
            self._tidy: 4,
            self._file_away: 3,
            self._drag: 4,
            self._empty: 1,
            self._leave: 1,
            self._lose_state: 3,
        }
        while True:
            [activity] = self._source.choices([*weights], [*weights.values()])
            yield from activity()

    def _creation(self, computer: str, size: str) -> Step:
        album = f"album{len(self._model.albums) + 1}"
        return ["create", computer, album, self._source.choice(_FOLDERS), size]

    def _album_and_owner(self) -> tuple[str, str]:
        """Choose an album, preferably a full or shared one."""
        model = self._model
        weights = [
            1 + len(model.files_in(path)) + 10 * (name in model.shares)
            for name, path in model.albums.items()
        ]
        [album] = self._source.choices([*model.albums], weights)
        return album, owner_of(model.albums[album])

    def _computer_of(self, person: str) -> str:
        return self._source.choice([person, *(c for c in COMPUTERS if COMPUTERS[c] == person)])

    def _share(self) -> Iterator[Step]:
        album, owner = self._album_and_owner()
        if album in self._model.shares:
            creation = self._creation(owner, self._source.choice(_SIZES))
            yield creation
            album = creation[2]
        yield ["share", owner, album]

    def _link(self) -> Iterator[Step]:
        album, owner = self._album_and_owner()
        yield ["link", owner, album, self._source.choice(("album", "file"))]

    def _move_files(self, person: str, album: str, kept: str) -> Iterator[Step]:
        computer = self._computer_of(person)
        targets = [name for name in self._model.albums_of(person) if name != album]
        if not targets or self._source.random() < 0.3:
            creation = self._creation(computer, "1")
            yield creation
            targets = [creation[2]]
        yield ["tidy", computer, album, self._source.choice(targets), kept]

    def _tidy(self) -> Iterator[Step]:
        """An owner moves most files of an album elsewhere."""
        album, owner = self._album_and_owner()
        yield from self._move_files(owner, album, self._source.choice("013"))

    def _file_away(self) -> Iterator[Step]:
        """A recipient moves the last files out of a share."""
        album, recipient = self._source.choice([*self._model.shares.items()])
        yield from self._move_files(recipient, album, "0")

    def _drag(self) -> Iterator[Step]:
        album, owner = self._album_and_owner()
        is_in_documents = DOCUMENTS in self._model.albums[album]
        yield ["drag", owner, album, "home" if is_in_documents else "documents"]

    def _empty(self) -> Iterator[Step]:
        album, owner = self._album_and_owner()
        yield ["empty", self._computer_of(owner), album]

    def _leave(self) -> Iterator[Step]:
        yield ["leave", self._source.choice([*COMPUTERS])]

    def _lose_state(self) -> Iterator[Step]:
        yield [self._source.choice(("lose-state", "reinstall")), self._source.choice([*COMPUTERS])]
