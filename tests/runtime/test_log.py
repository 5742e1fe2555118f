import io
import json
import logging
import re
from collections.abc import Iterator
from typing import Literal

import pytest
import structlog
from hypothesis import example, given
from hypothesis import strategies as st

from aeorsync.runtime import log
from aeorsync.runtime.redact import DEPTH_MAX, MASK, TEXT_MAX, redact, redact_value

KEY = "aeor_k_0123456789abcdef_" + "0f" * 32
JWT = "eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiIwIn0.c2lnbmF0dXJl"
SYMBOLS = "\u2190-\u21ff\u2600-\u27bf\u2b00-\u2bff\U0001f300-\U0001faff"
EMOJI = re.compile(f"[\U0001f900-\U0001faff]|(?<=[{SYMBOLS}\ufe0f])\u200d(?=[{SYMBOLS}])")
"""Emoji that Python does not know yet, and joiners between symbols, are shown on purpose."""


LogFormat = Literal["pretty", "json"]


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture(autouse=True)
def restored() -> Iterator[None]:
    root = logging.getLogger()
    handlers, level, raising = root.handlers[:], root.level, logging.raiseExceptions
    yield
    root.handlers[:] = handlers
    root.setLevel(level)
    logging.raiseExceptions = raising
    structlog.reset_defaults()


def log_output(log_format: LogFormat, event: str, **fields: object) -> str:
    stream = io.StringIO()
    log.set_up(log_format, stream)
    log.get_logger("aeorsync.test").info(event, **fields)
    return stream.getvalue()


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("plain text, as it was", "plain text, as it was"),
        (f"key {KEY} used", "key aeor_k_*** used"),
        ("aeor_k_short", "aeor_k_***"),
        ("aeor_r_" + "0f" * 32, "aeor_r_***"),
        ("Authorization: Bearer abc.def", "Authorization: Bearer ***"),
        ("bearer  x", "bearer  ***"),
        (f"GET /files?token={JWT}&limit=1", "GET /files?token=***&limit=1"),
        ("/files?a=1&token=abc", "/files?a=1&token=***"),
        (f"it was '{JWT}'.", "it was '***'."),
        ("a\nb\r\tc\0", r"a\nb\r\tc\x00"),
        ("\x1b[31mred", r"\x1b[31mred"),
        ("\x9b31m", r"\x9b31m"),
        ("\u202etxt.exe", r"\u202etxt.exe"),
        ("a\u200bb\ufeff", r"a\u200bb\ufeff"),
        ("\u2028", r"\u2028"),
        ("\ud800", r"\ud800"),
        ("grüße 文件", "grüße 文件"),
    ],
)
def test_text_is_masked_and_escaped(text: str, shown: str) -> None:
    assert redact(text) == shown


@given(st.text())
@example("\U0001faf9\u200d\U0001faf9")
def test_a_shown_text_is_always_one_printable_line(text: str) -> None:
    assert EMOJI.sub("", redact(text)).isprintable()


@given(before=st.text(), after=st.text())
def test_no_surrounding_text_uncovers_a_key(before: str, after: str) -> None:
    assert "0f" * 32 not in redact(f"{before}{KEY}{after}")


@pytest.mark.parametrize(
    "name",
    ["token", "api_key", "join_token", "signing_key", "authorization", "Authorization", "API-Key"],
)
def test_a_field_with_a_secret_name_is_masked_whatever_it_holds(name: str) -> None:
    for value in ("hunter2", b"hunter2", 7, ["hunter2"], {"x": "hunter2"}):
        assert redact_value(name, value) == MASK
        assert redact_value("headers", {name: value}) == {name: MASK}
        assert redact_value("list", [{name: value}]) == [{name: MASK}]


@pytest.mark.parametrize(
    ("name", "value"), [("token", None), ("token", False), ("n", 7), ("rate", 0.5), ("ok", True)]
)
def test_absent_secrets_and_plain_values_stay_as_they_are(name: str, value: object) -> None:
    assert redact_value(name, value) is value


def test_long_and_recursive_values_are_truncated_and_objects_are_redacted() -> None:
    loop: list[object] = []
    loop.append(loop)
    assert str(redact_value("loop", loop)).count("[") <= DEPTH_MAX + 3
    assert len(redact("x" * 10 * TEXT_MAX)) < TEXT_MAX + 10
    assert KEY not in str(redact_value("error", ValueError(f"bad key {KEY}")))


@pytest.mark.parametrize("log_format", ["pretty", "json"])
def test_no_secret_and_no_control_character_reaches_a_log(log_format: LogFormat) -> None:
    line = log_output(
        log_format,
        f"event {KEY}\x1b[2J",
        path="a\nb\u202e",
        join_token="hunter2",
        headers={"authorization": f"Bearer {JWT}"},
    )
    assert line.count("\n") == 1
    assert line.strip("\n").isprintable()
    for secret in (KEY, JWT, "hunter2"):
        assert secret not in line


def test_json_has_the_time_the_level_the_logger_and_the_fields() -> None:
    entry = json.loads(log_output("json", "cycle done", peer="http://a", fetched=3))
    assert entry.pop("time").endswith("Z")
    assert entry == {
        "event": "cycle done",
        "fetched": 3,
        "level": "info",
        "logger": "aeorsync.test",
        "peer": "http://a",
    }


def test_colours_are_for_terminals_only() -> None:
    terminal, file = Terminal(), io.StringIO()
    for stream in (terminal, file):
        log.set_up("pretty", stream)
        log.get_logger("x").warning("hello")
    assert "\x1b[" in terminal.getvalue()
    assert "\x1b[" not in file.getvalue()


def test_the_standard_librarys_loggers_come_out_the_same_way() -> None:
    stream, brought = io.StringIO(), io.StringIO()
    own = logging.getLogger("uvicorn.access")
    own.addHandler(logging.StreamHandler(brought))
    log.set_up("json", stream)
    own.warning("GET %s\n", "/files?token=hunter2")
    entry = json.loads(stream.getvalue())
    assert entry["event"] == r"GET /files?token=***\n"
    assert (entry["level"], entry["logger"]) == ("warning", "uvicorn.access")
    assert brought.getvalue() == ""


def fail() -> None:
    raise ValueError(f"evil {KEY}\x1b[2J\n2026-01-01T00:00:00Z [info] forged")


@pytest.mark.parametrize("through", ["structlog", "logging"])
def test_a_traceback_is_kept_but_cannot_forge_a_line(through: str) -> None:
    stream = io.StringIO()
    log.set_up("pretty", stream)
    try:
        fail()
    except ValueError:
        (log.get_logger if through == "structlog" else logging.getLogger)("x").exception("failed")
    first, *rest = stream.getvalue().splitlines()
    assert "failed" in first
    assert any("Traceback" in line for line in rest)
    assert all(line.startswith("    ") and line.isprintable() for line in rest)
    assert KEY not in stream.getvalue()


def test_last_setup_wins_and_its_level_filters_events() -> None:
    first, second = io.StringIO(), io.StringIO()
    assert not log.is_set_up()
    log.set_up("json", first)
    assert log.is_set_up()
    log.get_logger("x").debug("hidden")
    logging.getLogger("x").debug("hidden")
    logging.getLogger("httpx").info("requests of our own client are not logged one by one")
    log.set_up("json", second, level=logging.DEBUG)
    log.get_logger("x").debug("shown")
    assert (first.getvalue(), json.loads(second.getvalue())["event"]) == ("", "shown")
