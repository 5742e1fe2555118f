"""Makes the clients of this process see a node that is in its first sync."""

from contextlib import AbstractContextManager
from typing import Any
from unittest.mock import patch

import msgspec

from aeorsync.client.call import Call
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.wire.trash import TrashReply


def node_in_first_sync() -> AbstractContextManager[object]:
    """Make the node respond like one that has joined, and has received no deletions yet."""
    request_json = SyncCalls._request_json

    async def respond(self: SyncCalls, call: Call, reply_type: type, *more: Any) -> object:
        if reply_type is TrashReply:
            return msgspec.convert({"items": [], "is_joining": True}, TrashReply)
        return await request_json(self, call, reply_type, *more)

    return patch.object(SyncCalls, "_request_json", respond)
