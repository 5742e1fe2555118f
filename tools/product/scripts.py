"""Scripts of the whole-product test: their vocabulary, their text form, and shrinking.

A script names the features that are switched on, and lists steps. A step is a verb, the actor who
performs it, and arguments. Paths are relative to the synced directory. A step whose precondition
does not hold is skipped, so every subset of a script is also a valid script.

    features: ignore-rules renames
    project ada a
    sync ada
"""

import shlex
import unicodedata
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final, Self

from tools.histories.steps import shorten

type Step = list[str]

TOP: Final = "/docs"
"""The server directory that all laptops sync."""
DENIED: Final = "a/Bu\u0308ro"
"""Hidden from limited keys. The name is stored decomposed, and the rule is typed composed."""
NEWEST: Final = "b"
"""With policies, the last edit wins in this directory."""
VAULT: Final = "vault"
"""An ordinary directory, until ``private convert`` makes it a private folder."""
MOUNTED: Final = "mia"
"""The laptop whose folder is a mount."""
LINK_NAME: Final = "link"
SECRET_NAME: Final = ".env"
IGNORE_FILE: Final = ".aeorsyncignore"

ROUTES: Final = (
    "once",
    "watching",
    "webdav",
    "console",
    "commands",
    "local",
    "library",
    "http",
    "link",
    "peer",
    "mount",
    "apps",
    "home",
)
FEATURES: Final = (
    "ignore-rules",
    "key-rules",
    "policies",
    "private",
    "symlinks",
    "renames",
    "conflicts",
    "restore",
    "purge",
    "links",
    "placement",
    "forks",
    "guard",
    "modes",
    "afresh",
    "bulk",
    "devices",
    "addresses",
    "merging",
    "pausing",
    "subfolders",
)
LATER_FEATURES: Final = ("devices", "addresses")
"""Only seeds from `FIRST_FULL_SEED` choose these, so that lower seeds keep their scripts."""
FIRST_FULL_SEED: Final = 10**6
SYSTEMS: Final = ("windows", "macos")
"""Each adds a laptop with that system's restrictions, and gives them to the watching laptop."""
FIRST_SYSTEMS_SEED: Final = 10**7
"""Only seeds from here on choose from `SYSTEMS`."""
DESKTOP_FEATURES: Final = ("merging", "pausing", "subfolders")
FIRST_DESKTOP_SEED: Final = 10**8
"""Only seeds from here on choose from `DESKTOP_FEATURES`."""
FIRST_MOUNT_SEED: Final = 10**9
"""The seeds from here to `FIRST_HOUSEHOLD_SEED` have a mount, and no other seed has one."""
APPS_SEED_OFFSET: Final = FIRST_DESKTOP_SEED // 2
"""The second half of each range of `FIRST_DESKTOP_SEED` seeds, except the first, has the apps."""
HOME_SEED_OFFSET: Final = FIRST_DESKTOP_SEED * 3 // 4
"""In the last quarter of these ranges, laptops and apps reach `TOP` through a person's home."""
BACKUP_SEED_OFFSET: Final = FIRST_DESKTOP_SEED * 9 // 10
"""In the last tenth of these ranges, nodes are also backed up."""
RELAYS_SEED_OFFSET: Final = FIRST_DESKTOP_SEED * 19 // 20
"""In the last twentieth, three nodes exchange files that are large enough to be relayed.

Changes also overtake every cycle.
"""
ROTATION_SEED_OFFSET: Final = FIRST_DESKTOP_SEED * 39 // 40
"""In the last fortieth, the signing key is rotated instead."""
FIRST_HOUSEHOLD_SEED: Final = 2 * 10**9
"""Seeds from here on have the feature `HOUSEHOLD`, and no mount."""
HOUSEHOLD: Final = "household"
"""A script with this feature has the actors and steps of the package `household`."""
HOMES: Final = ("own-home", "shared-home")
"""With the first, `TOP` is Ada's own folder and a share of the others. The second swaps that."""
SHARED_TOP: Final = "Shared with me/docs"
"""Where `TOP` is in the home of a person with whom it is shared."""
STORED_ONCE: Final = "stored-once"
"""No seed chooses this, because it needs a disk that can clone. See the module `stored_once`."""
SETUP: Final = (
    "watching",
    "peer",
    "new-node",
    *SYSTEMS,
    "mount",
    "apps",
    *HOMES,
    "backup",
    "relays",
    "overtaking",
    "rotation",
    STORED_ONCE,
)
"""Parts of a run that are costly, and are therefore switched on and off like features."""


@dataclass(frozen=True)
class Script:
    """The features of a run, and its steps."""

    features: frozenset[str]
    steps: tuple[Step, ...] = ()

    def __str__(self) -> str:
        head = " ".join(["features:", *sorted(self.features)])
        return "\n".join([head, *map(shlex.join, self.steps)])

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read the text form. Lines that begin with ``#`` are comments."""
        head, *steps = filter(None, (shlex.split(line, True) for line in text.splitlines()))  # noqa: FBT003
        return cls(frozenset(head[1:]), tuple(steps))


def shrink(script: Script, fails: Callable[[Script], bool]) -> Script:
    """Return a failing script from which no single feature or step can be removed."""
    for feature in (
        *SETUP,
        "private",
        "devices",
        "addresses",
    ):  # first, because these make each attempt slow
        script = _without(script, feature, fails)
    steps = shorten([*script.steps], lambda some: fails(replace(script, steps=tuple(some))))
    script = replace(script, steps=tuple(steps))
    for feature in sorted(script.features - {HOUSEHOLD}):
        script = _without(script, feature, fails)
    return script


def _without(script: Script, feature: str, fails: Callable[[Script], bool]) -> Script:
    smaller = replace(script, features=script.features - {feature})
    return smaller if smaller != script and fails(smaller) else script


def is_within(path: str, directory: str) -> bool:
    """Whether a path is that directory or lies below it. The empty path is the top."""
    return not directory or path == directory or path.startswith(f"{directory}/")


def is_denied(path: str) -> bool:
    """Whether a path is within `DENIED`, which a Mac creates under its composed name."""
    return is_within(unicodedata.normalize("NFD", path), DENIED)


def touches(path: str, other: str) -> bool:
    """Whether two paths are equal, or one lies below the other."""
    return is_within(path, other) or is_within(other, path)


def parent_of(path: str) -> str:
    return path.rpartition("/")[0]


def moved(path: str, source: str, target: str) -> str:
    """Return a path as it is after ``source`` was renamed to ``target``."""
    return target + path.removeprefix(source) if is_within(path, source) else path


def is_within_any(path: str, folders: set[str]) -> bool:
    """Whether a path is within one of some folders, in either Unicode form."""
    path = unicodedata.normalize("NFD", path)
    return any(is_within(path, unicodedata.normalize("NFD", folder)) for folder in folders)
