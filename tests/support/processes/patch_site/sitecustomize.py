"""Applies `tests.support.processes.patches` in a process that is not forked."""

import os

exec(os.environ.get("TEST_PATCH", ""), {})  # noqa: S102
