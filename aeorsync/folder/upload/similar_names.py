"""Guesses from their paths alone which new files continue which synced ones.

A file that was moved and then saved by an editor has another path, inode and content. Any new
file that resembles a vanished one may therefore be that file. Only denials follow such a guess, so
a wrong one only hides a file from those who were denied the other.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from itertools import chain
from posixpath import splitext
from typing import Final, NamedTuple, TypeAlias

from aeorsync.core.dicts import group_pairs
from aeorsync.folder.model import local

MAX_CANDIDATES: Final = 10
"""Maximum number of files on either side of an ambiguous guess. With more, none is made."""

Guess: TypeAlias = tuple[str, str]
"""A path that a file may have had, and the path at which it is uploaded."""


class _Traits(NamedTuple):
    """The parts of a file's path that survive a move. Files with an equal trait resemble it.

    Attributes:
        name: Survives a move to another directory.
        directory_and_extension: Survives a rename.
        extension: Survives both.
    """

    name: tuple[str, ...]
    directory_and_extension: tuple[str, ...]
    extension: tuple[str, ...]


def guess_moves(vanished: Collection[str], new_files: Iterable[str]) -> Iterator[Guess]:
    """Yield each vanished file with the new files whose paths resemble its own."""
    if not vanished:
        return
    by_trait = group_pairs((trait, path) for path in new_files for trait in _traits(path))
    for source in vanished:
        traits = _traits(source)
        groups = [by_trait.get(traits.name, []), by_trait.get(traits.directory_and_extension, [])]
        # The extension alone is the weakest evidence, so it is only used if there is no other.
        if not any(groups) and len(vanished) <= MAX_CANDIDATES:
            groups = [by_trait.get(traits.extension, [])]
        for group in groups:
            if len(group) <= MAX_CANDIDATES:
                yield from ((source, target) for target in group)


def guess_saves(
    moves: Sequence[Guess], new_files: AbstractSet[str], edited: Iterable[str] = ()
) -> Iterator[Guess]:
    """Yield moved and edited files with the documents and backups that saving them has created.

    After one save, the synced file has become the backup, and the document is a new file. After
    two saves, the backup is a new file too.
    """
    documents = [
        (source, document)
        for source, backup in moves
        for document in possible_documents(backup)
        if document in new_files
    ]
    yield from documents
    edits = ((path, path) for path in edited)
    sources = group_pairs((target, source) for source, target in chain(moves, documents, edits))
    for backup in new_files:
        for document in possible_documents(backup):
            candidates = sources.get(document, [])
            if len(candidates) <= MAX_CANDIDATES:
                yield from ((source, backup) for source in candidates)


def possible_documents(backup: str) -> set[str]:
    """Return the paths of the documents whose backups could have this path."""
    without_extension = splitext(backup)[0]  # as in ``plan.txt.bak``
    without_number = backup.rstrip("~0123456789")  # as in ``plan.txt~`` or ``scene.blend1``
    return {without_extension, without_number} - {backup}


def _traits(path: str) -> _Traits:
    """Return the traits of a path. Each has a label, so that different kinds never match."""
    extension = splitext(path)[1]
    return _Traits(
        name=("name", local.name(path)),
        directory_and_extension=("neighbor", local.parent(path), extension),
        extension=("extension", extension),
    )
