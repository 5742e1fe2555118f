"""The user's account: identity, standard directories, stored secrets and command shell."""

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Literal, Protocol

type DirectoryKind = Literal["config", "data", "state"]
"""The purpose of a directory: settings and logins, a node's data, or sync records and caches."""


class User(Protocol):
    """The account that runs this process."""

    def current_id(self) -> int:
        """Return a number below 2**32 that identifies this account on this machine."""

    def name_of(self, user_id: int) -> str | None:
        """Return the name of the account with an ID; None if it is unknown."""

    def host_name(self) -> str:
        """Return the name of this machine."""

    def machine_id(self) -> bytes:
        """Return a value that is unique to this installation of the system; empty if unknown."""

    def system_name(self) -> str:
        """Return the name by which users know this operating system, for display only."""

    def has_display(self, environment: Mapping[str, str]) -> bool:
        """Whether there is a display on which to open a browser."""

    def default_directory(
        self, kind: DirectoryKind, environment: Mapping[str, str] | None = None
    ) -> Path | None:
        """Return aeorsync's directory for a purpose; None if the home directory is unknown.

        The directory need not exist, and several purposes may share one. If ``environment`` is
        given, nothing else is consulted. `config.xdg` applies the user's overrides.
        """

    def redirect_directory(self, link: Path, target: Path) -> None:
        """Make ``link`` lead to an absolute directory, by a symlink or a junction. Not durable.

        An earlier link is replaced, atomically except on Windows. A directory with files in it
        raises `OSError`.
        """

    def installation_warning(self) -> str | None:
        """Return a warning if this Python installation stores settings in an unexpected place."""

    def seals_secrets(self) -> bool:
        """Whether `seal` encrypts. Otherwise only file permissions protect a stored secret."""

    def seal(self, secret: bytes) -> bytes:
        """Return the form in which a secret is stored. It is text if the secret is text.

        Raises `OSError` if the system cannot encrypt for this account.
        """

    def unseal(self, stored: bytes) -> bytes:
        """Return the secret that `seal` stored. A secret that is not sealed is returned as is.

        Raises `OSError` if it is damaged, or was sealed by another account or machine.
        """

    def has_posix_shell(self) -> bool:
        """Whether the user's shell has POSIX syntax, in which a backslash is an escape."""

    def quote(self, word: str) -> str:
        """Quote one argument for the user's shell."""

    def join(self, words: Iterable[str]) -> str:
        """Return a command for the user's shell. The first word is the program."""

    def chain(self, commands: Sequence[str]) -> str:
        """Return a line that runs commands in order, and stops at the first failure."""

    def with_input(self, command: str, file: str, *, on_own_line: bool = False) -> str:
        """Return a command that reads its standard input from a text file.

        With ``on_own_line``, the file is on a separate line. The second line is indented.
        """

    def line_continuation(self) -> str:
        """Return the character that continues a command on the next line."""

    def split_words(self, line: str) -> list[str]:
        """Split a line of ``aeorsync shell`` at spaces outside of single or double quotes.

        A backslash escapes the next character, unless it separates the names in local paths.
        Raises `ValueError` if a quote is not closed.
        """

    def expand_local_argument(self, argument: str) -> list[str]:
        """Expand ``~`` and wildcards in a local path, if the user's shell leaves that to programs.

        An argument that matches nothing is returned as the only result.
        """
