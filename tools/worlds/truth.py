"""The oracle, which derives the expected files from user actions alone.

Writing a file creates a *version* of a path. The version ends when a user who saw it deletes,
replaces or renames that file. Every version that has not ended must exist on the server and in
each folder that may have it. A version does not end if its file disappears because a disk is
unmounted, a listing is incomplete or a backup was restored, since those are not user actions.

An edit or deletion follows a rename that its user had not seen. It may then have any of the file's
names, and end the renamed version.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import Final

type Place = tuple[str, str]
"""A content, as text, and its path below the shared folder."""
_LONGEST: Final = 60


def file_text(data: bytes) -> str:
    """A content as it is told: people write short texts, and programs anything."""
    text = data[:_LONGEST].decode(errors="replace")
    return text if len(data) <= _LONGEST else f"{text!r}... ({len(data)} bytes)"


def link_text(target: str) -> str:
    """What is told of a symlink."""
    return f"-> {target}"


@dataclass(eq=False)
class Version:
    """One state of a path, written by a user.

    Attributes:
        place: Its content and path.
        writer: The user who wrote it.
        seen: The users who have seen it. Only they can end it.
        is_sent: Whether it was on the server.
        is_kept: Whether this is an existing version that its writer chose to keep. One of the
            versions kept at a path must remain until a user deletes or renames the file.
        end: The user and action that ended it, or empty while it is alive.
    """

    place: Place
    writer: str
    seen: set[str] = field(default_factory=set)
    is_sent: bool = False
    is_kept: bool = False
    end: str = ""

    def __str__(self) -> str:
        text, path = self.place
        return f"{text!r} of {path} (by {self.writer})"


class Truth:
    """The record of all versions that were ever written.

    Attributes:
        versions: The versions, in order of creation.
        contested: Paths where a user discarded one of several versions. A concurrent resolution by
            another user may restore that version.
        unprovable: Ended versions that may return, because nothing shows that a user ended them.
        strange: Contents that belong to no user but may still be synced.
        touched: Files that a user gave another date. That is a write of the same content, which
            outlives a deletion that had not seen it.
        renames: The old and new path of each rename of a file or folder.
    """

    def __init__(self) -> None:
        """Begin with nothing."""
        self.versions: list[Version] = []
        self.contested: set[str] = set()
        self.unprovable: set[Place] = set()
        self.strange: set[str] = set()
        self.touched: set[Place] = set()
        self.renames: list[tuple[str, str]] = []
        self._removed: set[Place] = set()

    def made(self, who: str, place: Place, *, is_kept: bool = False) -> None:
        """Somebody gave a path a content."""
        self.versions.append(Version(place, who, {who}, is_kept=is_kept))

    def ended(self, who: str, place: Place, how: str, *, leaves_none: bool = False) -> None:
        """Somebody deleted, replaced or renamed what they had in front of them.

        Args:
            who: Who did.
            place: What it was.
            how: What they did.
            leaves_none: Whether there is no file of that name any more. Then nothing that was kept
                there has to stay, unless what they had in front of them was older than that.
        """
        if how != "renamed":
            self._removed.add(place)
        here = [one for one in self.alive if one.place[1] == place[1]]
        ends = [one for one in here if one.place == place and who in one.seen]
        if len(ends) < len(here):
            self.contested.add(place[1])
        if ends and leaves_none:
            ends += [one for one in here if one.is_kept]
        for one in ends:
            one.end = f"{how} by {who}"

    def vanished(self, place: Place) -> None:
        """A disk lost something: what was never sent is gone for good."""
        for one in self.alive:
            if one.place == place and not one.is_sent:
                one.end = "lost with a disk"

    def saw(self, who: str, here: Collection[Place], server: Collection[Place]) -> None:
        """Somebody has synced: what is in their folder, and on the server now."""
        for one in self.alive:
            if one.writer == who and one.place in server:
                one.is_sent = True
            if one.place in here and one.is_sent:
                one.seen.add(who)

    @property
    def alive(self) -> list[Version]:
        """What nobody ended."""
        return [one for one in self.versions if not one.end]

    def _under_all_names(self, places: Iterable[Place]) -> set[Place]:
        """Return places, and the same contents at the paths that renames connect with theirs."""
        named = set(places)
        for old, new in (*((new, old) for old, new in reversed(self.renames)), *self.renames):
            inside = [place for place in named if f"{place[1]}/".startswith(f"{old}/")]
            named |= {(text, new + path.removeprefix(old)) for text, path in inside}
        return named

    # Judging

    def lost(self, shown: Collection[Place], before: Collection[Place] | None = None) -> list[str]:
        """What has to be shown and is not.

        Args:
            shown: What a server shows.
            before: What it showed before somebody synced; None when all is quiet, and everything
                that nobody ended has to be there.
        """
        due = [
            one for one in self.alive if before is None or (one.is_sent and one.place in before)
        ]
        shown = self._under_all_names(shown)
        paths = {path for _, path in shown}
        removed_elsewhere = self._under_all_names(self._removed) - self._removed
        due = [version for version in due if version.place not in removed_elsewhere]
        # Promise 3: a file that was created empty yields to one with content. None is emptied.
        filled = {("", path) for text, path in shown if text}
        due = [version for version in due if version.place not in filled]
        wrong = [f"lost: {one}" for one in due if not one.is_kept and one.place not in shown]
        return wrong + [
            f"lost: all versions of {one.place[1]}, of which {one.writer} kept one"
            for one in due
            if one.is_kept and one.place[1] not in paths
        ]

    def foreign(self, shown: Iterable[Place]) -> list[str]:
        """What is shown, and was put there by nobody."""
        made = self._under_all_names(version.place for version in self.versions)
        texts = {text for text, _ in made}
        return [
            f"{'misplaced' if text in texts else 'foreign'}: {text!r} at {path}"
            for text, path in sorted(shown)
            if (text, path) not in made and text not in self.strange
        ]

    def back(self, shown: Iterable[Place]) -> list[str]:
        """What is shown though somebody who saw it ended it."""
        alive = {one.place for one in self.alive} | self.touched | self.unprovable
        ends = {one.place: one.end for one in self.versions if one.place not in alive}
        return [
            f"back: {text!r} of {path}, {ends[text, path]}"
            for text, path in sorted(shown)
            if (text, path) in ends and path not in self.contested
        ]
