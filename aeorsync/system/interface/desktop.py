"""The ``desktop`` part: login, launcher and file manager entries, and notification text.

entry          Linux                       macOS           Windows
-----          -----                       -----           -------
login          XDG autostart               launch agent    the ``Run`` key
launcher       XDG application             none            none
file manager   Nautilus scripts, Dolphin   Quick Actions   Explorer context verbs
"""

from pathlib import Path
from typing import Final, NamedTuple, Protocol


class FileAction(NamedTuple):
    """A menu item of a file manager, which runs ``aeorsync desktop open`` with an option."""

    name: str
    label: str

    @property
    def arguments(self) -> tuple[str, ...]:
        """The arguments that precede the path."""
        return ("desktop", "open", f"--{self.name}", "--")


FILE_ACTIONS: Final = (
    FileAction("share", "Share with aeorsync"),
    FileAction("history", "History in aeorsync"),
)


class EntrySettings(NamedTuple):
    """The locations that the entries depend on.

    Attributes:
        variables: The variables that locate settings and state, each as ``NAME=value``. Entries
            on Windows cannot set variables, and rely on those of the account.
        config_home: The XDG base directory for settings. Only Linux uses it.
        data_home: The XDG base directory for data. Only Linux uses it.
        icon: An SVG file.
    """

    variables: tuple[str, ...]
    config_home: Path
    data_home: Path
    icon: Path


class Desktop(Protocol):
    """The user's graphical session. All methods block."""

    def program_command(self) -> list[str]:
        """Return the words that run this program without a console window.

        The command imports nothing from its working directory, which may be a synced folder.
        """

    def install_entries(self, settings: EntrySettings) -> None:
        """Create or replace all entries. Raises `OSError`; some entries may exist then."""

    def remove_entries(self, settings: EntrySettings) -> None:
        """Remove the entries that exist, and nothing else. Raises `OSError`."""

    def has_login_entry(self, settings: EntrySettings) -> bool:
        """Whether the entry exists that starts ``aeorsync desktop`` at login."""

    def run_without_windows(self) -> None:
        """Keep this process out of the Dock, and from taking the focus, before Qt starts."""

    def qt_advice(self) -> str:
        """Return a sentence, without its period, that says what to do if Qt cannot start."""

    def escape_notification(self, text: str) -> str:
        """Return the body of a notification in a form that markup shows literally."""

    def notification_command(self, title: str, text: str) -> list[str] | None:
        """Return a command that shows a notification; None if desktop-notifier can do that."""

    def is_own_connection(self, server_port: int, client_port: int) -> bool:
        """Whether this user opened a TCP connection to a port of this process on 127.0.0.1.

        On Linux, other users can read a link on a browser's command line, and this check makes
        the link useless to them. Elsewhere they cannot, and the result is always true.
        """
