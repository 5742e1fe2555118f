"""Offers to take over the ignore files of other sync tools, before a folder's first upload.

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
import sys
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final

from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.printing import print_escaped_warning
from aeorsync.config.values import CommandError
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


def offer_ignore_rules(folder: Path, *, assume_yes: bool) -> None:
    """Ask about each ignore file in a folder that has not been taken over yet."""
    for directory, subdirectories, _ in os.walk(folder):
        subdirectories[:] = [name for name in subdirectories if not find_other_tool_data(name)]
        for name in _UNTRANSLATABLE:
            source = Path(directory, name)
            try:
                if os.path.isfile(source):  # noqa: PTH113  # the scan reports closed directories
                    _offer(source, name, Path(directory, IGNORE_FILE_NAME), assume_yes=assume_yes)
            except (OSError, BadRequestError) as error:
                raise CommandError(
                    f"the rules of {source} cannot be taken over: {error}. Nothing was uploaded. "
                    "Correct or rename that file, then add the folder again"
                ) from error


def _offer(source: Path, name: str, target: Path, *, assume_yes: bool) -> None:
    """Offer to copy the rules of ``source`` into our ignore file ``target``.

    ``name`` is the key of the other tool's file in `_UNTRANSLATABLE`.
    """
    heading = f"# From {name}"
    own_rules = decode_text(target.read_bytes()) if presence.exists(target) else ""
    if heading in own_rules:  # the rules were taken over before
        return
    rules = list(_read_rules(source, name, target.parent, set()))
    if not rules:
        return
    if name == ".stignore":
        rules.reverse()  # in Syncthing the first match decides, and here the last
        rules = _include_parents(rules)
    print_escaped_warning(f"{source} excludes files from another sync tool.")
    if any(rule.startswith("!") for rule in rules):
        print_escaped_warning(
            "Here, a line like !*.jpg also uploads the names of directories without such files. "
            "A line like !NAME includes nothing inside an excluded directory; use !/PATH/NAME."
        )
    if not (assume_yes or sys.stdin.isatty()):
        print_escaped_warning(
            "There is no terminal to ask, so these files are uploaded. --yes excludes them."
        )
    elif assume_yes or ask_yes_no("Exclude them here too?", default=True):
        write_atomically(target, "\n".join([heading, *rules, own_rules]).encode(), mode=0o644)
        print_escaped_warning(
            f"The rules are now in {target}, for everyone who syncs this folder."
        )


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


def _read_rules(source: Path, name: str, top: Path, visited: set[Path]) -> Iterator[str]:
    """Yield the rules of a file in gitignore syntax, and name the lines that are left out."""
    if not source.resolve().is_relative_to(top.resolve()):
        # Its lines would be uploaded as rules, whatever the file is.
        raise BadRequestError(f"{source} leads out of the folder")
    visited.add(source.resolve())
    is_syncthing = name == ".stignore"
    comment_start = "//" if is_syncthing else "#"
    for line in map(str.strip, decode_text(source.read_bytes()).splitlines()):
        if is_syncthing and line.startswith("#include "):
            included = source.parent / line.removeprefix("#include ").lstrip(" /")
            if included.resolve() not in visited:
                yield from _read_rules(included, name, top, visited)
        elif line and not line.startswith(comment_start):
            rules = _translate(line, name)
            if re.search(_UNTRANSLATABLE[name], line) or not all(map(patterns.to_rule, rules)):
                print_escaped_warning(
                    f"{source}: this line cannot be translated, and has no effect: {line}"
                )
            else:
                yield from rules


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
