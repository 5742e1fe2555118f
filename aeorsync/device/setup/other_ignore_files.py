"""Takes over the ignore files of other sync tools, before a folder's first upload.

    tool        file                  how it differs from gitignore syntax
    ----        ----                  ------------------------------------
    Syncthing   .stignore             the first match decides, ``a/b`` matches at any depth;
                                      ``//`` comments, ``#include``, ``(?i)`` and ``(?d)``
    Dropbox     rules.dropboxignore
    Nextcloud   .sync-exclude.lst     a leading ``]`` marks files that may be deleted
    Resilio     .sync/IgnoreList      backslashes separate names
    Seafile     seafile-ignore.txt    patterns start at the top, and ``*`` also matches slashes

The rules go to the start of the directory's own ignore file, whose rules therefore still decide.
The other tool's file is never changed.
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final

from aeorsync.core.temporary_names import find_other_tool_data
from aeorsync.core.text import decode_text
from aeorsync.device.folder.scan import patterns
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME
from aeorsync.errors import BadRequestError
from aeorsync.runtime import presence
from aeorsync.runtime.durable import write_atomically

_UNTRANSLATABLE: Final = {
    ".stignore": r"\{|\\\w|[^/!)]\*\*[^/]|\(\?i\).*\[|^#escape",
    "rules.dropboxignore": r"\\\w",
    ".sync-exclude.lst": r"^\]?!|\\\w",
    ".sync/IgnoreList": r"^!|\[",
    "seafile-ignore.txt": r"[\[\\]",
}
"""Each ignore file, and a regex for its lines that would mean something else in ours."""


def is_other_ignore_file(path: str) -> bool:
    """Whether a relative path is that of another tool's ignore file."""
    return any(f"/{path}".endswith(f"/{name}") for name in _UNTRANSLATABLE)


class OtherIgnoreFile:
    """The ignore file of another tool.

    Attributes:
        source: Its path.
        target: Our own ignore file in the same directory.
        untranslatable: The lines that `translate` has left out, each with its file.
    """

    def __init__(self, directory: Path, name: str) -> None:
        self.source = directory / name
        self.target = directory / IGNORE_FILE_NAME
        self.untranslatable: list[tuple[Path, str]] = []
        self._name = name  # a key of `_UNTRANSLATABLE`
        self._heading = f"# From {name}"

    def translate(self) -> list[str]:
        """Return the rules in gitignore syntax; none if they were taken over before."""
        if self._heading in self._own_rules():
            return []
        rules = list(self._read_rules(self.source, set()))
        if self._name == ".stignore":
            rules.reverse()  # in Syncthing the first match decides, and here the last
            rules = _include_parents(rules)
        return rules

    def take_over(self, rules: list[str]) -> None:
        """Write the translated rules into our ignore file."""
        text = "\n".join([self._heading, *rules, self._own_rules()])
        write_atomically(self.target, text.encode(), mode=0o644)

    def _own_rules(self) -> str:
        return decode_text(self.target.read_bytes()) if presence.exists(self.target) else ""

    def _read_rules(self, source: Path, visited: set[Path]) -> Iterator[str]:
        if not source.resolve().is_relative_to(self.target.parent.resolve()):
            # Its lines would be uploaded as rules, whatever the file is.
            raise BadRequestError(f"{source} leads out of the folder")
        visited.add(source.resolve())
        is_syncthing = self._name == ".stignore"
        comment_start = "//" if is_syncthing else "#"
        for line in map(str.strip, decode_text(source.read_bytes()).splitlines()):
            if is_syncthing and line.startswith("#include "):
                included = source.parent / line.removeprefix("#include ").lstrip(" /")
                if included.resolve() not in visited:
                    yield from self._read_rules(included, visited)
            elif line and not line.startswith(comment_start):
                rules = _translate(line, self._name)
                has_other_meaning = re.search(_UNTRANSLATABLE[self._name], line)
                if has_other_meaning or not all(map(patterns.to_rule, rules)):
                    self.untranslatable.append((source, line))
                else:
                    yield from rules


def find_other_ignore_files(folder: Path) -> Iterator[OtherIgnoreFile]:
    """Yield the ignore files of other tools at any depth of a folder."""
    for directory, subdirectories, _ in os.walk(folder):
        subdirectories[:] = [name for name in subdirectories if not find_other_tool_data(name)]
        for name in _UNTRANSLATABLE:
            if os.path.isfile(Path(directory, name)):  # noqa: PTH113  # the scan reports closed directories
                yield OtherIgnoreFile(Path(directory), name)


def _include_parents(rules: list[str]) -> list[str]:
    """Let a rule such as ``!/a/b`` reach into an excluded directory, as it does in Syncthing."""
    if not any(map(_parent_rules, rules)):
        return rules
    # The rest of an included parent must stay excluded, so each rule also names the contents.
    expanded = []
    for rule in rules:
        expanded += [*_parent_rules(rule), rule, f"{rule.rstrip('/')}/**"]
    return expanded


def _parent_rules(rule: str) -> list[str]:
    """Return the rules that include the directories above the matches of a negated rule.

    For ``!*.jpg`` these are all directories. A plain name at any depth, such as ``!Documents``,
    gets none, because that would upload the name of every other directory.
    """
    path = PurePosixPath(rule)
    is_file_type = "*" in path.name and path.name != "**"
    if rule.startswith("!") and ("**" not in rule or is_file_type):
        # The last parent is ".". The one before it is "!" if the rule begins with "!/".
        return [f"{parent}/" for parent in path.parents[:-1] if str(parent) != "!"]
    return []


def _translate(line: str, name: str) -> list[str]:
    match name:
        case ".stignore":
            return _translate_syncthing(line)
        case ".sync/IgnoreList":
            return [line.replace("\\", "/")]
        case "seafile-ignore.txt":
            return [f"/{line}".replace("/*", "/**/*")]
        case _:  # Dropbox and Nextcloud
            return [line.removeprefix("]")]


def _translate_syncthing(line: str) -> list[str]:
    """Return the gitignore rules for one pattern of a ``.stignore`` file."""
    # A pattern may begin with the flags "!", "(?d)" and "(?i)", in any order.
    pattern = re.sub(r"^(?:!|\(\?[di]\))+", "", line)
    if not pattern:
        return []
    flags = line.removesuffix(pattern)
    if "(?i)" in flags:  # ignore case: "a" becomes "[aA]"
        pattern = re.sub(
            r"[^\W\d_]", lambda letter: f"[{letter[0]}{letter[0].swapcase()}]", pattern
        )
    if not pattern.startswith(("/", "**/")):  # it matches at any depth
        pattern = f"**/{pattern}"
    pattern = re.sub(r"/\*\*(?=[^/])", "/**/*", pattern)  # "/**.jpg" becomes "/**/*.jpg"
    if "!" not in flags:
        return [pattern]
    # A directory and its contents are included together, whichever of them the line names.
    pattern = re.sub(r"(?<=[^*]/)\*\*$", "", pattern)
    return [f"!{pattern}", f"!{pattern.rstrip('/')}/**"]
