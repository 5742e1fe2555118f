"""Runs the shell examples of the protocol pages."""

import os
import re
import shlex
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

NAME = r"\b[0-9A-Za-z]{22}\b|[\w-]{24,}|[0-9a-f]{12,}-[0-9a-f]+|[0-9a-f]{15,}|\d{9,}"
"""Ids, hashes, ETags and times."""
PATIENCE = 20
LISTENING = 3


def examples(text: str) -> Iterator[tuple[str, str]]:
    """Yield each command with its documented output."""
    for block in re.findall(r"(?:^    .*\n)+", text, re.MULTILINE):
        for part in re.split(r"^    \$ ", block, flags=re.MULTILINE)[1:]:
            lines = re.sub("^    ", "", part, flags=re.MULTILINE).splitlines()
            ends = next(n for n in range(1, len(lines) + 1) if is_whole("\n".join(lines[:n])))
            yield "\n".join(lines[:ends]), "\n".join(lines[ends:])


def is_whole(command: str) -> bool:
    try:
        return bool(shlex.split(command)) and not command.endswith("\\")
    except ValueError:
        return False


class Shell:
    """Runs the commands of a page and compares their output with the page."""

    def __init__(self, folder: Path, variables: dict[str, str]) -> None:
        self.folder = folder
        self.variables = {**os.environ, **variables}
        self.names: dict[str, str] = {}

    def check(self, command: str, shown: str) -> str | None:
        """Return None if a command prints ``shown``, else its output. Reads are retried."""
        typed = re.sub(NAME, lambda found: self.names.get(found[0], found[0]), command)
        end = time.monotonic() + PATIENCE
        while True:
            printed = joined(self.run(typed))
            if self.matches(joined(shown), printed):
                return None
            if re.search(r" -(d|T|X|-data-binary) ", typed) or time.monotonic() > end:
                return printed
            time.sleep(0.1)

    def run(self, command: str) -> str:
        ends = LISTENING if " -N " in command else 60
        listed = ["timeout", str(ends), "bash", "-c", command]
        done = subprocess.run(
            listed, capture_output=True, cwd=self.folder, env=self.variables, check=False
        )
        return done.stdout.decode(errors="replace")

    def matches(self, shown: str, printed: str) -> bool:
        """Compare actual with documented output, and record the ids of this run."""
        wanted = ""
        new: list[str] = []
        for part in re.split(rf"(…|{NAME})", shown):
            if part == "…":
                wanted += ".*?"
            elif part in new:
                wanted += rf"(?P=n{new.index(part)})"
            elif part not in self.names and re.fullmatch(NAME, part):
                wanted += f"(?P<n{len(new)}>{NAME})"
                new.append(part)
            else:
                wanted += re.escape(self.names.get(part, part))
        found = re.fullmatch(wanted, printed, re.DOTALL)
        self.names |= dict(zip(new, found.groups(), strict=True)) if found else {}
        return found is not None


def joined(text: str) -> str:
    """Remove line breaks, because the pages wrap long lines."""
    return re.sub(r"\r?\n", "", text)
