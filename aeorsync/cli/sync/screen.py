"""Prints sync events as plain text or JSON lines. `live` adds the terminal display."""

import errno
import json
import sys
import textwrap
import threading
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from types import TracebackType
from typing import Final

import msgspec

from aeorsync.cli.sync import messages
from aeorsync.cli.sync.held_deletions import put_commands_on_own_lines
from aeorsync.cli.sync.messages import StyledLine
from aeorsync.cli.sync.withheld_lists import describe_withheld
from aeorsync.device.folder.model import events
from aeorsync.device.folder.model.events import Event, Outcome
from aeorsync.device.service.screen import FILE_EVENTS, Screen
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.redact import escape_unprintable, redact
from aeorsync.system import terminal

REDRAWS_PER_S: Final = 5
"""Updates of the progress per second."""
MAX_PROBLEMS: Final = 20
"""Problems of one pass that get a line each; further ones are only counted."""
_DISK_FULL_ERRNOS: Final = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO}
"""Error numbers that mean the disk cannot accept more output."""
_PROMPT_LOCK: Final = threading.Lock()
"""Serializes the passphrase prompts of several folders."""
_RECOVERY_MESSAGE: Final = (
    "{root} {state}. Nodes cannot read its names and contents; they still see sizes, "
    "modification times and the shape of the tree. The format has not been independently "
    "reviewed.\nIf the passphrase is lost, the folder is lost, unless you have this recovery "
    "passphrase. Write it down; it is shown only once:"
)


def is_interactive() -> bool:
    """Whether a terminal is available for prompts."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def print_recovery_passphrase(root: str, recovery: str, *, state: str) -> None:
    """Print the recovery passphrase of a new private folder; ``state`` follows its name."""
    texts = _RECOVERY_MESSAGE.format(root=escape_unprintable(root), state=state).split("\n")
    paragraphs = (textwrap.fill(text, 79) for text in texts)
    print(*paragraphs, f"    {recovery}\n", sep="\n\n", file=sys.stderr, flush=True)  # noqa: T201


class PromptingScreen(Screen):
    """The base class for screens that prompt at the terminal."""

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Release the terminal for a prompt."""
        yield

    async def confirm(self, question: str, /) -> bool:
        """Ask a yes-or-no question; False without a terminal."""
        if not is_interactive():
            return False
        from aeorsync.cli.output.confirm import ask_yes_no  # noqa: PLC0415  # loads rich

        with self.paused():
            return await blocking.run(ask_yes_no, question)

    def ask_passphrase(self, root: str, *, is_new: bool) -> str:
        """Return the passphrase of a private folder. Blocking."""
        from aeorsync.cli.passphrases import ask_passphrase  # noqa: PLC0415  # rarely needed

        with _PROMPT_LOCK, self.paused():
            return ask_passphrase(root, is_new=is_new)

    def show_recovery_passphrase(self, root: str, recovery: str) -> None:
        """Print the recovery passphrase of a new private folder."""
        with self.paused():
            print_recovery_passphrase(root, recovery, state="is a private folder now")


class _OutputGuard:
    """Serializes output, and ignores errors from a full disk or a closed pipe.

    Problems are reported from worker threads, and `sys.stdout` loses one thread's output while
    another is blocked on the reader.
    """

    _lock = threading.RLock()

    def __enter__(self) -> None:
        self._lock.acquire()

    def __exit__(
        self,
        _kind: type[BaseException] | None,
        error: BaseException | None,
        _trace: TracebackType | None,
    ) -> bool:
        """Suppress disk-full and broken-pipe errors. After a broken pipe, discard output."""
        self._lock.release()
        if isinstance(error, BrokenPipeError):
            terminal.discard_stdout()
            return True
        return isinstance(error, OSError) and error.errno in _DISK_FULL_ERRNOS


_output_guard: Final = _OutputGuard()


def _flush() -> None:
    with _output_guard:
        sys.stdout.flush()


class JsonScreen(PromptingScreen):
    """Prints each event as one line of JSON."""

    def __init__(self) -> None:
        self._last_progress_at = 0.0
        self._now = SystemClock().monotonic

    def show_event(self, folder: str, event: Event) -> None:
        """Print an event as JSON, throttling progress events."""
        if isinstance(event, events.Progress):
            now = self._now()
            if now - self._last_progress_at < 1 / REDRAWS_PER_S:
                _flush()
                return
            self._last_progress_at = now
        fields = {**messages.event_json(event), "folder": folder}
        self._print(fields, flush=not isinstance(event, FILE_EVENTS))

    def show_summary(self, folder: str, outcome: Outcome, conflicts: int) -> None:
        """Print nothing, because the `PassEnded` event has the same information."""

    def show_ended(self, folder: str, state: str, exit_code: int, reason: str) -> None:
        """Print why a folder is no longer being synced."""
        fields = {"event": "ended", "state": state, "exit_code": exit_code, "reason": reason}
        self._print({**fields, "folder": folder})

    def show_settings_problem(self, text: str) -> None:
        """Print why ``aeorsync.toml`` cannot be applied."""
        self._print({"event": "settings-problem", "message": text, "folder": ""})

    def show_mounted(self, folder: str, remote: str) -> None:
        """Print that a path on a server has been mounted."""
        self._print({"event": "mounted", "remote": remote, "folder": folder})

    @staticmethod
    def _print(fields: dict[str, object], *, flush: bool = True) -> None:
        text = msgspec.json.format(msgspec.json.encode(fields), indent=0)
        # ASCII is the same in every encoding that the reader may expect.
        line = text.decode() if text.isascii() else json.dumps(fields)
        with _output_guard:
            sys.stdout.write(f"{line}\n")
            if flush:
                sys.stdout.flush()


class LineScreen(PromptingScreen):
    """Prints each event as one line of text, for another program or a log."""

    def __init__(self, *, is_named: bool, quiet: bool = False) -> None:
        self._status_command = "aeorsync sync status --json"
        self._is_named = is_named
        self._quiet = quiet
        self._reported: dict[tuple[str, type[Event], str], set[Event]] = {}
        self._problem_counts: Counter[str] = Counter()
        self._withheld: dict[str, dict[str, str]] = {}
        """The messages that wait for the end of a folder's pass, by folder and path."""

    def show_event(self, folder: str, event: Event) -> None:
        """Print an event, unless it was already reported."""
        if not self._is_unreported(folder, event):
            return
        if isinstance(event, events.Problem):
            if event.why is events.ProblemReason.WITHHELD:
                self._withheld.setdefault(folder, {})[event.path] = event.message
                return
            self._problem_counts[folder] += 1
            if self._problem_counts[folder] > MAX_PROBLEMS:
                return
        elif isinstance(event, events.PassEnded):
            rest = self._problem_counts.pop(folder, 0) - MAX_PROBLEMS
            if rest > 0:
                more = f"... and {rest:,} more; all of them: {self._status_command}"
                self._print(folder, [(more, "")])
            self._print_withheld(folder)
        words = messages.format_important_event if self._quiet else messages.format_event
        flush = not isinstance(event, FILE_EVENTS)
        if (text := words(event)) is not None:
            self._print(folder, text, flush=flush)
        elif flush:
            _flush()

    async def confirm(self, question: str, /) -> bool:
        """Ask a yes-or-no question, after all that the pass has reported."""
        for folder in list(self._withheld):
            self._print_withheld(folder)
        return await super().confirm(question)

    def show_summary(self, folder: str, outcome: Outcome, conflicts: int) -> None:
        """Print the summary of a pass."""
        if not self._quiet:
            self._print(folder, messages.format_pass_summary(outcome, conflicts))

    def show_ended(self, folder: str, state: str, exit_code: int, reason: str) -> None:
        """Print why a folder is no longer being synced."""
        self._print_withheld(folder)
        if reason:
            style = "red" if exit_code else "dim"
            text = put_commands_on_own_lines(redact(reason))
            line = [(f"{state}:", style), (f" {text}", "")]
            self._print(folder, line, is_prose=True)

    def show_settings_problem(self, text: str) -> None:
        """Print why ``aeorsync.toml`` cannot be applied."""
        with _output_guard:
            self._write_line([("problem:", "red"), (f" {redact(text)}", "")], is_prose=True)
            sys.stdout.flush()

    def show_mounted(self, folder: str, remote: str) -> None:
        """Print that a path on a server has been mounted."""
        self._status_command = "aeorsync mount status --json"
        if not self._quiet:
            self._print(folder, [("mounted", "green"), (redact(f" {remote} at {folder}"), "")])

    def set_folders(self, folders: Collection[str]) -> None:
        """Name the folder in each line once there are several."""
        self._is_named |= len(folders) > 1

    def _print_withheld(self, folder: str) -> None:
        for text in describe_withheld(
            self._withheld.pop(folder, {}).items(), self._status_command
        ):
            self._print(folder, [("problem", "red"), (f" {text}", "")], is_prose=True)

    def _is_unreported(self, folder: str, event: Event) -> bool:
        if isinstance(event, events.Settled | events.Mended):
            ended = events.Conflicted if isinstance(event, events.Settled) else events.Problem
            self._reported.pop((folder, ended, event.path), None)
        if not isinstance(event, events.Conflicted | events.Problem):
            return True
        known = self._reported.setdefault((folder, type(event), event.path), set())
        is_new = event not in known
        known.add(event)
        return is_new

    def _print(
        self, folder: str, words: StyledLine, *, flush: bool = True, is_prose: bool = False
    ) -> None:
        line = [(f"{redact(folder)}: ", ""), *words] if self._is_named else words
        with _output_guard:
            self._write_line(line, is_prose=is_prose)
            if flush:
                sys.stdout.flush()

    def _write_line(self, line: StyledLine, *, is_prose: bool) -> None:  # noqa: ARG002  # others wrap it
        sys.stdout.write("".join(text for text, _ in line) + "\n")
