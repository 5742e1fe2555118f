"""The interactive prompt, with completion, history and Ctrl-C handling."""

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from prompt_toolkit import PromptSession
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document
from prompt_toolkit.history import History
from prompt_toolkit.output import create_output

from aeorsync.cli.server_options import ServerOptions
from aeorsync.cli.shell.session import Session, complete, split_partial_line
from aeorsync.config.settings import Exit
from aeorsync.config.xdg import app_directory
from aeorsync.errors import StartupError
from aeorsync.runtime import durable
from aeorsync.runtime.redact import redact
from aeorsync.system import files

MAX_HISTORY_LINES: Final = 1000
_SECRET_FLAG_PATTERN: Final = re.compile(r"--[\w-]*(key|token|password|secret)\b")


def run_prompt(session: Session) -> None:
    """Prompt for commands and run them until the user exits."""
    prompt_session: PromptSession[str] = PromptSession(
        history=ShellHistory(app_directory("XDG_STATE_HOME") / "shell-history"),
        completer=_Completer(session),
        complete_while_typing=False,
        complete_in_thread=True,
        output=create_output(always_prefer_tty=True),
    )
    while not session.should_exit:
        try:
            text = prompt_session.prompt([("bold", _prompt_text(session))])
        except KeyboardInterrupt:
            continue
        except EOFError:
            return
        # The user may paste several lines at once.
        for line in text.split("\n"):
            if session.run(line) == Exit.INTERRUPTED or session.should_exit:
                break


def _prompt_text(session: Session) -> str:
    """Return which server commands go to, and the group that was entered."""
    try:
        where = urlsplit(ServerOptions().node.url).netloc
    except StartupError:
        where = "aeorsync"
    return f"{' '.join((where, *session.current_group))}> "


class _Completer(Completer):
    """Completes commands, flags, paths on the server and names of nodes."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def get_completions(
        self, document: Document, complete_event: CompleteEvent
    ) -> Iterable[Completion]:
        """Yield the completions for the word at the cursor."""
        del complete_event
        typed = split_partial_line(document.text_before_cursor)
        back = typed.start - document.cursor_position
        for word, text in complete(self._session.current_group, typed):
            yield Completion(word, back, display_meta=text)


class ShellHistory(History):
    """The command history shared by a user's shells. Disk errors only lose history.

        $XDG_STATE_HOME/aeorsync/shell-history      else ~/.local/state/aeorsync/shell-history

    Lines that contain a secret or start with a space are not stored.
    """

    def __init__(self, file: Path) -> None:
        super().__init__()
        self._file = file

    def load_history_strings(self) -> Iterable[str]:
        """Return the lines, the latest first."""
        try:
            lines = self._file.read_text("utf-8", "replace").splitlines()
            if len(lines) > 2 * MAX_HISTORY_LINES:
                durable.write_atomically(
                    self._file, "\n".join([*lines[-MAX_HISTORY_LINES:], ""]).encode()
                )
        except OSError:
            return []
        return reversed(lines[-MAX_HISTORY_LINES:])

    def store_string(self, string: str) -> None:
        """Append a line to the history file."""
        if not is_safe_to_store(string):
            return
        try:
            durable.make_private_parent(self._file)
            descriptor = files.open_to_append(self._file, private=True)
        except OSError:
            return
        with suppress(OSError):
            durable.append(descriptor, string.encode("utf-8", "replace") + b"\n")
        os.close(descriptor)


def is_safe_to_store(line: str) -> bool:
    """Whether a line may be stored in the history."""
    return (
        line.isprintable()
        and redact(line) == line
        and line[:1] != " "
        and not _SECRET_FLAG_PATTERN.search(line)
    )
