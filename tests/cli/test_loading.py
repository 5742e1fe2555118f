"""Commands start fast: each imports only what it needs, and the command list imports none."""

import gc
import os
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import typer

from aeorsync.cli import main
from aeorsync.runtime.loading import loading_modules
from tests.support.loopback.ports import REFUSING_URL
from tests.support.nodes.processes import NodeProcess

SLOW_MODULES = {
    "aeorsync.device.folder",
    "aeorsync.node.server",
    "aeorsync.node.storage",
    "cryptography",
    "nacl",
    "prompt_toolkit",
    "sqlite3",
    "starlette",
    "structlog",
    "textual",
    "uvloop",
}
"""Modules that a command with a single request to a server must not import."""
INDIRECT_MODULES = {"click", "pydantic", "pygments", "rich.console"}
"""Slow modules that dependencies import: typer to convert a value, and httpx for its own tool."""
SYNC_MODULES = {"aeorsync.device.folder", "sqlite3", "uvloop"}
"""Slow modules that syncing a folder requires."""
TRANSFER_MODULES = {
    "aeorsync.device.folder.chunks",
    "aeorsync.device.folder.conflicts",
    "aeorsync.device.folder.download.local_writer",
    "aeorsync.device.folder.stages.execute",
    "aeorsync.device.folder.upload",
    "aeorsync.runtime.compression",
}
"""Modules that only a pass with changes requires."""
OCCASIONAL_MODULES = {
    "aeorsync.cli.output.text",
    "aeorsync.cli.server_options",
    "aeorsync.device.service.watcher",
    "aeorsync.client.calls.events",
    "aeorsync.client.model",
    "aeorsync.client.private",
    "aeorsync.config.settings",
    "aeorsync.device.folder.plan.git_merge",
    "aeorsync.device.folder.watch.triggers",
    "aeorsync.device.folder.watch.watch",
    "aeorsync.remote.roaming_pool",
    "aeorsync.wire.conflicts",
    "anyio",
    "pyfastcdc",
    "re2",
}
"""Modules for other commands, watching, roaming, large files, ignore patterns and terminals."""
HTTP_MODULES = {"aeorsync.client", "asyncio", "httpx", "ssl"}
COMPLETION_ENV = {"_AEORSYNC_COMPLETE": "complete_bash", "COMP_CWORD": "2"}
IMPORT_PROFILING_ENV = {"PYTHONPROFILEIMPORTTIME": "1", "AEORSYNC_URL": REFUSING_URL}
COMMANDS = typer.main.get_group(main.app).commands


def imported_modules(*words: str, **environment: str) -> set[str]:
    """The modules that a command loads."""
    done = subprocess.run(
        [Path(sys.executable).with_name("aeorsync"), *words],
        capture_output=True,
        text=True,
        env={**os.environ, **IMPORT_PROFILING_ENV, **environment},
        check=False,
    )
    lines = (line for line in done.stderr.splitlines() if line.startswith("import time:"))
    names = {line.rpartition("|")[2].strip() for line in lines}
    assert "typer" in names
    return names


def test_the_help_loads_no_command() -> None:
    names = imported_modules("--help")
    modules = {f"aeorsync.cli.{listed._module}" for listed in COMMANDS.values()}
    assert not names & (SLOW_MODULES | INDIRECT_MODULES | HTTP_MODULES | modules)


def test_the_help_of_a_command_loads_no_http() -> None:
    unwanted = SLOW_MODULES | HTTP_MODULES | INDIRECT_MODULES - {"rich.console"}
    assert not imported_modules("ls", "--help") & unwanted


def test_listing_a_folder_loads_what_it_needs() -> None:
    names = imported_modules("ls", "/")
    assert "httpx" in names
    assert not names & SLOW_MODULES


def test_syncing_a_plain_folder_loads_what_it_needs(tmp_path: Path) -> None:
    state = {"XDG_STATE_HOME": str(tmp_path / "state"), "XDG_CONFIG_HOME": str(tmp_path)}
    (tmp_path / "here").mkdir()
    (tmp_path / "here/a.txt").write_text("a")
    with NodeProcess(tmp_path / "node") as node:
        key = {"AEORSYNC_KEY": node.key or ""}
        words = "sync", str(tmp_path / "here"), f"{node.url}/a"
        names = imported_modules(*words, **state, **key)
        imported_modules(*words, **state, **key)  # reads the server's report of the upload
        idle = imported_modules(*words, **state, **key)
    assert list((tmp_path / "state").rglob("ledger.sqlite3"))
    assert names >= TRANSFER_MODULES
    assert not names & (SLOW_MODULES - SYNC_MODULES | {"aeorsync.cli.output.text"})
    assert "aeorsync.device.folder.sync_pass" in idle
    assert not idle & (SLOW_MODULES - SYNC_MODULES | TRANSFER_MODULES | OCCASIONAL_MODULES)


def test_garbage_collection_is_paused_only_while_modules_are_loaded() -> None:
    with suppress(ImportError), loading_modules():
        assert not gc.isenabled()
        raise ImportError
    assert gc.isenabled()


def test_completing_a_path_loads_what_it_needs() -> None:
    names = imported_modules(**COMPLETION_ENV, COMP_WORDS="aeorsync ls /")
    assert "aeorsync.client.calls.trees" in names
    assert not names & (
        SLOW_MODULES | {"aeorsync.client.calls.writes", "aeorsync.client.calls.sync"}
    )
