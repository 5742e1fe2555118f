"""Every read-only command that a message or a help text recommends works."""

import re
import shlex
from pathlib import Path

import pytest

from aeorsync import Client
from aeorsync.runtime.clock import format_exact_time
from tests.support.commands.catalog import COMMANDS
from tests.support.commands.listings import EXPECTED, PLAN, recommended_listings
from tests.support.commands.processes import Run
from tests.support.commands.recommended import make_conflict
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.private.fast_kdf import quick_stretch

__all__ = ["quick_stretch"]

FILES = (PLAN, "/photos/cat.jpg", "/notes/hello.txt", "/logs/app.log", "/docs/annual report")
ARGUMENT = {
    "cat": FILES[2],
    "hash": "cat.jpg",
    "private list": "/diary",
    "private path": "/diary/monday",
    "search": "report",
}
"""The argument for a command that is mentioned without its required one. Default: `PLAN`."""


def arguments(line: str, name: str, node: NodeProcess, moment: str) -> list[str]:
    """Return the words of a line, with real values for placeholders, servers and times."""
    line = line.replace("<value> --details", "/docs --details")  # a timeline needs a directory
    line = re.sub(r"\$\{.*|<value>|\b(OLD_PATH|PATH|FILE|FOLDER)\b", PLAN, line)
    line = re.sub(r"(--at|--before) ('[^']*'|\S+)", rf"\1 '{moment}'", line)
    if "--version ID" in line:
        with Client(node.url, node.key) as client:
            line = line.replace(" ID", f" {client.history(PLAN).versions[-1].id}")
    words = shlex.split(re.sub(r"https?://[^/\s]+", node.url, line))
    if line == name and any(one.required for one in COMMANDS[name].params):
        words.append(ARGUMENT.get(name, PLAN))
    return words


@pytest.fixture
def moment(run: Run, node: NodeProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """Create the files that the examples use, and return a time at which they existed."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("AEORSYNC_PASSPHRASE", "sesame")
    with Client(node.url, node.key) as client:
        for path in (*FILES, "/photos/img-1000.jpg", "/photos/deleted.jpg"):
            client.put(path, f"content of {path}".encode())
        client.put("/photos/large.jpg", bytes(11 << 20))
        client.delete("/photos/deleted.jpg")
        client.snapshot("monday")
        client.fork("trial")
        client.put("/site/new.css", b"content of a fork", fork="trial")
        client.make_private("/diary", passphrase="sesame")
        then = format_exact_time(client.stat("/diary").updated_at)
    run("sync", "docs", f"{node.url}/notes")
    run("put", "-", "/diary/monday", give=b"rain")
    run("fork", "promote", make_conflict(node, PLAN))
    run("users", "add", "ada")
    run("login", node.url, "--key", node.key or "", "--profile", "work")
    for name in ("cat.jpg", "dog.jpg"):
        Path(name).write_text(name)
    wait_until(lambda: b"annual report" in run("search", "annual").stdout)
    return then


def test_every_recommended_listing_succeeds_and_shows_what_the_server_has(
    run: Run, node: NodeProcess, moment: str
) -> None:
    failures = {}
    for line, name in recommended_listings().items():
        words = arguments(line, name, node, moment) if name else [*line.split(), "--help"]
        try:
            done = run(*words)
        except AssertionError as error:
            failures[line] = str(error)
            continue
        output = (done.stdout + done.stderr).decode()
        if not output.strip() or EXPECTED.get(name or "", "") not in output:
            failures[line] = output
    assert not failures, "\n".join(f"{line}: {text}" for line, text in failures.items())
