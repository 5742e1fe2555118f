"""Calls that list and revoke devices."""

from urllib.parse import quote
from uuid import UUID

from aeorsync.client.call import BaseCalls, Call, Consistency
from aeorsync.wire.devices import DeviceRevoked, DevicesReply


class DeviceCalls(BaseCalls):
    """Calls that manage devices: the computers that accepted an invitation."""

    async def devices(self, *, consistency: Consistency | None = None) -> DevicesReply:
        """Return the devices with their folders, and the state that each last reported.

        A root key sees the devices of all users, and other keys at most those of their own user.

        Args:
            consistency: Overrides the client's `Consistency` for this call.
        """
        call = Call("GET", "/devices")
        return await self._request_json(call, DevicesReply, consistency)

    async def revoke_device(
        self,
        device_id: str | UUID,
        *,
        folder: str | None = None,
        keep_made: bool = False,
        dry_run: bool = False,
        consistency: Consistency | None = None,
    ) -> DeviceRevoked:
        """Revoke a device permanently, with the links, keys and devices that it made.

        The files on the device are not deleted.

        Args:
            device_id: The device's ID, which is also the ID of its key.
            folder: Revoke only this folder, and what was made with it.
            keep_made: Keep the links, keys and devices that the device made.
            dry_run: Only return what would be revoked.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotFoundError: There is no such device, or it does not have this folder.
        """
        call = Call(
            "DELETE",
            f"/devices/{quote(str(device_id), safe='')}",
            query={"folder": folder, "keep_made": keep_made, "dry_run": dry_run},
        )
        return await self._request_json(call, DeviceRevoked, consistency)
