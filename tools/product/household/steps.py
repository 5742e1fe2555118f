"""What people do in a household. All computers that are not away sync after each step.

A step names a computer, and albums by their names. It is skipped if its precondition does not
hold. Only a step that deletes a file, gives it more readers, or takes it from its owner's sight,
may lead to a question. So may the loss of a computer's records, if it has files that are gone.
"""

import os
import shlex
from typing import Final
from urllib.parse import urlsplit

from tools.folders.trees import digest
from tools.product.household.computer import Computer
from tools.product.household.house import House
from tools.product.household.model import DOCUMENTS, PEOPLE, name_of, owner_of
from tools.product.model import InvariantError
from tools.product.scripts import Step
from tools.product.world import HOLD

_LONG_AGO_S: Final = 1_600_000_000
"""The guard soon stops counting files that were modified recently."""


def _album(house: House, computer: Computer, name: str) -> str | None:
    """Return the path of an album that the computer has."""
    is_here = name in house.model.albums_of(computer.person)
    return house.model.albums[name] if is_here else None


def _own_album(house: House, computer: Computer, name: str) -> str | None:
    path = _album(house, computer, name)
    return path if path and owner_of(path) == computer.person else None


def _path_in(computer: Computer, folder: str, album: str) -> str:
    """Return the path of an album in the folder ``home`` or ``documents``."""
    top = f"/{computer.person}"
    return f"{top}/{album}" if folder == "home" else f"{top}/{DOCUMENTS}/{album}"


def _allow_questions(house: House) -> None:
    for computer in house.computers.values():
        computer.may_ask = True


def _move(house: House, computer: Computer, source: str, target: str) -> None:
    readers = house.model.readers_of(source)
    computer.local(source).rename(computer.local(target))
    house.model.move(source, target)
    new_readers = house.model.readers_of(target)
    is_lost_to_owner = bool((readers - new_readers) & house.model.former_owners(target))
    if new_readers - readers or is_lost_to_owner:
        _allow_questions(house)


def create(house: House, computer: Computer, album: str, folder: str, count: str) -> None:
    """Create an album with some files."""
    if album in house.model.albums:
        return
    path = house.model.albums[album] = _path_in(computer, folder, album)
    computer.local(path).mkdir(parents=True)
    for number in range(int(count)):
        file, body = f"{path}/{album}-{number:02}.jpg", house.contents.new()
        computer.local(file).write_bytes(body)
        os.utime(computer.local(file), (_LONG_AGO_S, _LONG_AGO_S))
        house.model.add(file, digest(body))


def share(house: House, computer: Computer, album: str) -> None:
    """Let the other person edit an album."""
    if (path := _own_album(house, computer, album)) and album not in house.model.shares:
        [recipient] = set(PEOPLE) - {computer.person}
        computer.account.require("share", computer.local(path), "--with", recipient, "--edit")
        house.model.shares[album] = recipient


def link(house: House, computer: Computer, album: str, kind: str = "album") -> None:
    """Make a public link to an album, or with ``file`` to its first file."""
    if path := _own_album(house, computer, album):
        for shared in [path] if kind == "album" else house.model.files_in(path)[:1]:
            url = computer.account.json("share", computer.local(shared))["url"]
            house.model.links[urlsplit(url).path] = shared


def tidy(house: House, computer: Computer, source: str, target: str, kept: str = "0") -> None:
    """Move all files of an album into another one, except for the last few."""
    old, new = _album(house, computer, source), _album(house, computer, target)
    if old is None or new is None or old == new:
        return
    files = house.model.files_in(old)
    for file in files[: max(0, len(files) - int(kept))]:
        # The model does not say what becomes of a link whose file gets another owner.
        if owner_of(old) == owner_of(new) or file not in house.model.links.values():
            _move(house, computer, file, f"{new}/{name_of(file)}")


def drag(house: House, computer: Computer, album: str, folder: str) -> None:
    """Move an album to the person's other synced folder."""
    old, new = _own_album(house, computer, album), _path_in(computer, folder, album)
    if old and old != new:
        _move(house, computer, old, new)


def empty(house: House, computer: Computer, album: str) -> None:
    """Delete the files of an album. The guard must hold that if they are most of one's own."""
    if (path := _own_album(house, computer, album)) is None:
        return
    files, holds = house.model.files_in(path), house.questions[HOLD]
    with computer.stopped():  # a watching client would send the first deletions at once
        for file in files:
            computer.local(file).unlink()
            del house.model.files[file]
    if files:
        _allow_questions(house)
    house.sync(computer)
    if house.model.is_mass_deletion(computer.person, files) and house.questions[HOLD] == holds:
        raise InvariantError("no loss", "the guard let a mass deletion pass", path)


def leave(_: House, computer: Computer) -> None:
    """Take a computer away, so that it meets the next steps all at once."""
    computer.is_away = computer.watcher is None


def _note_leftovers(house: House, computer: Computer) -> None:
    computer.has_leftovers = bool(computer.files().keys() - computer.expected_files(house.model))


def lose_state(house: House, computer: Computer) -> None:
    """Delete the state directory. The login and the list of folders remain."""
    _note_leftovers(house, computer)
    with computer.stopped():
        computer.lose("state")


def reinstall(house: House, computer: Computer) -> None:
    """Keep only the synced folders, sign in as a new device, and add them again."""
    _note_leftovers(house, computer)
    with computer.stopped():
        computer.lose("state", "config")
        computer.account.key = house.sign_in(computer.person)
        house.set_up(computer)


_STEPS: Final = {
    step.__name__.replace("_", "-"): step
    for step in (create, share, link, tidy, drag, empty, leave, lose_state, reinstall)
}


def perform(house: House, step: Step) -> None:
    house.log.append(shlex.join(step))
    verb, name, *arguments = step
    action, actor = _STEPS[verb], house.computers[name]
    if actor.is_away and action not in {lose_state, reinstall}:
        house.sync(actor)
    actor.is_away = False
    action(house, actor, *arguments)
    if action is leave:
        return
    others = [computer for computer in house.computers.values() if computer is not actor]
    for computer in (actor, *others):
        if not computer.is_away:
            house.sync(computer)
    house.check_links()


def finish(house: House) -> None:
    """Bring back the computers that are away."""
    for computer in house.computers.values():
        if computer.is_away:
            house.sync(computer)
