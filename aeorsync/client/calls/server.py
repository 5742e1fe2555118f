"""Calls about the server itself and its peers; they return plain JSON of the protocol."""

from typing import Any, Literal

from aeorsync.client.call import LONG_S, Call, Caller

Json = dict[str, Any]


class NodeCalls(Caller):
    """How it is, and who it is linked to."""

    async def health(self) -> Json:
        """Return ``status`` and ``version``; needs no key."""
        return await self._ask(Call(method="GET", path="/system/health"), Json)

    async def status(self) -> Json:
        """Return who the server is, its root hash and its peers."""
        return await self._ask(Call(method="GET", path="/sync/status"), Json)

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
            method="POST", path="/sync/trigger", query=query, may_repeat=True, deadline_s=LONG_S
        )
        return await self._ask(call, Json)

    async def stop_cycles(self, peer: int | None = None) -> Json:
        """Stop the running cycles with the peers, or with one; what they have taken stays."""
        call = Call(method="POST", path="/sync/stop", query={"peer": peer}, may_repeat=True)
        return await self._ask(call, Json)

    async def placement(self, path: str | None = None) -> Json:
        """Return which nodes keep the content of files, where folders limit their copies.

        Args:
            path: Only where this file belongs, and whether its bytes are on the server.
        """
        call = Call(method="GET", path="/sync/placement", query={"path": path})
        return await self._ask(call, Json)
