"""An open event stream follows the grants of its device."""

import asyncio

from tests.api.streams import ServedNode
from tests.support.api.devices import add_device
from tests.support.api.events import EVENTS, read_reported_paths, write


async def test_an_open_stream_gets_no_event_of_a_folder_after_it_was_revoked(
    there: ServedNode,
) -> None:
    node = there.here.node
    key, device = await asyncio.to_thread(
        add_device, node.accounts, node.wall.now_ms(), "/notes", "/photos"
    )
    async with there.listen(EVENTS, key) as stream:
        await stream.event()
        await asyncio.to_thread(write, there, "/taxes/a", "/notes/a", "/photos/a")
        found = [path for _, paths in await read_reported_paths(stream, 4) for path in paths]
        assert found == ["/notes", "/notes/a", "/photos", "/photos/a"]
        reply = await there.call("DELETE", f"/devices/{device.key_id}?folder=/notes")
        assert reply.is_success
        await asyncio.to_thread(write, there, "/notes/later")
        assert "/notes" not in repr(await stream.read_remaining())
