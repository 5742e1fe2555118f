"""Calls about the server itself and its peers; they return plain JSON of the protocol."""

from typing import Any, Literal

from aeorsync.client.call import LONG_TIMEOUT_S, Call, Caller

Json = dict[str, Any]


class NodeCalls(Caller):
    """How it is, and who it is linked to."""

    async def health(self) -> Json:
        """Return ``status`` and ``version``; needs no key."""
        return await self._request_json(Call(method="GET", path="/system/health"), Json)

    async def status(self) -> Json:
        """Return who the server is, its root hash and its peers."""
        return await self._request_json(Call(method="GET", path="/sync/status"), Json)

    async def trigger(
        self,
        *,
        peer: int | None = None,
        direction: Literal["pull", "push"] = "pull",
        force: bool = False,
    ) -> Json:
        """Pull from the peers now (or push to them), and wait for it.

        Args:
            peer: Only this node id.
            direction: Which way.
            force: Also where clocks do not agree.

        Returns:
            ``peers_synced``, ``peers_failed``, ``results``: one peer's failure is no error here.
        """
        query = {"peer": peer, "direction": direction, "force_activate": force or None}
        call = Call(
            method="POST",
            path="/sync/trigger",
            query=query,
            may_repeat=True,
            deadline_s=LONG_TIMEOUT_S,
        )
        return await self._request_json(call, Json)

    async def stop_cycles(self, peer: int | None = None) -> Json:
        """Stop the running cycles with the peers, or with one; what they have taken stays."""
        call = Call(method="POST", path="/sync/stop", query={"peer": peer}, may_repeat=True)
        return await self._request_json(call, Json)

    async def purge(
        self,
        path: str,
        *,
        old_versions: bool = False,
        dry_run: bool = False,
        seen: str | None = None,
    ) -> Json:
        """Remove a file or folder for good, with its history and from snapshots; needs a root key.

        Synced folders delete their copies. Other nodes follow later: `purges` tells when.

        Args:
            path: The path on the server.
            old_versions: Remove only old versions and deleted files. A server that is too old for
                that raises `BadRequestError`, and removes nothing.
            dry_run: Only return what would be removed.
            seen: ``seen`` of a dry run; raises `PreconditionError` if anything was written since.
        """
        body: Json = {"path": path, "dry_run": dry_run, "seen": seen}
        if old_versions:
            body["old_versions"] = True
        call = Call(method="POST", path="/system/purges", body=body, deadline_s=LONG_TIMEOUT_S)
        return await self._request_json(call, Json)

    async def purges(self) -> Json:
        """Return what was purged, as ``items``; each has ``nodes``, with ``done`` for each."""
        return await self._request_json(Call(method="GET", path="/system/purges"), Json)

    async def placement(self, path: str | None = None) -> Json:
        """Return which nodes keep the content of files, where folders limit their copies.

        Args:
            path: Only where this file belongs, and whether its bytes are on the server.
        """
        call = Call(method="GET", path="/sync/placement", query={"path": path})
        return await self._request_json(call, Json)
