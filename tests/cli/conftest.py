"""A fixture that runs CLI commands that need no node."""

import io
import logging
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from aeorsync.cli.entry import main
from aeorsync.config.settings import Exit
from tests.support.commands.in_process import Call
from tests.support.networks import NO_MULTICAST


@pytest.fixture
def aeorsync(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Iterator[Call]:
    """Run a command in this process, with its configuration and state in ``tmp_path``.

    The result has ``out`` and ``err``. The command must exit with ``code``, or with any nonzero
    code if ``code`` is None.
    """
    for name in [name for name in os.environ if name.startswith("AEORSYNC_")]:
        if name not in NO_MULTICAST:
            monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("COLUMNS", "200")
    monkeypatch.setenv("NO_COLOR", "1")
    monkeypatch.setattr(logging, "raiseExceptions", logging.raiseExceptions)
    monkeypatch.chdir(tmp_path)

    def call(*words: object, code: int | None = Exit.OK, give: bytes = b"") -> Any:
        monkeypatch.setattr(sys, "argv", ["aeorsync", *map(str, words)])
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(give)))
        try:
            exit_code = main()
        except SystemExit as stop:
            exit_code = int(stop.code or 0)
        out, err = capsys.readouterr()
        assert exit_code != Exit.OK if code is None else exit_code == code, out + err
        return SimpleNamespace(code=exit_code, out=out, err=err)

    level = logging.getLogger().level
    yield call
    logging.getLogger().setLevel(level)
    signal.signal(signal.SIGINT, signal.default_int_handler)
