"""Calls about the server and its peers. They return the API's JSON unchanged."""

from typing import Any, Literal

from aeorsync.client.call import LONG_TIMEOUT_S, BaseCalls, Call

Json = dict[str, Any]


class NodeCalls(BaseCalls):
    """Calls that report on and control a node and its peer connections."""

    async def health(self) -> Json:
        """Return the server's ``status`` and ``version``. No API key is required."""
        return await self._request_json(Call("GET", "/system/health"), Json)

    async def status(self) -> Json:
        """Return the server's identity, root hash and peers."""
        return await self._request_json(Call("GET", "/sync/status"), Json)

    async def trigger(
        self,
        *,
        peer: int | None = None,
        direction: Literal["pull", "push"] = "pull",
        force: bool = False,
    ) -> Json:
        """Pull from or push to the peers now, and wait for completion.

        Args:
            peer: Sync only with the node that has this ID.
            direction: Whether to pull or push.
            force: Sync even with peers whose clocks disagree.

        Returns:
            An object with ``peers_synced``, ``peers_failed`` and ``results``. A failed peer does
            not raise an exception.
        """
        query = {"peer": peer, "direction": direction, "force_activate": force or None}
        call = Call(
            "POST", "/sync/trigger", query=query, may_repeat=True, deadline_s=LONG_TIMEOUT_S
        )
        return await self._request_json(call, Json)

    async def stop_cycles(self, peer: int | None = None) -> Json:
        """Stop running sync cycles with all peers or one peer, keeping the progress so far."""
        call = Call("POST", "/sync/stop", query={"peer": peer}, may_repeat=True)
        return await self._request_json(call, Json)

    async def purge(
        self,
        path: str,
        *,
        old_versions: bool = False,
        dry_run: bool = False,
        seen: str | None = None,
    ) -> Json:
        """Permanently remove a file or folder, including from history and snapshots.

        Only root or an owner may purge. Synced folders delete their copies. Other nodes apply the
        purge later, and `purges` reports their progress.

        Args:
            path: The path on the server.
            old_versions: Remove only old versions and deleted files.
            dry_run: Only report what would be removed.
            seen: The ``seen`` value from a dry run. The call raises `PreconditionError` if
                anything was written since then.
        """
        body: Json = {"path": path, "dry_run": dry_run, "seen": seen, "old_versions": old_versions}
        call = Call("POST", "/system/purges", body=body, deadline_s=LONG_TIMEOUT_S)
        return await self._request_json(call, Json)

    async def purges(self) -> Json:
        """Return the purges as ``items``. Each lists its ``nodes`` with a ``done`` field."""
        return await self._request_json(Call("GET", "/system/purges"), Json)

    async def placement(self, path: str | None = None) -> Json:
        """Return which nodes store file content in folders that limit their number of copies.

        Args:
            path: Report only which nodes should store this file, and whether this server has its
                content.
        """
        call = Call("GET", "/sync/placement", query={"path": path})
        return await self._request_json(call, Json)
