"""Shows the events of a backing folder as those of its mount."""

from msgspec.structs import replace

from aeorsync.device.folder.model import events
from aeorsync.device.folder.model.events import Event, Outcome
from aeorsync.device.service.screen import Screen
from aeorsync.runtime.command_lines import MountNames


class MountScreen(Screen):
    """Passes events on to another screen, with the mount point in place of the backing folder.

    A mount runs several syncs in turn, so the end of a sync is only recorded.

    Attributes:
        failure: The reason why the last sync failed; empty if it did not.
    """

    def __init__(self, screen: Screen, names: MountNames) -> None:
        self.failure = ""
        self._screen = screen
        self._names = names
        self._name = str(names.directory)

    def show_event(self, folder: str, event: Event) -> None:  # noqa: ARG002  # an override
        """Show an event."""
        hide = self._names.hide_backing
        match event:
            case events.Noted() | events.Problem():
                event = replace(event, message=hide(event.message))
            case events.Offline() | events.Blocked():
                event = replace(event, reason=hide(event.reason))
            case events.PassEnded(outcome) if outcome.problems:
                problems = (replace(one, message=hide(one.message)) for one in outcome.problems)
                event = events.PassEnded(replace(outcome, problems=tuple(problems)))
            case _:
                pass
        self._screen.show_event(self._name, event)

    def show_summary(self, folder: str, outcome: Outcome, conflicts: int) -> None:  # noqa: ARG002  # an override
        """Show the summary of a pass, unless it had nothing to do."""
        if outcome.changes or outcome.failures:
            self._screen.show_summary(self._name, outcome, conflicts)

    def show_ended(self, folder: str, state: str, exit_code: int, reason: str) -> None:  # noqa: ARG002  # an override
        """Record why a sync has ended."""
        self.failure = self._names.hide_backing(reason)

    def ask_passphrase(self, root: str, *, is_new: bool) -> str:
        """Return the passphrase of a private folder. Blocking."""
        return self._screen.ask_passphrase(root, is_new=is_new)

    def show_recovery_passphrase(self, root: str, recovery: str) -> None:
        """Show the recovery passphrase of a new private folder."""
        self._screen.show_recovery_passphrase(root, recovery)
