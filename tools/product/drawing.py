"""Chooses the features of a run at random, and generates each step from the current state."""

import random
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from tools.folders.trees import TEMP_PREFIX, Seen
from tools.product.apps import UPLOAD_STYLES
from tools.product.device import SIDE_FOLDERS
from tools.product.laptop_steps import diary_laptop
from tools.product.model import DRAFT_LINES
from tools.product.scripts import (
    APPS_SEED_OFFSET,
    BACKUP_SEED_OFFSET,
    DENIED,
    DESKTOP_FEATURES,
    FEATURES,
    FIRST_DESKTOP_SEED,
    FIRST_FULL_SEED,
    FIRST_HOUSEHOLD_SEED,
    FIRST_MOUNT_SEED,
    FIRST_SYSTEMS_SEED,
    HOME_SEED_OFFSET,
    HOMES,
    HOUSEHOLD,
    IGNORE_FILE,
    LATER_FEATURES,
    LINK_NAME,
    MOUNTED,
    RELAYS_SEED_OFFSET,
    ROTATION_SEED_OFFSET,
    SECRET_NAME,
    SETUP,
    STORED_ONCE,
    SYSTEMS,
    TOP,
    VAULT,
    Step,
    is_within,
    parent_of,
)
from tools.product.webdav import MERGEABLE_STYLES, STYLES
from tools.product.world import World

_DIRECTORIES: Final = ("a", "b", "c", "a/sub", "b/sub")
_NAMES: Final = ("plan.txt", "notes.txt", "café.txt")
"""Few names, so that actions collide."""
_TWINS: Final = ("twin.txt", "TWIN.txt")
_NOT_FOR_WINDOWS: Final = ("what?.txt", "nul.txt", "..\\..\\out.txt", "a:b.txt", "c./plan.txt")
_OTHER_OPTIONS: Final = (
    ("--direction", "pull"),
    ("--direction", "push"),
    ("--include", "a/**"),
    ("--exclude", "b"),
)


def draw_features(source: random.Random, seed: int) -> frozenset[str]:
    if seed >= FIRST_HOUSEHOLD_SEED:
        return frozenset({HOUSEHOLD, "watching"} if seed % 3 == 0 else {HOUSEHOLD})
    omitted = ("mount", "apps", *HOMES, "backup", "relays", "overtaking", "rotation", STORED_ONCE)
    omitted += LATER_FEATURES if seed < FIRST_FULL_SEED else ()
    omitted += SYSTEMS if seed < FIRST_SYSTEMS_SEED else ()
    omitted += DESKTOP_FEATURES if seed < FIRST_DESKTOP_SEED else ()
    chosen = {one for one in (*FEATURES, *SETUP) if one not in omitted and source.random() < 0.5}
    chosen |= {"mount"} if seed >= FIRST_MOUNT_SEED else set()
    if seed >= FIRST_DESKTOP_SEED and seed % FIRST_DESKTOP_SEED >= APPS_SEED_OFFSET:
        chosen.add("apps")
        if seed % FIRST_DESKTOP_SEED >= HOME_SEED_OFFSET:  # a guest's device has no home
            chosen = chosen - {*LATER_FEATURES} | {HOMES[seed % 2]}
        if seed % FIRST_DESKTOP_SEED >= BACKUP_SEED_OFFSET:
            chosen.add("backup")
        if seed % FIRST_DESKTOP_SEED >= ROTATION_SEED_OFFSET:
            chosen.add("rotation")
        elif seed % FIRST_DESKTOP_SEED >= RELAYS_SEED_OFFSET:
            chosen |= {"peer", "relays", "overtaking"}
    return frozenset(chosen if "peer" in chosen else chosen - {"placement"})


class StepGenerator:
    """Generates short activities, such as "two people edit one file", that the features allow."""

    def __init__(self, world: World, source: random.Random) -> None:
        self._world, self._source = world, source
        self._recent = "a"
        activities: list[tuple[Callable[[], Iterator[Step]], str | None, int]] = [
            (self._edit, None, 6),
            (self._remove, None, 4),
            (self._copy, None, 1),
            (self._sync, None, 5),
            (self._restart, None, 1),
            (self._sleep, "watching", 1),
            (self._partition, "peer", 2),
            (self._rename, "renames", 5),
            (self._edit_concurrently, "conflicts", 5),
            (self._resolve, "conflicts", 2),
            (self._keep_a_secret, "ignore-rules", 3),
            (self._release_a_secret, "ignore-rules", 1),
            (self._probe, "key-rules", 2),
            (self._write_diary, "private", 2),
            (self._unmark, "private", 1),
            (self._convert, "private", 1),
            (self._chmod, "modes", 3),
            (self._start_afresh, "afresh", 4),
            (self._roll_back, "restore", 4),
            (self._read_timeline, "restore", 1),
            (self._delete_on_both_sides, "guard", 1),
            (self._delete_most, "bulk", 2),
            (self._delete_many, "guard", 2),
            (self._symlink, "symlinks", 3),
            (self._restore, "restore", 3),
            (self._purge, "purge", 2),
            (self._share, "links", 4),
            (self._fork, "forks", 3),
            (self._grant, "devices", 3),
            (self._revoke, "devices", 5),
            (self._change_address, "addresses", 3),
            (self._outrun_a_node, "addresses", 5),
            (self._use_an_impossible_name, "windows", 3),
            (self._keep_a_file_open, "windows", 4),
            (partial(self._create_twins, "win"), "windows", 2),
            (partial(self._create_twins, "mac"), "macos", 3),
            (self._edit_lines_concurrently, "merging", 7),
            (self._pause, "pausing", 5),
            (self._deselect, "subfolders", 5),
            (self._use_the_mount, "mount", 14),
            (self._rename_in_the_mount, "mount", 5),
            (self._use_the_mount_offline, "mount", 6),
            (self._use_a_private_mount, "mount", 5),
            *((self._use_a_home, feature, 8) for feature in HOMES),
            (self._back_up, "backup", 12),
            (self._save_a_huge_file, "relays", 10),
            (self._rotate, "rotation", 8),
        ]
        self._weights = {
            activity: weight
            for activity, feature, weight in activities
            if feature is None or feature in world.features
        }

    def steps(self) -> Iterator[Step]:
        for _ in range(4):
            yield ["save", "http", self._new_file()]
        yield from (["sync", name] for name in self._world.laptops)
        while True:
            [activity] = self._source.choices([*self._weights], [*self._weights.values()])
            yield from activity()

    def _use_a_home(self) -> Iterator[Step]:
        names = [name for name, laptop in self._world.laptops.items() if laptop.prefix]
        if names:
            who = self._source.choice(names)
            if self._chance(0.5):
                yield ["move-in", who, self._new_file()]
            else:
                yield ["remove-share", who, self._source.choice(("docs", "."))]

    # Choices

    def _chance(self, share: float) -> bool:
        return self._source.random() < share

    def _laptop(self) -> str:
        names = [*self._world.laptops]
        return self._source.choice(names + [MOUNTED] * (MOUNTED in names))

    def _route(self, verb: str) -> str:
        routes = [name for name, route in self._world.routes.items() if verb in route.verbs]
        preferred = [name for name in ("webdav", "apps") if name in routes]
        return self._source.choice(routes + preferred * 2)

    def _actor(self, verb: str) -> str:
        return self._laptop() if self._chance(0.45) else self._route(verb)

    def _tree_of(self, who: str) -> Seen:
        world = self._world
        if who in world.laptops:
            return world.laptops[who].tree()
        return world.trees[world.routes[who].node]

    def _directory(self) -> str:
        denied = [DENIED] * ("key-rules" in self._world.features)
        return self._source.choice([*_DIRECTORIES, *denied])

    def _new_file(self) -> str:
        return f"{self._directory()}/{self._source.choice(_NAMES)}"

    def _existing(self, who: str, *kinds: str) -> str:
        """Choose an existing path, preferring paths related to the previous choice."""
        paths = sorted(
            path
            for path, leaf in self._tree_of(who).tree.items()
            if leaf.kind in kinds
            and not path.endswith((SECRET_NAME, IGNORE_FILE))
            and not any(laptop.is_private(path) for laptop in self._world.laptops.values())
            and " (conflict " not in path
            and TEMP_PREFIX not in path
        )
        near = [
            one for one in paths if is_within(one, self._recent) or is_within(self._recent, one)
        ]
        self._recent = self._source.choice(
            (near if self._chance(0.6) else []) or paths or [self._new_file()]
        )
        return self._recent

    def _new_name(self, who: str, path: str) -> str:
        tree = self._tree_of(who).tree
        is_directory = path in tree and tree[path].kind == "folder"
        names = [self._directory() if is_directory else self._new_file() for _ in range(3)]
        spare = f"d{self._source.randrange(3)}" if is_directory else f"{parent_of(path)}/old.txt"
        return next((name for name in names if name not in tree), spare.lstrip("/"))

    def _save(self, who: str, path: str) -> Step:
        styles = {"webdav": STYLES, "apps": UPLOAD_STYLES}
        styles |= dict.fromkeys(self._world.laptops, ("in-place", "move-over"))
        return ["save", who, path, *([self._source.choice(styles[who])] if who in styles else [])]

    def _age(self) -> str:
        """Choose a restore point, preferring the latest."""
        return str(0 if self._chance(0.6) else self._source.randrange(len(self._world.marks)))

    def _maybe_sync(self, who: str, share: float = 0.6) -> Iterator[Step]:
        if who in self._world.laptops and self._chance(share):
            yield ["sync", who]

    def _maybe_reuse(self, who: str, path: str, *, was_directory: bool) -> Iterator[Step]:
        """Sometimes create a new file or directory under a name that has just become free."""
        if self._chance(0.5):
            new = f"{path}/{self._source.choice(_NAMES)}" if was_directory else path
            yield self._save(who if self._chance(0.7) else self._actor("save"), new)

    # Activities

    def _edit(self) -> Iterator[Step]:
        who = self._actor("save")
        yield self._save(
            who, self._existing(who, "file") if self._chance(0.5) else self._new_file()
        )
        yield from self._maybe_sync(who)

    def _remove(self) -> Iterator[Step]:
        who = self._actor("delete")
        path = self._existing(who, "file", "folder", "link")
        yield ["delete", who, path]
        if not path.endswith("link"):
            yield from self._maybe_reuse(who, path, was_directory="." not in path)
        yield from self._maybe_sync(who)

    def _rename(self) -> Iterator[Step]:
        who = self._actor("rename")
        path = self._existing(who, "file", "folder")
        yield ["rename", who, path, self._new_name(who, path)]
        yield from self._maybe_reuse(who, path, was_directory="." not in path)
        yield from self._maybe_sync(who)

    def _copy(self) -> Iterator[Step]:
        who = self._route("copy")
        path = self._existing(who, "file", "folder")
        yield ["copy", who, path, self._new_name(who, path)]

    def _sync(self) -> Iterator[Step]:
        yield ["sync", self._laptop()]

    def _sleep(self) -> Iterator[Step]:
        yield ["sleep", "cy"]

    def _restart(self) -> Iterator[Step]:
        yield ["restart", str(self._source.randrange(2))]

    def _rotate(self) -> Iterator[Step]:
        """Rotate the signing key while a laptop has an unsent edit."""
        who = self._laptop()
        yield self._save(who, self._existing(who, "file"))
        yield ["rotate_key"]
        yield from self._maybe_sync(who)

    def _save_a_huge_file(self) -> Iterator[Step]:
        who = self._actor("save")
        yield ["save-huge", who, self._new_file()]
        yield from self._maybe_sync(who)

    def _back_up(self) -> Iterator[Step]:
        yield ["back_up_node", str(self._source.randrange(2))]

    def _partition(self) -> Iterator[Step]:
        yield ["heal" if self._world.site.is_cut else "cut"]

    def _edit_concurrently(self) -> Iterator[Step]:
        slow, fast = self._actor("open"), self._actor("save")
        path = self._existing(slow, "file")
        is_laptop = slow in self._world.laptops
        yield self._save(slow, path) if is_laptop else ["open", slow, path]
        yield self._save(fast, path)
        yield from self._maybe_sync(fast, 1)
        if slow in {"webdav", "apps"} and self._chance(0.3):
            yield self._source.choice([["roam", slow], ["restart", "1"]])
        yield ["sync", slow] if is_laptop else self._save(slow, path)
        yield from self._maybe_sync(fast)

    def _edit_lines_concurrently(self) -> Iterator[Step]:
        """Let two people edit a new text file, mostly on different lines."""
        world, slow = self._world, self._actor("open")
        while (fast := self._actor("save")) == slow:
            pass
        path = f"{self._source.choice(['a', 'a/sub', 'c'])}/text{world.step_number}.txt"
        laptops = [who for who in (fast, slow) if who in world.laptops]

        def edit(who: str) -> Step:
            line = str(self._source.randrange(DRAFT_LINES))
            if who == "webdav":
                return ["edit-line", who, path, line, self._source.choice(MERGEABLE_STYLES)]
            return ["edit-line", who, path, line, *self._save(who, path)[3:]]

        yield from (["resume", who] for who in laptops if world.laptops[who].is_paused)
        yield from [["heal"]] * world.site.is_cut
        yield ["draft", "http", path]
        yield from (["sync", who] for who in laptops)
        yield from [["cut"]] * ("peer" in world.features and self._chance(0.4))
        if slow not in laptops:
            yield from (["open", slow, path], edit(fast))
            yield from self._maybe_sync(fast, 1)
            yield edit(slow)
        else:
            if "pausing" in world.features and self._chance(0.5):
                yield ["pause", slow]
            elif world.laptops[slow].watcher:
                yield ["sleep", slow]
            yield from (edit(slow), edit(fast))
            yield from self._maybe_sync(fast, 1)
            yield from [["resume", slow]] * world.laptops[slow].is_paused
            yield ["sync", slow]
        yield from [["heal"]] * world.site.is_cut
        self._recent = path
        yield from self._maybe_sync(fast)

    def _pause(self) -> Iterator[Step]:
        """Pause a laptop, and change files on both sides. Sometimes it stays paused for longer."""
        who = self._laptop()
        yield ["pause", who, self._source.choice(["folder", "all"])]
        yield self._save(who, self._existing(who, "file"))
        yield from self._source.choice([self._edit, self._remove, self._rename])()
        yield ["sync", who]
        if self._chance(0.7):
            yield from (["resume", who, self._source.choice(["folder", "all"])], ["sync", who])

    def _deselect(self) -> Iterator[Step]:
        """Deselect a subfolder, change it on both sides, free its space, and select it again."""
        laptops = self._world.laptops
        who = self._source.choice([name for name, one in laptops.items() if one.has_settings])
        directory = self._source.choice(_DIRECTORIES)
        yield from [["resume", who]] * laptops[who].is_paused
        paths = [f"{directory}/{name}" for name in self._source.sample(_NAMES, 3)]
        yield from (
            ["save", "http", one] for one in paths if one not in self._tree_of("http").tree
        )
        yield ["sync", who]
        if "pausing" in self._world.features and self._chance(0.3):
            yield ["pause", who]
        yield ["deselect", who, directory]
        yield from self._maybe_sync(who, 0.5)
        if self._chance(0.6):
            yield self._save(who, paths[0])
        if self._chance(0.6):
            verb = self._source.choice(["save", "delete"])
            yield [verb, self._route(verb), self._source.choice(paths[:2])]
        if self._chance(0.8):
            yield ["free-space", who]
        elif not laptops[who].is_paused:
            yield from (["sync", who], ["delete", who, directory], ["sync", who])
        yield from self._maybe_sync(who, 0.5)
        yield ["select", who, directory]
        yield from [["resume", who]] * laptops[who].is_paused
        self._recent = directory
        yield ["sync", who]

    def _resolve(self) -> Iterator[Step]:
        who = self._actor("resolve")
        for path in sorted(self._tree_of(who).copies)[:1]:
            yield ["resolve", who, path, self._source.choice(["file", "copy"])]
            yield from self._maybe_sync(who)

    def _keep_a_secret(self) -> Iterator[Step]:
        who, directory = self._laptop(), self._existing("http", "folder")
        if "." not in directory:
            yield ["project", who, directory]
            yield ["sync", who]
            owner = self._laptop()
            yield ["sync", owner]
            yield ["secret", owner, directory]
            yield from self._maybe_sync(owner)

    def _release_a_secret(self) -> Iterator[Step]:
        owner, directory = self._laptop(), self._directory()
        yield from (["project", owner, directory], ["secret", owner, directory], ["sync", owner])
        yield ["delete", self._route("delete"), f"{directory}/{IGNORE_FILE}"]
        yield from (["sync", owner], ["release-withheld", owner], ["sync", owner])

    def _chmod(self) -> Iterator[Step]:
        who = self._laptop()
        yield from self._maybe_sync(who)
        path = self._existing(who, "file")
        modes = sorted({"600", "644", "755"} - {self._world.laptops[who].mode_of(path)})
        yield ["chmod", who, path, self._source.choice(modes)]
        yield from self._maybe_sync(who, 0.8)
        if self._chance(0.4):
            yield self._save(self._route("save"), path)
        yield from self._sync()

    def _delete_many(self) -> Iterator[Step]:
        """Delete a directory on one side, and keep using it while the deletions are held."""
        laptop, directory = self._laptop(), self._directory()
        yield from (self._save(laptop, f"{directory}/{name}") for name in _NAMES[:2])
        yield ["sync", laptop]
        self._recent = directory
        if "links" in self._world.features:
            yield ["share", "http", directory, self._source.choice(["download", "upload"])]
        if self._world.laptops[laptop].watcher:
            yield ["hold", laptop]
        yield ["delete", laptop if self._chance(0.6) else self._route("delete"), directory]
        yield ["hold", laptop]
        yield ["upload", _NAMES[2]] if self._chance(0.5) else next(self._edit())
        yield from self._maybe_sync(laptop)

    def _delete_on_both_sides(self) -> Iterator[Step]:
        laptop = self._laptop()
        here, there = self._source.sample(["a", "b", "c"], 2)
        for directory in (here, there):
            yield from (["save", "http", f"{directory}/{name}"] for name in _NAMES[:2])
        yield from (["sync", laptop], ["sleep", laptop], ["delete", laptop, here])
        yield ["delete", self._route("delete"), there]
        yield ["release", laptop, self._source.choice(["local", "remote"])]

    def _delete_most(self) -> Iterator[Step]:
        """Delete more than half of all files. One confirmation must be enough for all laptops."""
        if "bulk" not in self._tree_of("http").tree:
            yield ["fill", "http", "bulk"]
        yield from (["sync", name] for name in self._world.laptops)
        who = self._actor("delete")
        yield ["delete", who, "bulk"]
        yield from self._maybe_sync(who, 1)
        yield from self._sync()

    def _roll_back(self) -> Iterator[Step]:
        """Damage a folder, and restore it from a laptop; sometimes twice."""
        if not self._world.marks:
            yield ["mark"]
        if not self._world.marks:
            return
        laptop = self._laptop()
        yield from self._source.choice([self._edit, self._remove, self._rename])()
        if self._chance(0.5):
            yield self._save(laptop, self._existing(laptop, "file"))
        for _ in range(1 + self._chance(0.3)):
            path = self._existing(laptop, "folder")
            verb = "list-past" if self._chance(0.2) else "roll-back"
            yield [verb, laptop, "." if "." in path or self._chance(0.6) else path, self._age()]
        if self._world.diary:
            owner = diary_laptop(self._world).name
            yield ["roll-back-diary", owner, self._source.choice(_NAMES), self._age()]

    def _read_timeline(self) -> Iterator[Step]:
        """Add files to a new directory, and let someone edit, rename or delete each of them."""
        directory, reader = f"log{self._world.step_number}", self._laptop()
        paths = [f"{directory}/{name}" for name in _NAMES]
        yield from (["heal"], *(["save", "http", path] for path in paths))
        for verb, path in zip(("save", "rename", "delete"), paths, strict=True):
            who = self._actor(verb)
            yield from self._maybe_sync(who, 1)
            yield [verb, who, path, *[f"{directory}/old.txt"] * (verb == "rename")]
            yield from self._maybe_sync(who, 1)
        yield from (["sync", reader], ["timeline", reader, directory])

    def _start_afresh(self) -> Iterator[Step]:
        """Let a laptop miss a deletion or rename, and then lose its synced state."""
        laptop = self._laptop()
        yield ["sleep", laptop]
        verb = self._source.choice(
            ["delete", "rename", *["purge"] * ("purge" in self._world.features)]
        )
        who = self._route(verb)
        path = self._existing(laptop, "file", "folder")
        yield [verb, who, path, *[self._new_name(who, path)] * (verb == "rename")]
        options = self._source.choice(_OTHER_OPTIONS)
        yield self._source.choice(
            [["forget", laptop], ["lose-ledger", laptop], ["sync-with", laptop, *options]]
        )
        yield from self._maybe_sync(laptop, 0.8)

    def _unmark(self) -> Iterator[Step]:
        who = diary_laptop(self._world).name
        yield from (["diary", who, self._source.choice(_NAMES)], ["copy-diary", who])
        yield from self._maybe_sync(who)
        yield from (["unmark", who], ["sync", who])

    def _convert(self) -> Iterator[Step]:
        if not self._world.converted:
            yield self._save(self._route("save"), f"{VAULT}/{_NAMES[0]}")
            yield from self._sync()
            for _ in range(2):
                yield self._save(self._actor("save"), f"{VAULT}/{self._source.choice(_NAMES)}")
            yield ["convert"]
            yield from self._sync()

    def _probe(self) -> Iterator[Step]:
        yield self._save(self._actor("save"), f"{DENIED}/{self._source.choice(_NAMES)}")
        yield ["probe", self._route("probe")]

    def _write_diary(self) -> Iterator[Step]:
        who = diary_laptop(self._world).name
        yield ["diary", who, self._source.choice(_NAMES)]
        yield self._source.choice(
            [["backup", who], ["publish"], ["sync", who], ["probe", self._route("probe")]]
        )

    def _symlink(self) -> Iterator[Step]:
        who = self._actor("symlink")
        target = self._existing(who, "file", "folder")
        self._recent = path = f"{self._directory()}/{LINK_NAME}"
        yield ["symlink", who, path, "../" * path.count("/") + target]
        yield from self._maybe_sync(who, 0.8)

    def _restore(self) -> Iterator[Step]:
        if not self._world.marks or self._chance(0.25):
            yield ["mark"]
        else:
            who = self._route("restore")
            path = self._existing(who, "folder")
            yield ["restore", who, "." if "." in path or self._chance(0.4) else path, self._age()]

    def _purge(self) -> Iterator[Step]:
        who = self._route("purge")
        yield [
            "purge",
            who,
            self._existing(who, "file"),
            self._source.choice(["all", "old-versions"]),
        ]

    def _share(self) -> Iterator[Step]:
        if any(link.is_upload for link in self._world.model.links) and self._chance(0.5):
            yield ["upload", self._source.choice(_NAMES)]
        elif self._chance(0.1):
            yield ["revoke"]
        else:
            who = self._route("share")
            kind = "upload" if self._chance(0.2) else "download"
            yield ["share", who, self._existing(who, "file", "folder"), kind]

    def _grant(self) -> Iterator[Step]:
        laptops = self._world.laptops
        if locked_out := [name for name, laptop in laptops.items() if laptop.is_locked_out]:
            yield from (["grant", locked_out[0]], ["sync", locked_out[0]])
        else:
            who, folder = self._laptop(), self._source.choice(SIDE_FOLDERS)
            yield ["grant", who, folder, self._source.choice(["read", "write"])]
            yield from self._maybe_sync(who)

    def _revoke(self) -> Iterator[Step]:
        """Revoke a folder or a device that has made something, and change files on both sides."""
        while (who := self._laptop()) == MOUNTED:
            pass
        if self._world.site.is_cut:
            yield ["heal"]
        if self._chance(0.5):
            yield ["grant", who, self._source.choice(SIDE_FOLDERS), "write"]
        folder = self._source.choice([TOP, *self._world.laptops[who].device.grants])
        if self._chance(0.6):
            yield ["delegate", who, folder]
        if who == "ada" and "links" in self._world.features:
            kind = self._source.choice(["download", "upload"])
            yield ["share", "local", self._existing(who, "file", "folder"), kind]
        step = ["revoke-device", who] if self._chance(0.35) else ["revoke-folder", who, folder]
        yield [*step, *["keep-made"] * self._chance(0.2)]
        yield self._save(who, self._existing(who, "file"))
        yield from self._source.choice([self._edit, self._remove])()
        yield ["sync", who]
        if self._chance(0.7):
            yield from self._grant()

    def _change_address(self) -> Iterator[Step]:
        who = self._laptop()
        yield [self._source.choice(["move", *["switch"] * ("peer" in self._world.features)]), who]
        yield from self._edit()
        yield ["sync", who]

    def _outrun_a_node(self) -> Iterator[Step]:
        """Let a laptop sync changes that the other node misses, and then continue on that node."""
        if "peer" not in self._world.features:
            return
        who = self._laptop()
        yield from (["sync", who], ["cut"], self._save(who, self._existing(who, "file")))
        yield from self._source.choice([self._edit, self._remove, self._rename])()
        yield ["delete", who, self._existing(who, "file", "folder")]
        yield from (["sync", who], ["switch", who])
        if self._chance(0.5):
            yield self._save(who, self._existing(who, "file"))
        yield ["sync", who]
        if self._chance(0.5):
            yield from (["heal"], ["sync", who])

    def _use_an_impossible_name(self) -> Iterator[Step]:
        """Put a name on the server that Windows lacks, and change the directory around it."""
        directory = self._source.choice(_DIRECTORIES)
        yield ["save", "http", f"{directory}/{self._source.choice(_NOT_FOR_WINDOWS)}"]
        yield ["sync", "win"]
        if self._chance(0.5):
            yield ["delete", "win", directory]
        yield ["sync", "win"]

    def _keep_a_file_open(self) -> Iterator[Step]:
        """Let someone change a file or its directory while a program on Windows has it open."""
        yield ["sync", "win"]
        path, verb = (
            self._existing("win", "file"),
            self._source.choice(["save", "delete", "rename"]),
        )
        changed = path if verb == "save" or self._chance(0.5) else parent_of(path) or path
        yield [verb, "http", changed, *[self._new_name("http", changed)] * (verb == "rename")]
        yield ["sync-in-use", "win", path, self._source.choice(["shared", "exclusive"])]
        yield from self._maybe_sync("win")

    def _create_twins(self, laptop: str) -> Iterator[Step]:
        """Create two files whose names differ only in case, and edit or delete one of them."""
        directory = self._source.choice(_DIRECTORIES)
        paths = [f"{directory}/{name}" for name in self._source.sample(_TWINS, 2)]
        for path in paths:
            yield self._save(self._source.choice(["http", "ada", laptop]), path)
            yield from self._maybe_sync(laptop)
        verb, who = self._source.choice(["save", "delete"]), self._source.choice(["http", laptop])
        yield from ([verb, who, self._source.choice(paths)], ["sync", laptop])

    def _change_in_the_mount(self) -> Step:
        path = self._existing(MOUNTED, "file")
        either = self._existing(MOUNTED, "file", "folder")
        return self._source.choice(
            [
                self._save(MOUNTED, path),
                self._save(MOUNTED, self._new_file()),
                ["append", MOUNTED, path],
                ["chmod", MOUNTED, path, self._source.choice(["600", "755"])],
                ["rename", MOUNTED, either, self._new_name(MOUNTED, either)],
                ["delete", MOUNTED, either],
            ]
        )

    def _use_the_mount(self) -> Iterator[Step]:
        """Read, pin or unpin something, and make a change, after which the mount may be killed."""
        if self._chance(0.3):
            yield [self._source.choice(["save", "save-large"]), "http", self._new_file()]
        verb = self._source.choice(["read", "read", "read", "pin", "unpin", "idle", "remount"])
        path = self._existing(MOUNTED, "file", "folder")
        yield [verb, MOUNTED, *[path] * (verb in {"read", "pin"})]
        verb, _, *arguments = step = self._change_in_the_mount()
        yield ["crash", MOUNTED, verb, *arguments] if self._chance(0.2) else step
        if self._chance(0.3):
            yield ["read", MOUNTED, self._existing(MOUNTED, "folder")]

    def _rename_in_the_mount(self) -> Iterator[Step]:
        """Rename a directory whose files are online-only, cached or local, in any mixture."""
        directory = self._source.choice(_DIRECTORIES)
        yield ["sync", MOUNTED]
        for path in (f"{directory}/{name}" for name in _NAMES[:2]):
            yield self._save(self._source.choice(["http", MOUNTED]), path)
            yield from [["read", MOUNTED, path]] * self._chance(0.3)
        target = self._new_name(MOUNTED, directory)
        yield from (["rename", MOUNTED, directory, target], ["read", MOUNTED, target])

    def _use_the_mount_offline(self) -> Iterator[Step]:
        """Change files offline, while someone else may change the same ones."""
        path = self._existing(MOUNTED, "file", "folder")
        yield from [["pin", MOUNTED, path]] * self._chance(0.5)
        yield ["sleep", MOUNTED]
        yield from [["read", MOUNTED, path]] * self._chance(0.4)
        yield from (self._change_in_the_mount() for _ in range(2))
        yield from self._source.choice([self._edit, self._remove, self._rename])()
        yield from [["crash", MOUNTED]] * self._chance(0.3)
        yield from self._maybe_sync(MOUNTED, 0.8)

    def _use_a_private_mount(self) -> Iterator[Step]:
        if "private" not in self._world.features:
            return
        choice = self._source.choice
        yield ["private-mount", "receive", *(self._new_file() for _ in range(3))]
        for _ in range(5):
            tree = self._world.private_mount.expected.entries()
            path = choice(sorted(tree) or ["a"])
            file = choice(sorted(one for one in tree if "." in one) or [self._new_file()])
            new = self._new_file() if "." in path else f"d{self._world.step_number}"
            steps = [
                ["save", choice([file, self._new_file()]), choice(["in-place", "move-over"])],
                *(["read", file], ["append", file], ["chmod", file, "755"], ["delete", path]),
                *(["rename", path, new], ["rename", path, new], ["pin", path], ["unpin"]),
                *(["sleep"], ["crash"]),
            ]
            yield ["private-mount", *choice(steps)]

    def _fork(self) -> Iterator[Step]:
        if self._world.fork and self._chance(0.4):
            yield ["promote"]
        else:
            who = self._route("fork-save")
            yield ["fork-save", who, self._existing(who, "file")]
