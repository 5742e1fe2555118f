"""Selects the read-only commands among those that messages and help texts recommend."""

import re

from tests.support.commands.catalog import COMMANDS, all_recommended

PLAN = "/docs/plan.txt"
EXPECTED = {
    **dict.fromkeys(("diff", "du", "find", "ls", "purge", "share", "status"), ""),
    **dict.fromkeys(("addresses list", "certificates list", "devices list", "keys list"), ""),
    **dict.fromkeys(("peers list", "policies diverged", "policies list"), ""),
    **dict.fromkeys(("cluster at-risk", "cluster status", "service status"), ""),
    "cat": "content of",
    "certificates authority": "BEGIN CERTIFICATE",
    "conflicts diff": "in the fork",
    "conflicts list": PLAN,
    "conflicts show": PLAN,
    "hash": "cat.jpg",
    "history": "root",
    "login": "work",
    "mount": "mount",
    "private list": "recovery",
    "private path": "/diary.private/",
    "search": "annual report",
    "stat": "cat.jpg",
    "sync": "docs",
    "tree": "cat.jpg",
    "users list": "ada",
}
"""Expected part of each listing's output; empty if it only has to print something."""
NOT_LISTINGS = re.compile(
    # These change something, and need a test that starts from their message.
    r"(accept|add|cp|emergency-reset|export|fork|gc|get|import|invite|key|leave|ln|logout|mkdir|move"
    r"|mv|password|put|remove|restore|rm|snapshots|start|trigger)\b"
    r"|(login|mount|purge|share|sync)\b(?! (--list|--status|status|--help))"
    r"|(addresses|certificates|cluster|conflicts|devices|keys|peers|policies|private|service"
    r"|users) (?!at-risk|authority|diff|diverged|list|path|show|status)"
    # This writes test files and uses no server; tests/cli/test_check_system.py runs it.
    r"|check-system\b"
    r"|notify\b"  # tests/nodes/cluster/test_notifications.py runs it
    r"|backup\b"  # tests/operations/test_backup.py runs it
    r"|help all\b"  # tests/cli/test_main.py runs it
    # These run until they are stopped, open a browser, or need a stopped node.
    r"|(console|desktop|events|shell|top|verify)\b|.*--watch"
)


PROSE = re.compile(
    r" (shows|tells|lists|prints|there|and|on the|a command|> )\b.*|  .*| '$| \[(LOCAL|DIR)\].*"
)


def name_of(line: str) -> str | None:
    """Return the command that a line calls; None for a group of commands."""
    names = (" ".join(line.split()[:length]) for length in (3, 2, 1))
    return next((one for one in names if one in COMMANDS), None)


def recommended_listings() -> dict[str, str | None]:
    """Return each recommended line that is not in `NOT_LISTINGS`, and the command it calls."""
    lines = {PROSE.sub("", line) for _, line in all_recommended()}
    return {line: name_of(line) for line in sorted(lines) if not NOT_LISTINGS.match(line)}
