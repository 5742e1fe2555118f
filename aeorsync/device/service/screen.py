"""The interface through which a sync reaches its user. `cli.sync.screen` implements it."""

from collections.abc import Collection
from typing import Final, Self

from aeorsync.device.folder.model import events
from aeorsync.device.folder.model.events import Event, Outcome

FILE_EVENTS: Final = (events.Uploaded, events.Downloaded, events.Deleted, events.Moved)
"""Events that occur in large numbers. Their output is flushed with the next event of another
kind, at the latest with the next progress event."""


class Screen:
    """The base class for displays of sync events. It shows nothing, and cannot prompt."""

    def show_event(self, folder: str, event: Event) -> None:
        """Handle a sync event."""

    def show_summary(self, folder: str, outcome: Outcome, conflicts: int) -> None:
        """Show the summary of a pass."""

    def show_ended(self, folder: str, state: str, exit_code: int, reason: str) -> None:
        """Show why a folder is no longer being synced."""

    def show_settings_problem(self, text: str) -> None:
        """Show why ``aeorsync.toml`` cannot be applied."""

    def show_mounted(self, folder: str, remote: str) -> None:
        """Show that a path on a server has been mounted."""

    def set_folders(self, folders: Collection[str]) -> None:
        """Note which folders are synced from now on."""

    async def confirm(self, _question: str, /) -> bool:
        """Ask a yes-or-no question; False if there is nobody to ask."""
        return False

    def ask_passphrase(self, root: str, *, is_new: bool) -> str:
        """Return the passphrase of a private folder. Blocking."""
        raise NotImplementedError

    def show_recovery_passphrase(self, root: str, recovery: str) -> None:
        """Show the recovery passphrase of a new private folder."""
        raise NotImplementedError

    def __enter__(self) -> Self:
        """Start showing output."""
        return self

    def __exit__(self, *_: object) -> None:
        """Restore the terminal."""
