"""The entries of the attention list about notifications that do not reach the owner."""

from dataclasses import dataclass
from typing import Final

from aeorsync.runtime.command_lines import command_line
from aeorsync.wire.attention import AttentionItem

NOTIFICATION_KIND: Final = "notification"


@dataclass(slots=True)
class NotificationHealth:
    """The state of this node's `api.attention.notifier`. Used on the event loop."""

    failure: str | None = None  # why the last message was not sent
    is_url_unreadable: bool = False

    def find_entry(self) -> AttentionItem | None:
        """Return the entry in the attention list, if there is one."""
        if self.is_url_unreadable:
            return AttentionItem(
                id="notify-unreadable",
                kind=NOTIFICATION_KIND,
                text="No notifications are sent, because their URL is damaged or was stored with "
                "another signing key. With a root key, turn them off or set the URL again:",
                command=command_line("notify", "-"),
            )
        if self.failure is None:
            return None
        return AttentionItem(
            id="notify-failed",
            kind=NOTIFICATION_KIND,
            text=f"A notification could not be sent: {self.failure}. The node keeps trying. Check "
            "the service and the node's network. Then test it with a root key:",
            command=command_line("notify", "--test"),
        )
