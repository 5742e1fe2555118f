"""Lists and resolves conflicts: paths with several versions, of which one has to be chosen."""

import msgspec

from aeorsync.client.call import Call, Caller, Consistency, place
from aeorsync.client.model import Conflict, Resolved
from aeorsync.errors import BadRequestError, NotFoundError

_Body = dict[str, str | None]
_REFUSALS = (" has no version  to give up", "pick one version, or give one up, not both")


class Conflicts(msgspec.Struct, frozen=True):
    """One page of conflicts in tree order; ``next`` is where the next page begins, if any."""

    items: list[Conflict]
    next: str | None = None


class ConflictCalls(Caller):
    """See them, settle them."""

    async def conflicts(self, *, consistency: Consistency | None = None) -> list[Conflict]:
        """Return the conflicts, in tree order.

        Args:
            consistency: For this call only; see `Consistency`.

        Example:
            >>> for conflict in client.conflicts():
            ...     print(conflict.path, [version.id for version in conflict.versions])
        """
        found: list[Conflict] = []
        after: str | None = None
        while True:
            call = Call(method="GET", path="/sync/conflicts", query={"after": after})
            page = await self._ask(call, Conflicts, consistency)
            found += page.items
            after = page.next
            if after is None:
                return found

    async def conflict(self, path: str, *, consistency: Consistency | None = None) -> Conflict:
        """Return one conflict.

        Args:
            path: Where.
            consistency: For this call only; see `Consistency`.

        Raises:
            NotFoundError: There is none at the path.
        """
        return await self._ask(Call(method="GET", path=_place(path)), Conflict, consistency)

    async def resolve(
        self,
        path: str,
        pick: str = "winner",
        if_match: str | None = None,
        *,
        consistency: Consistency | None = None,
    ) -> Resolved:
        """Settle a conflict, for all nodes. What is given up can be brought back (``kept``).

        Args:
            path: Where.
            pick: Id of the version that is to stay, also of a deletion; or ``winner``,
                ``loser``.
            if_match: ``etag`` of the conflict as it was shown.
            consistency: For this call only; see `Consistency`.

        Raises:
            PreconditionError: It is not what was shown any more; nothing was changed.
            NotFoundError: No conflict, or no such version.
        """
        return await self._decide(path, {"pick": pick}, if_match, consistency)

    async def keep_both(
        self,
        path: str,
        name: str = "",
        pick: str | None = None,
        if_match: str | None = None,
        *,
        consistency: Consistency | None = None,
    ) -> Resolved:
        """Settle a conflict, and save what does not stay under a name beside it (``copies``).

        Args:
            path: Where.
            name: Name of the copy; further ones get a number. Empty to have names chosen.
            pick: What is to stay, see `resolve`; None for what readers see. Of a file and a
                folder it is the folder.
            if_match: ``etag`` of the conflict as it was shown.
            consistency: For this call only; see `Consistency`.

        Raises:
            ConflictError: The name is taken; nothing was changed.
            NotFoundError: No conflict, or no such version.

        Example:
            >>> client.keep_both("/plan.txt", "plan of Bob.txt").copies[0].path
            '/plan of Bob.txt'
        """
        return await self._ask_new(path, {"keep_both": name, "pick": pick}, if_match, consistency)

    async def undo_resolve(
        self, path: str, version: str, *, consistency: Consistency | None = None
    ) -> Resolved:
        """Bring a settled conflict back as it was; copies that were saved then go again.

        Args:
            path: Where.
            version: What settled it: ``version`` of the answer of `resolve`, `keep_both` or
                `give_up`.
            consistency: For this call only; see `Consistency`.

        Returns:
            What readers see now; ``copies`` are those that stay, as somebody changed them.

        Raises:
            ConflictError: Somebody wrote there since; nothing was changed.
            NotFoundError: That version settled no conflict there, or too long ago.

        Example:
            >>> settled = client.resolve("/plan.txt", "loser")
            >>> client.undo_resolve("/plan.txt", settled.version)
        """
        return await self._ask_new(path, {"undo": version}, None, consistency)

    async def give_up(
        self,
        path: str,
        version: str,
        if_match: str | None = None,
        *,
        consistency: Consistency | None = None,
    ) -> Resolved:
        """Give up one version that readers do not see; what they see, and other losers, stay.

        Args:
            path: Where.
            version: Its id.
            if_match: ``etag`` of the conflict as it was shown.
            consistency: For this call only; see `Consistency`.

        Raises:
            NotFoundError: No conflict, or no such version.
            ConflictError: It is the version that readers see.
        """
        return await self._decide(path, {"give_up": version}, if_match, consistency)

    async def _decide(
        self, path: str, body: _Body, if_match: str | None, consistency: Consistency | None
    ) -> Resolved:
        headers = None if if_match is None else {"If-Match": if_match}
        call = Call(method="POST", path=_place(path), body=body, headers=headers)
        return await self._ask(call, Resolved, consistency)

    async def _ask_new(
        self, path: str, body: _Body, if_match: str | None, consistency: Consistency | None
    ) -> Resolved:
        """Ask for what an older server does not know, and would take for ``{"pick": "winner"}``.

        With an empty ``give_up`` it refuses that.
        """
        try:
            return await self._decide(path, {**body, "give_up": ""}, if_match, consistency)
        except (BadRequestError, NotFoundError) as error:
            if error.message.endswith(_REFUSALS):
                text = f"the server is too old for that; {path} was not changed"
                raise BadRequestError(text) from error
            raise


def _place(path: str) -> str:
    return place("/sync/conflicts", path)
