"""Forgets what cannot be relied on any more, so that both sides are merged like a first pass.

    since the last pass                        forgotten is what was agreed about
    -------------------                        ----------------------------------
    the folder was put back to an older state  all that is not here as it was agreed
    the records were put back, or another      all that is not here
      computer has synced the folder
    deletions made here may travel, and        what was deleted here meanwhile
      could not before
    deletions on the server are followed, and  what was deleted there meanwhile
      were not before

What is not agreed is never deleted: it comes from the side that has it. But what is here may be
older than what the server has, as in an old copy that is synced for the first time, or on a disk
that another computer syncs, too. The server knows its own past by the content (`recall`), and then
its state is the newer one. After a folder or its records were put back, that holds for what others
have deleted, too, and for conflict copies that are left of what was settled meanwhile. After any
other fresh start, `plan.stale_copies` finds what others have deleted.

Whether the folder or its records were put back is told by the *generation* of the folder. Both
carry it, and it grows in both together, after changes:

    the folder's generation    then
    -----------------------    ----
    as in the records          they belong together
    higher                     the records are older than the folder
    lower, or missing          the folder is older than its records

The generation belongs to a pair of a cluster and a path on it, whose name is its key. So a folder
that is kept on two servers has two. A snapshot from the minute before the last raise is taken for
the present. Where the disk takes no marks, nothing can be told.
"""

from collections.abc import Collection, Container, Iterable, Mapping
from contextlib import suppress
from enum import Enum
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.copy_names import looks_like_copy, original_of
from aeorsync.core.hashing import content_hash
from aeorsync.core.reconcile import Direction
from aeorsync.core.versions import Kind
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import identity, temp_names
from aeorsync.folder.disk.directory import Directory
from aeorsync.folder.disk.file_content import read_fresh
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local, remote
from aeorsync.folder.model.events import ProblemReason
from aeorsync.folder.model.local import Content, LocalChange, SyncedState
from aeorsync.folder.model.options import Options
from aeorsync.folder.model.remote import RemoteScope, RemoteState
from aeorsync.runtime import bridge, randomness
from aeorsync.runtime.disk import rename

_ATTRIBUTE: Final = "user.aeorsync.generation."
_FILE: Final = f"{temp_names.PREFIX}generation-"
_MOST: Final = 64


class Age(Enum):
    """How the folder compares with its records."""

    SAME = "of the same moment"
    RECORDS_OLDER = "the records are older than the folder"
    FOLDER_OLDER = "the folder is older than its records"


class Renewal(msgspec.Struct, frozen=True):
    """What a pass has to forget before it begins.

    Attributes:
        sends: Whether deletions made here travel from now on.
        takes: Whether deletions on the server are followed from now on.
    """

    age: Age = Age.SAME
    sends: bool = False
    takes: bool = False

    @property
    def is_needed(self) -> bool:
        """Whether there is anything to forget."""
        return self != Renewal()


def generation_key(ledger: Ledger, scope: RemoteScope) -> str:
    """Return the name of the folder's generation; empty while its cluster has no name."""
    cluster = ledger.journal.cluster
    return content_hash(f"{cluster}\0{scope.prefix}".encode()).hex()[:16] if cluster else ""


def find_out(ledger: Ledger, options: Options, age: Age) -> Renewal:
    """Return what has to be forgotten. Blocking."""
    now = deletions(options)
    before = ledger.journal.deletions or _told_before(ledger)
    return Renewal(age, (before[0], now[0]) == ("0", "1"), (before[1], now[1]) == ("0", "1"))


def _told_before(ledger: Ledger) -> str:
    """Return `deletions` of an older version's last pass, which only told what it left alone."""
    whys = {why for _, why, _ in ledger.journal.problems or []}
    return f"{int(ProblemReason.LOCAL_CHANGE.value not in whys)}{int(ProblemReason.REMOTE_CHANGE.value not in whys)}"


def deletions(options: Options) -> str:
    """Return whether deletions made here travel, and whether those on the server are followed."""
    sends = options.direction is not Direction.PULL and options.delete_remote
    takes = options.direction is not Direction.PUSH and options.delete_local
    return f"{int(sends)}{int(takes)}"


def forget(ledger: Ledger, renewal: Renewal, founds: Iterable[LocalChange]) -> None:
    """Forget what cannot be relied on. Blocking.

    ``founds`` is all that is not here as it was agreed.
    """
    is_old = renewal.age is not Age.SAME
    known = [found for found in founds if found.synced is not None or found.copy is not None]
    gone = [found for found in known if found.fingerprint is None]
    lost = known if renewal.age is Age.FOLDER_OLDER else gone if is_old or renewal.sends else []
    journal = ledger.journal
    with ledger.transaction():
        if renewal.takes:
            ledger.forget(path for path, change in ledger.pending() if not change)
        ledger.forget(found.path for found in lost)
        for found in lost:
            if found.copy is not None:
                ledger.drop_copy(found.path)
        if is_old:
            journal.sent.clear()
            journal.conflicts.clear()
            journal.tombstones.clear()
        if is_old or renewal.takes:
            begin_fresh_start(ledger, trusts_dates=not is_old)
        journal.made.clear()
        ledger.clear_pending(path for path, _ in ledger.pending())
        journal.cursor = None


def begin_fresh_start(ledger: Ledger, *, trusts_dates: bool = True) -> None:
    """Have the next full pass look for `plan.stale_copies`. Blocking.

    With ``trusts_dates``, files that were written after the last full pass are none.
    """
    journal = ledger.journal
    with ledger.transaction():
        if journal.fresh_start is None or not trusts_dates:
            journal.fresh_start = (journal.ended or 0) if trusts_dates else 0
        # These paths were created again, so their tombstones do not show that a file was put back.
        gone = journal.tombstones
        gone.remove(path for path in gone.paths() if ledger.agreed(path.removesuffix("/")))


async def recall(
    work: PassContext,
    founds: dict[str, LocalChange],
    waiting: Iterable[tuple[str, bytes]],
    *,
    is_behind: bool,
) -> dict[str, bytes]:
    """Agree on files of which the server knows that they are older than what it has.

    These are taken out of ``founds``; what was read of the others is kept there. ``is_behind``
    says that the folder or its records were put back.

    Returns:
        Changes that wait from now on: deletions that the server had no reason to tell.
    """
    if not founds:
        return {}
    shown = {path: remote.decode(row) for path, row in waiting}
    new = {path for path, found in founds.items() if found.synced is None and not shown.get(path)}
    copies = {path for path in new if looks_like_copy(local.name(path))}
    if not is_behind:
        # Other files that the server has deleted are left to `plan.stale_copies`.
        is_first = bool(copies) and await bridge.run(work.ledger.is_empty)
        new = copies if is_first else set()
    if not (new or shown):
        return {}
    files = {
        path: found
        for path, found in founds.items()
        if _is_file(found) and (path in new or _is_in_question(found, shown, is_behind=is_behind))
    }
    if not files:
        return {}
    # Copies are left of conflicts that were settled, if no record here tells of them.
    about = {path: path for path in files}
    for path in copies & files.keys():
        about[path] = local.join(local.parent(path), original_of(local.name(path)))
    contents, alike = await bridge.run(_compare, work, files, about, shown)
    unlike = {path: contents[path] for path in contents.keys() - alike}
    older = (alike & copies) | await _past(work, unlike, about)
    for path, one in contents.items():
        founds[path] = replace(files[path], content=one, is_unread=False)
    return await give_way(work, founds, older, shown)


async def give_way(
    work: PassContext, founds: dict[str, LocalChange], older: Collection[str], told: Container[str]
) -> dict[str, bytes]:
    """Agree on files as they are here, so that what the server has there is the newer state.

    The ``older`` files are taken out of ``founds``, unless they changed again. ``told`` are the
    paths at which a change of the server waits. Returns what `recall` does.
    """
    contents = await bridge.run(read_contents, work, {path: founds[path] for path in older})
    gone = {path: b"" for path in contents if path not in told}
    agreed = [(path, as_agreed(founds.pop(path), contents[path])) for path in sorted(contents)]

    def record() -> None:
        with work.ledger.transaction():
            work.ledger.record(agreed)
            work.ledger.postpone(gone)

    if agreed:
        await bridge.run(record)
    return gone


def _is_file(found: LocalChange) -> bool:
    is_file = found.fingerprint is not None and found.fingerprint.kind is Kind.FILE
    return is_file and found.copy is None


def _is_in_question(
    found: LocalChange, shown: Mapping[str, RemoteState | None], *, is_behind: bool
) -> bool:
    """Whether the server has something else than a file that may be older."""
    there = shown.get(found.path)
    if found.synced is None:
        return there is not None and there.kind == Kind.FILE
    # Where the server still has what was agreed, the file was edited since.
    is_news = there is None or there.version != found.synced.version
    return is_behind and found.path in shown and is_news


def read_contents(work: PassContext, files: Mapping[str, LocalChange]) -> dict[str, Content]:
    """Return the contents of those files that are still as the scan found them. Blocking."""
    contents = {path: found.content for path, found in files.items() if found.content is not None}
    unread = {
        path: found.fingerprint
        for path, found in files.items()
        if found.content is None and found.fingerprint is not None
    }
    return contents | read_fresh(work.root, unread, keeps=False).contents


def _compare(
    work: PassContext,
    files: Mapping[str, LocalChange],
    about: Mapping[str, str],
    shown: Mapping[str, RemoteState | None],
) -> tuple[dict[str, Content], set[str]]:
    """Read files; return their contents, and which of them the server shows now. Blocking.

    ``about`` has the path at which the server has each of them, or had it; ``shown`` what it
    shows, where that is not as agreed.
    """
    contents = read_contents(work, files)
    alike = set()
    for path, content in contents.items():
        at = about[path]
        there = shown[at] if at in shown else work.ledger.agreed(at)
        losers = there.losers if isinstance(there, RemoteState) else ()
        if there is not None and content.hash in {there.content, *(x.content for x in losers)}:
            alike.add(path)
    return contents, alike


async def _past(
    work: PassContext, contents: Mapping[str, Content], about: Mapping[str, str]
) -> set[str]:
    """Return the files whose content the server once had at the path that they are about."""
    found, left = set[str](), dict(contents)
    while left:
        # One request asks about one content of a path, which may have copies, too.
        asked = {work.scope.absolute(about[path]): path for path in left}
        known = await work.server.older({at: left[path].hash for at, path in asked.items()})
        found.update(path for at, path in asked.items() if at in known)
        for path in asked.values():
            del left[path]
    return found


def as_agreed(found: LocalChange, content: Content) -> SyncedState:
    """Return the agreed state of a file whose version is not known."""
    assert found.fingerprint is not None, "it was found"  # noqa: S101
    return SyncedState(
        found.fingerprint, found.mtime_ns, content.hash, content.chunks, is_racy=found.is_racy
    )


def age_of(root: SafeRoot, ledger: Ledger, key: str) -> Age:
    """Compare the generation of a folder with that of its records. Blocking."""
    name, *known = (ledger.journal.generation or "").split(" ")
    if name != key:
        return Age.SAME  # nothing was agreed yet, or only before there were generations
    with root.folder() as top:
        found = _read_generation(top.handle, key)
        attribute = identity.read_attribute(top.handle, _ATTRIBUTE + key)
    if found in known:
        return Age.SAME
    # Who sees only a share of the disk has counted on its own, until now.
    is_later = attribute in known or _count(found) > _count(known[-1])
    return Age.RECORDS_OLDER if is_later else Age.FOLDER_OLDER


def grow_generation(root: SafeRoot, ledger: Ledger, key: str) -> None:
    """Give the folder and its records the next generation, durably. Blocking."""
    name, *known = (ledger.journal.generation or "").split(" ")
    last = known[-1] if name == key else ""
    with root.folder() as top:
        count = max(_count(last), _count(_read_generation(top.handle, key))) + 1
        following = f"{count}-{randomness.token_hex(4)}"
        # After a crash in between, either of the two is the right one.
        ledger.journal.generation = f"{key} {last} {following}" if last else None
        is_written = _write_generation(top, key, following)
    ledger.journal.generation = f"{key} {following}" if is_written else None


def _count(generation: str) -> int:
    number = generation.partition("-")[0]
    return int(number) if number.isdecimal() else 0


def _read_generation(folder: int, key: str) -> str:
    """Return the generation in an open folder; empty for none.

    One machine may see a disk of Linux, and another one only a share of it, without attributes. So
    where there is a file, that counts for both.
    """
    return _read_file(folder, key) or identity.read_attribute(folder, _ATTRIBUTE + key)


def _read_file(folder: int, key: str) -> str:
    return identity.read_file(folder, _FILE + key, _MOST).strip()


def _write_generation(top: Directory, key: str, generation: str) -> bool:
    """Write the generation where `identity` writes the id; return False if the disk takes none."""
    with suppress(OSError):
        has_file = bool(_read_file(top.handle, key))
        if has_file or not identity.write_attribute(top, _ATTRIBUTE + key, generation):
            identity.write_file(top, _FILE + key, generation, rename.replace)
        top.sync()
    return _read_generation(top.handle, key) == generation
