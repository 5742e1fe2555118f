"""The files that are arriving in parts through upload links.

A signed-in browser commits a file by naming its chunks. A visitor must not, because that would
reveal or copy content that the node already has. The node therefore keeps the upload open between
requests. It belongs to this process: after a restart, the visitor begins the file again.
"""

from dataclasses import dataclass
from typing import Final

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.versions import Content
from aeorsync.node.api.state.unfinished_uploads import UploadMeter
from aeorsync.node.storage.content.files import Upload

MAX_PARTIAL_UPLOADS: Final = 128
"""Maximum uploads that wait for their next part. Each holds an unfinished chunk in memory."""


@dataclass
class PartialUpload:
    """A file in parts. ``head`` is its first bytes, and ``content`` is set after the last part."""

    upload: Upload
    meter: UploadMeter
    head: bytes
    content: Content | None = None


class PartialUploads(BoundedDict[object, PartialUpload]):
    """The uploads that no request is working on, oldest first. Belongs to one event loop."""

    def __init__(self) -> None:
        super().__init__(MAX_PARTIAL_UPLOADS)
