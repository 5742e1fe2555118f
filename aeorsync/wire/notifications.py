"""The URL to which a cluster sends what needs attention. No response contains it.

GET    /notifications       -> NotificationStatus
PUT    /notifications       NotificationRequest -> NotificationStatus
POST   /notifications/test  -> NotificationStatus
DELETE /notifications       -> NotificationStatus
"""

from typing import Final

import msgspec

from aeorsync.wire.bodies import RequestBody

NOTIFICATIONS_ROUTE: Final = "/notifications"
MAX_URL_BYTES: Final = 2000


class NotificationRequest(RequestBody):
    """Where to send notifications.

    Attributes:
        url: One Apprise URL, such as ``ntfys://ntfy.example.org/topic``.
    """

    url: str


class NotificationStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Whether the cluster sends notifications.

    Attributes:
        state: ``on``, ``off``, or ``unreadable`` if the stored URL cannot be decrypted.
        service: The name of the service, such as "E-Mail". Null unless the state is ``on``.
        set_at: When the URL was set, in milliseconds since the Unix epoch. Null unless the state
            is ``on``.
        sender: The name of the node that sends now. Null unless the state is ``on``.
    """

    state: str
    service: str | None = None
    set_at: int | None = None
    sender: str | None = None
