"""The paths that a node holds for Nextcloud desktop apps.

GET  /devices/holds                            -> HoldsReply
POST /devices/holds/{key_id}   ReleaseRequest  -> ReleaseReply
"""

from typing import Literal
from uuid import UUID

import msgspec

from aeorsync.wire.bodies import RequestBody

type HoldReason = Literal["deleted", "refused", "no-access", "returned"]


class HeldPath(msgspec.Struct, frozen=True):
    """A path that an app does not sync as usual.

    Attributes:
        path: The path on the server.
        reason: ``deleted``: the app has a file that was deleted on the server. ``refused``: it
            may have the only copy of a file that the server refused. ``no-access``: it has files
            at a path to which it has no access. ``returned``: it may not delete or move anything
            in this share, because its copy may have been cleared out.
    """

    path: str
    reason: HoldReason


class AppHolds(msgspec.Struct, frozen=True):
    """The held paths of one app.

    Attributes:
        id: Id of the app's key.
        name: Label of the app's key.
        paths: The paths, in order.
    """

    id: UUID
    name: str
    paths: list[HeldPath]


class HoldsReply(msgspec.Struct, frozen=True):
    """The apps for which this node holds paths.

    Attributes:
        items: The caller's own apps. An administrator gets those of everyone.
    """

    items: list[AppHolds]


class ReleaseRequest(RequestBody):
    """A decision about held paths.

    Attributes:
        paths: The paths to release. Those that are not held are skipped.
        delete: Whether the app deletes its files at these paths, instead of uploading them. It
            has no effect on a returned share.
    """

    paths: list[str]
    delete: bool = False


class ReleaseReply(msgspec.Struct, frozen=True):
    """The result of a release.

    Attributes:
        released: The paths that were held, and no longer are.
    """

    released: list[HeldPath]
