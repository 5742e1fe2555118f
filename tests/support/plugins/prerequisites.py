"""A pytest plugin that lets no test be skipped unnoticed.

A test that lacks a prerequisite calls ``pytest.skip("needs X")``, or uses ``skipif``. The run ends
with a list of those reasons, and with ``--require-prerequisites`` each such test fails instead.
Every skip counts as a missing prerequisite, unless its reason begins with `DOES_NOT_APPLY`.

Windows Python loads this file too, so it imports no other test code.
"""

from collections import Counter
from collections.abc import Generator
from typing import Final

import pytest

DOES_NOT_APPLY: Final = "does not apply: "
"""Begins the reason for skipping a case that no installation could make possible."""

_INSTALL: Final = "To install the programs for all tests, run as root: ./scripts/install-all"

Report = pytest.TestReport | pytest.CollectReport


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--require-prerequisites",
        action="store_true",
        help="fail a test that lacks a prerequisite, instead of skipping it",
    )


def _skip_reason(report: Report) -> str:
    _file, _line, message = report.longrepr
    return message.removeprefix("Skipped: ")


def _fail_if_required(report: Report, config: pytest.Config) -> Report:
    is_skipped = report.skipped and not hasattr(report, "wasxfail")
    if is_skipped and config.getoption("require_prerequisites"):
        reason = _skip_reason(report)
        if not reason.startswith(DOES_NOT_APPLY):
            report.outcome = "failed"
            report.longrepr = f"A prerequisite is missing: {reason}\n{_INSTALL}"
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Report, Report]:
    return _fail_if_required((yield), item.config)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, Report, Report]:
    return _fail_if_required((yield), collector.config)


def _write_counts(terminal: pytest.TerminalReporter, title: str, reasons: list[str]) -> None:
    terminal.section(title)
    for reason, count in Counter(sorted(reasons)).most_common():
        terminal.line(f"{count:5}  {reason.removeprefix(DOES_NOT_APPLY)}")


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> Generator[None]:
    """Count the skips by reason, below pytest's own summary. The workers' reports are included."""
    yield
    reasons = [_skip_reason(report) for report in terminalreporter.stats.get("skipped", [])]
    if inapplicable := [one for one in reasons if one.startswith(DOES_NOT_APPLY)]:
        _write_counts(terminalreporter, "cases that do not apply", inapplicable)
    if missing := [one for one in reasons if not one.startswith(DOES_NOT_APPLY)]:
        _write_counts(terminalreporter, "skipped for a missing prerequisite", missing)
        terminalreporter.line(_INSTALL, yellow=True)
