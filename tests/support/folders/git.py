"""Runs Git in a folder."""

import os
import subprocess
from pathlib import Path

from tests.folder.scenarios import Person

GIT_IDENTITY = {"GIT_AUTHOR_NAME": "a", "GIT_AUTHOR_EMAIL": "a@example.org"}
GIT_IDENTITY |= {"GIT_COMMITTER_NAME": "a", "GIT_COMMITTER_EMAIL": "a@example.org"}


def git(place: Path, line: str, *more: str | Path) -> str:
    command = ["git", "-C", place, *line.split(), *more]
    return subprocess.check_output(command, env=os.environ | GIT_IDENTITY, text=True)


def commit(who: Person, name: str) -> None:
    who.create_files(name)
    git(who.path, "add -A")
    git(who.path, "commit -qm", name)


def commit_subjects(place: Path, branch: str = "HEAD") -> list[str]:
    return git(place, "log --format=%s", branch).split()
