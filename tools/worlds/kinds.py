"""The kinds of faults in a scenario. The table `KINDS` has one function for each kind.

A fault affects one user. Its function is a generator, and at each ``yield`` the users continue to
work and sync. Calls to `Person.write`, `delete` and similar methods count as user actions. Direct
changes to a disk and calls to `Person.lose` do not.

To add a kind, write a function and decorate it with `kind`.
"""

import errno
import inspect
import os
import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from aeorsync.node.storage.data_folder import DataFolder
from tests.support.folders.synced_folders import tree
from tests.support.processes.locales import locale
from tests.support.storage.repositories import open_repository
from tools.worlds import disks
from tools.worlds.disks import copy_into
from tools.worlds.people import TOP, Person
from tools.worlds.servers import CLUSTER
from tools.worlds.truth import link_text
from tools.worlds.world import World

type Happening = Callable[[World, Person], Iterator[None]]

_LONG_AGO: Final = 1_600_000_000


@dataclass(frozen=True)
class Kind:
    """One kind of fault.

    Attributes:
        name: The name that selects this kind.
        happen: Starts the fault.
    """

    name: str
    happen: Happening

    @property
    def phases(self) -> int:
        """How often it goes on."""
        return inspect.getsource(self.happen).count("yield") + 1

    @property
    def is_another_disk(self) -> bool:
        """Whether it has the folder seen as on a disk of another sort."""
        source = inspect.getsource(self.happen)
        return any(f"disks.{name}(" in source for name in ("dated", "spelled", "torn"))

    @property
    def summary(self) -> str:
        """What happens, in a line."""
        return (inspect.getdoc(self.happen) or "").partition("\n")[0]


KINDS: Final[dict[str, Kind]] = {}


def kind(happen: Happening) -> Happening:
    """Enter a disturbance into the table, by the name of its function."""
    name = happen.__name__.replace("_", "-")
    KINDS[name] = Kind(name, happen)
    return happen


# People


@kind
def brought_back_by_a_third(world: World, me: Person) -> Iterator[None]:
    """Two delete a file, one of them offline; a third brings it back, with its old date."""
    path = "notes/tax.txt"
    world.share(me, path)
    other, third = world.others(me)
    me.is_away = True
    me.delete(path)
    yield
    if path in other.files and path in third.files:
        text, date = third.read(path), third.at(path).stat().st_mtime_ns
        other.delete(path)
        world.sync(other, third)
        third.write(path, text)
        os.utime(third.at(path), ns=(date, date))
        world.sync(third)
    yield
    me.is_away = False
    world.sync(me)


@kind
def made_anew_alike(world: World, me: Person) -> Iterator[None]:
    """Somebody deletes an empty file while somebody else deletes it and makes one like it."""
    path = "code/__init__.py"
    me.write(path, "")
    world.share(me, path)
    other, _ = world.others(me)
    me.is_away = True
    me.delete(path)
    yield
    if path in other.files:
        other.delete(path)
        world.sync(other)
        other.write(path, "")
        world.sync(other)
    yield
    me.is_away = False
    world.sync(me)


@kind
def settled_crosswise(world: World, me: Person) -> Iterator[None]:
    """Two who are offline settle one conflict: each keeps what the other one deletes."""
    path = "notes/minutes.txt"
    other = _in_conflict(world, me, path)
    yield
    if me.copies(path) and other.copies(path) and me.read(path) == other.read(path):
        me.settle(path, keeps_copy=False)
        other.settle(path, keeps_copy=True)
    yield
    world.sync(me, other)


@kind
def forgotten_beside_a_copy(world: World, me: Person) -> Iterator[None]:
    """Somebody begins anew (`aeorsync sync forget`) while a conflict is open."""
    _in_conflict(world, me, "notes/budget.txt")
    yield
    me.forget()
    world.sync(me)


def _in_conflict(world: World, me: Person, path: str) -> Person:
    """Edit a file here and elsewhere at the same time; returns who did that elsewhere."""
    world.share(me, path)
    other, _ = world.others(me)
    for who in (me, other):
        who.write(path, world.text(who))
    world.sync(me, other, me)
    return other


# What may be seen, and what is wanted


@kind
def out_of_sight_for_a_while(world: World, me: Person) -> Iterator[None]:
    """A folder is denied to somebody, who removes it from the laptop; later it is theirs again."""
    me.node = 0  # another cluster does not know the key
    world.share(me, "wages/may.txt")
    before = me.key
    me.key = world.servers.key_without(f"{TOP}/wages")
    world.log.append(f"{me.name} may not see wages any more, and removes that folder")
    world.sync(me)
    me.excuse_unsent("wages/")  # on the disk, a deletion looks like the removal below
    me.lose("wages")
    world.sync(me)
    yield
    world.log.append(f"{me.name} may see wages again")
    me.key = before
    world.sync(me)


def _share_film(world: World, me: Person) -> None:
    """Give everybody a film. The others would never get it through another cluster."""
    if me.node == CLUSTER:
        me.node = 0
    world.share(me, "films/long.mp4")


@kind
def no_deletions_for_a_while(world: World, me: Person) -> Iterator[None]:
    """Somebody makes room with `--no-delete-remote`, and later syncs without it."""
    _share_film(world, me)
    me.flags = ("--no-delete-remote",)
    world.log.append(f"{me.name} makes room: films/long.mp4 goes from this disk only")
    me.lose("films/long.mp4")
    world.sync(me)
    yield
    me.flags = ()
    world.sync(me)


@kind
def only_reading_for_a_while(world: World, me: Person) -> Iterator[None]:
    """Somebody only pulls, and makes room meanwhile; later changes travel both ways again."""
    _share_film(world, me)
    me.flags = ("--direction", "pull")
    world.log.append(f"{me.name} makes room: films/long.mp4 goes from this disk only")
    me.lose("films/long.mp4")
    world.sync(me)
    yield
    me.flags = ()
    world.sync(me)


@kind
def left_out_for_a_while(world: World, me: Person) -> Iterator[None]:
    """Somebody leaves films out by a pattern, removes them here, and takes them in again."""
    _share_film(world, me)
    me.flags = ("--exclude", "films/")
    world.sync(me)
    me.excuse_unsent("films/")  # on the disk, a deletion looks like the removal below
    me.lose("films")
    world.sync(me)
    yield
    me.flags = ()
    world.sync(me)


@kind
def renamed_around_a_secret(world: World, me: Person) -> Iterator[None]:
    """Somebody who may not see a folder any more renames the one around it."""
    me.node = 0  # another cluster does not know the key
    world.share(me, "crew/all.txt", "crew/wages/may.txt")
    me.key = world.servers.key_without(f"{TOP}/crew/wages")
    me.hidden += ("crew/wages/", "ours/wages/")
    world.sync(me)
    yield
    if "crew/all.txt" in me.files:
        me.rename("crew", "ours")
    world.sync(me)


# The place


@kind
def disk_not_mounted(world: World, me: Person) -> Iterator[None]:
    """A subfolder gets a disk of its own, which is not mounted once."""
    yield from _on_its_own(world, me, "photos", is_other=True)


@kind
def bind_mount_missing(world: World, me: Person) -> Iterator[None]:
    """A subfolder is another folder of the same disk, by a bind mount that is missing once."""
    yield from _on_its_own(world, me, "drawings", is_other=False)


def _share_on_first_node(world: World, me: Person, path: str) -> None:
    """Give everybody a file, even while its writer syncs with another cluster."""
    node, me.node = me.node, 0
    world.share(me, path)
    me.node = node


def _on_its_own(world: World, me: Person, name: str, *, is_other: bool) -> Iterator[None]:
    _share_on_first_node(world, me, f"{name}/may.jpg")
    disk = world.until_the_end(disks.Mounted(lambda: me.at(name), world.base, is_other=is_other))
    me.hidden += (f"{name}/",)
    world.log.append(f"{me.name}'s {name} are on a disk of their own")
    world.sync(me)
    yield
    disk.unmount()
    world.log.append(f"{me.name}'s disk with the {name} is not mounted")
    world.sync(me)
    yield
    disk.mount()
    world.log.append(f"{me.name}'s disk with the {name} is mounted again")
    world.sync(me)


@kind
def disk_in_the_way(world: World, me: Person) -> Iterator[None]:
    """A disk is mounted on a subfolder in which others make files."""
    _share_on_first_node(world, me, "scans/one.pdf")
    other, _ = world.others(me)
    disk = world.until_the_end(disks.Mounted(lambda: me.at("scans"), world.base, is_other=True))
    me.hidden += ("scans/",)
    world.log.append(f"{me.name}'s scans are on a disk of their own")
    world.sync(me)
    yield
    before = {*disk.names}
    other.write("scans/two.pdf", world.text(other))
    world.sync(other)
    me.sync()
    if new := {*disk.names} - before:
        world.wrong.append(f"written onto {me.name}'s other disk: {', '.join(new)}")
    world.sync(me)


@kind
def folder_renamed(world: World, me: Person) -> Iterator[None]:
    """The synced folder gets another name, and is kept under that."""
    world.share(me, "notes/old.txt", "notes/new.txt")
    other, _ = world.others(me)
    if {"notes/old.txt", "notes/new.txt"} <= {*other.files}:
        other.delete("notes/old.txt")
        other.write("notes/new.txt", world.text(other))
    world.sync(other)
    yield
    to = me.folder.with_name("our team")
    world.log.append(f"{me.name}'s folder is called {to.name!r} now")
    me.folder = me.folder.rename(to)
    world.sync(me)


@kind
def folder_of_yesterday(world: World, me: Person) -> Iterator[None]:
    """The disk with the folder is put back to a snapshot; the records are elsewhere."""
    world.share(me, "notes/old.txt")
    saved = world.base / "snapshot"
    copy_into(me.folder, saved)
    other, _ = world.others(me)
    other.write("notes/today.txt", world.text(other))
    if "notes/old.txt" in other.files:
        other.write("notes/old.txt", world.text(other))
    world.sync(other)
    yield
    world.sync(me)
    world.log.append(f"{me.name}'s disk is put back to its snapshot")
    copy_into(saved, me.folder)
    me.excuse_unsent()
    world.sync(me)


@kind
def records_of_yesterday(world: World, me: Person) -> Iterator[None]:
    """The home with the records is put back from a backup; the folder is elsewhere."""
    world.share(me, "notes/old.txt", "notes/new.txt")
    saved = world.base / "backup"
    copy_into(me.home, saved)
    other, third = world.others(me)
    if {"notes/old.txt", "notes/new.txt"} <= {*me.files} & {*other.files}:
        me.write("notes/new.txt", world.text(me))
        other.delete("notes/old.txt")
        world.sync(me, other, me)
        # Somebody brings back what was deleted, and that is on all disks.
        other.write("notes/old.txt", world.text(other))
        world.sync(other, me, third)
    yield
    world.sync(me)
    world.log.append(f"{me.name}'s home is put back from its backup")
    copy_into(saved, me.home)
    world.sync(me)


@kind
def one_disk_two_computers(world: World, me: Person) -> Iterator[None]:
    """A disk with the folder is carried between two computers, which have records each."""
    path = "notes/diary.txt"
    world.share(me, path)
    unused_home = world.base / "laptop"
    unused_home.mkdir()
    other, _ = world.others(me)
    for _round in range(3):
        world.log.append(f"{me.name} carries the disk to {unused_home.name}")
        unused_home = _go_on_with(world, me, unused_home)
        if path in other.files:
            other.write(path, world.text(other))
        world.sync(other)
        yield
    _go_on_with(world, me, unused_home)


@kind
def two_users_one_folder(world: World, me: Person) -> Iterator[None]:
    """Two users of one machine keep the same folder; only somebody else types."""
    path = "notes/board.txt"
    world.share(me, path)
    other, _ = world.others(me)
    unused_home = world.base / "second user"
    unused_home.mkdir()
    _go_on_with(world, me, me.home)
    for round_number in range(3):
        for turn in range(2):
            if round_number or turn:
                unused_home = _go_on_with(world, me, unused_home)
            if path in other.files:
                other.write(path, world.text(other))
            world.sync(other)
        yield
    _go_on_with(world, me, unused_home)


def _go_on_with(world: World, me: Person, home: Path) -> Path:
    """Sync the folder with other records. Return the previous home, which may have moved.

    These may lack the version that an unsent edit has replaced, so both are kept. A home without
    any records cannot tell an unsent deletion either.
    """
    me.excuse_unsent(only="replaced" if any(home.iterdir()) else "")
    previous, me.home = me.home, home
    world.sync(me)
    return previous


@kind
def folder_copied(world: World, me: Person) -> Iterator[None]:
    """Somebody copies the folder, with its marks, and goes on in the copy."""
    world.share(me, "notes/old.txt")
    yield
    world.log.append(f"{me.name} goes on in a copy of the folder")
    copy = me.folder.with_name("copy")
    copy_into(me.folder, copy)
    me.folder = copy
    me.excuse_unsent()  # it has no records
    world.sync(me)


@kind
def backup_in_its_place(world: World, me: Person) -> Iterator[None]:
    """The folder is lost, and a backup of it is put in its place."""
    world.share(me, "notes/old.txt")
    backup = world.base / "backup of the folder"
    copy_into(me.folder, backup)
    yield
    world.sync(me)
    world.log.append(f"{me.name} has a new disk, and puts the folder back from a backup")
    me.folder.rename(world.base / "broken disk")
    copy_into(backup, me.folder)
    me.excuse_unsent()
    world.sync(me)


def _link_or_copy(source: str, target: str) -> None:
    """Link a file, or copy it if another scenario has mounted a disk above it."""
    try:
        os.link(source, target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        shutil.copy2(source, target)


@kind
def backup_by_hard_links(world: World, me: Person) -> Iterator[None]:
    """A backup holds the files by hard links (`cp -al`); others change dates, modes and texts."""
    paths = "notes/run.sh", "notes/text.txt"
    world.share(me, *paths)
    links = world.base / "links"
    shutil.copytree(me.folder, links, copy_function=_link_or_copy)
    before = tree(links)
    other, _ = world.others(me)
    for path in {*paths} & {*other.files}:
        os.utime(other.at(path), (_LONG_AGO, _LONG_AGO))
        other.at(path).chmod(0o755)
        world.truth.touched.add((other.read(path), path))
    yield
    if paths[1] in other.files:
        other.write(paths[1], world.text(other))
    world.sync(other)
    me.sync()
    # The ledger is a database that is written in place, like that of any other program.
    synced = {path: now for path, now in tree(links).items() if me.has(path)}
    if changed := [path for path, now in synced.items() if now != before[path]]:
        world.wrong.append(f"changed in {me.name}'s backup: {', '.join(changed)}")
    world.sync(me)


@kind
def kept_within_itself(world: World, me: Person) -> Iterator[None]:
    """Somebody keeps a subfolder of the folder equal to what is above it on the server."""
    world.share(me, "films/summer.mp4")
    url = world.servers.addresses.url(0)
    for _ in range(2):
        before = {*me.files}
        code, _told = me.run("sync", str(me.at("films")), f"{url}/", "--key", me.key, "--json")
        world.log.append(f"{me.name} syncs films with {url}/: exit code {code}")
        world.sync(me)
        if code == 0 and "films/" in me.flags:
            # That is allowed only while the folder excludes films, so the user ends it again.
            world.log.append(f"{me.name} forgets films, and removes what it has downloaded")
            me.run("sync", "forget", str(me.at("films")), "--json")
            for path in {*me.files} - before:
                if path.startswith("films/"):
                    me.lose(path)
            shutil.rmtree(me.at(f"films{TOP}"), ignore_errors=True)
        yield


@kind
def moved_behind_a_link(world: World, me: Person) -> Iterator[None]:
    """Somebody moves a subfolder to a larger disk, and leaves a symlink."""
    world.share(me, "series/one.mkv")
    at, to = me.at("series"), world.base / "larger disk"
    world.log.append(f"{me.name} moves series to a larger disk, and leaves a link")
    inside = [one for one in world.truth.versions if one.place[1].startswith("series/")]
    if not any(one.is_sent for one in inside):
        # The server never had the folder, so its files leave, and the link syncs like any other.
        for one in inside:
            world.truth.vanished(one.place)
        world.truth.made(me.name, (link_text(str(to)), "series"))
    shutil.move(at, to)
    at.symlink_to(to)
    me.hidden += ("series",)
    moved = tree(to)
    world.sync(me)
    yield
    world.sync(me)
    if tree(to) != moved:
        world.wrong.append(f"changed on the larger disk: {moved} became {tree(to)}")


# What the disk says


@kind
def torn_listing(world: World, me: Person) -> Iterator[None]:
    """A network disk lists a folder in part, without an error; each file opens by its name."""
    world.share(me, "films/summer.mp4")
    yield
    world.log.append(f"{me.name}'s disk lists no films")
    with me.disturbed(disks.torn(".mp4")):
        world.sync(me)
        yield


@kind
def dates_that_programs_set(world: World, me: Person) -> Iterator[None]:
    """A disk has no date but the one that programs set (sshfs, FAT); one writes in place."""
    yield from _dated(world, me, disks.dated("fuse.sshfs", has_ctime=False))


@kind
def clock_of_the_disk_behind(world: World, me: Person) -> Iterator[None]:
    """The clock of a file server is behind, and tells whole seconds; somebody saves twice."""
    yield from _dated(world, me, disks.dated("nfs4", behind_s=6))


def _dated(world: World, me: Person, disk: disks.Disturbance) -> Iterator[None]:
    path = "notes/safe.hc"
    world.share(me, path)
    other, _ = world.others(me)
    with me.disturbed(disk):
        # The first pass there gives all files new dates, which ends what others delete meanwhile.
        world.truth.touched |= me.shown()
        world.sync(me)
        yield
        if path in me.files:
            me.write(path, world.text(me))
            os.utime(me.at(path), (_LONG_AGO, _LONG_AGO))
            world.sync(me)
            me.write_in_place(path, world.text(me))
        world.sync(me, other)
        yield
        if path in other.files:
            other.write(path, world.text(other))
        world.sync(other, me)
        yield


@kind
def placeholders(world: World, me: Person) -> Iterator[None]:
    """Another cloud's client leaves stand-ins for the files, and brings them back later."""
    names = {
        "films/report.txt": "films/report.txt.nextcloud",
        "films/a.jpg": "films/.a.jpg.icloud",
    }
    world.share(me, *names)
    yield
    world.truth.strange.add(" ")
    me.hidden += (names["films/a.jpg"],)  # no user sees it, and the client never syncs it
    for path, stand_in in names.items():
        if path in me.files:
            world.log.append(f"{me.name} has {stand_in} in place of {path}")
            me.at(path).rename(world.base / stand_in.rpartition("/")[2])
            me.at(stand_in).write_text(" ")
    world.sync(me)
    yield

    def bring_back() -> None:
        for path, stand_in in names.items():
            if me.at(stand_in).exists() and me.read(stand_in) == " ":  # else it is a file by now
                me.lose(stand_in)
                shutil.copy2(world.base / stand_in.rpartition("/")[2], me.at(path))

    bring_back()
    world.last_acts.append(bring_back)  # a backup may return the stand-ins
    world.sync(me)  # who deletes one before a pass has seen it deletes no more than its stand-in


@kind
def names_in_two_parts(world: World, me: Person) -> Iterator[None]:
    """A disk lists é in two parts, whatever it was given (HFS+)."""
    path = "notes/été.txt"
    world.share(me, path)
    other, _ = world.others(me)
    world.log.append(f"{me.name}'s disk keeps names in two parts")
    me.respell("NFD")
    me.disturbing.append(disks.spelled("hfsplus", "NFD"))
    world.sync(me)
    yield
    if path in other.files:
        other.write(path, world.text(other))
    world.sync(other, me)


# Its own things


@kind
def node_in_the_folder(world: World, me: Person) -> Iterator[None]:
    """The data folder of a node lies in the synced folder."""
    data = me.at("data.aeorsync")
    open_repository(data, 9).close()
    DataFolder(data).save_signing_key(DataFolder.generate_signing_key())
    world.log.append(f"{me.name} starts a node in the folder")
    me.hidden += ("data.aeorsync/",)
    world.sync(me)
    yield


@kind
def home_in_the_folder(world: World, me: Person) -> Iterator[None]:
    """Somebody keeps the whole home, with the client's own records in it."""
    world.log.append(f"{me.name}'s home lies in the folder")
    me.hidden += ("home/",)
    me.home = Path(shutil.move(me.home, me.at("home")))
    world.sync(me)
    yield
    world.sync(me)


@kind
def another_locale(world: World, me: Person) -> Iterator[None]:
    """One pass runs where the locale is not UTF-8: by cron, ssh or a script."""
    world.share(me, "notes/naïve.txt")
    yield
    me.locale = locale(world.base, "en_US", "ISO-8859-1")
    world.log.append(f"{me.name}'s terminal speaks ISO-8859-1")
    world.sync(me)
    yield
    me.locale = {}


# Servers


@kind
def server_of_yesterday(world: World, me: Person) -> Iterator[None]:
    """The node is put back from a backup; everybody goes on."""
    world.share(me, "notes/old.txt")
    node = world.servers.hosts[me.node]
    world.servers.addresses.run(node.back_up())
    yield
    world.log.append("the node is put back from a backup")
    world.servers.addresses.run(node.restore_backup())
    world.sync(me)


@kind
def node_that_may_not_write(world: World, me: Person) -> Iterator[None]:
    """Somebody syncs with a node whose changes go nowhere, then with one that counts."""
    path = "notes/rules.txt"
    world.share(me, path)
    other, _ = world.others(me)
    world.sync(other, me, other)
    world.servers.exchange()
    world.servers.close_to(1, TOP)
    world.servers.exchange()
    world.log.append(f"{other.name} deletes {path}, at a node whose changes go nowhere")
    other.node = me.node = 1
    if path in other.files:
        other.lose(path)
    for who in (other, me):
        who.sync()
        who.node, who.is_away = 0, True
    yield
    for who in (other, me):
        who.is_away = False
    world.sync(me)


@kind
def two_clusters_one_folder(world: World, me: Person) -> Iterator[None]:
    """One folder is kept with two clusters, while a conflict is open in one of them."""
    _in_conflict(world, me, "notes/offer.txt")
    me.node = world.servers.start_stranger()
    world.log.append(f"{me.name} keeps the folder with another cluster, too")
    world.sync(me)
    yield
    me.node = 0
    world.sync(me)
    yield
