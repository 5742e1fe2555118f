"""Calls that make, list and revoke API keys and public links."""

from collections.abc import Mapping, Sequence
from typing import Any

from aeorsync.client.call import Call, Caller, Consistency, Items
from aeorsync.client.model import Key, PublicLink
from aeorsync.errors import DeniedError


class KeyCalls(Caller):
    """Make, list and revoke keys: with a root key everybody's, else one's own."""

    async def keys(self, *, consistency: Consistency | None = None) -> Sequence[Key]:
        """Return the keys, oldest first, revoked ones included; without their texts.

        Args:
            consistency: For this call only; see `Consistency`.
        """
        try:
            return await self._key_list("/auth/keys/admin", consistency)
        except DeniedError:
            return await self._key_list("/auth/keys", consistency)

    async def make_key(
        self,
        label: str | None = None,
        *,
        days: int | None = None,
        minutes: int | None = None,
        rules: Sequence[Mapping[str, str]] = (),
        user_id: str | None = None,
        consistency: Consistency | None = None,
    ) -> Key:
        """Make a key; its text is in ``key``, this once.

        It may never do more than the key it is made with.

        Args:
            label: What to call it.
            days: How long it works, 1 to 3650; 730 if not given.
            minutes: Instead of days.
            rules: ``{glob: flags}`` each, the first that matches decides, and none denies; flags
                are eight letters of ``crudlify`` or dashes. No rules: no limit.
            user_id: Whom it is for; None for oneself.
            consistency: For this call only; see `Consistency`.

        Example:
            >>> guest = client.make_key("guest", days=30, rules=[{"/public/**": "-r--l---"}])
            >>> guest.key
            'aeor_k_...'
        """
        body = _given(
            label=label, expires_in_days=days, expires_in_minutes=minutes, user_id=user_id
        )
        body["rules"] = [dict(rule) for rule in rules]
        # Not repeated, because a second call would make a second key.
        return await self._ask(Call(method="POST", path="/auth/keys", body=body), Key, consistency)

    async def share(  # noqa: PLR0913  # the options of `aeorsync share`
        self,
        path: str,
        *,
        days: int | None = None,
        minutes: int | None = None,
        title: str | None = None,
        password: str | None = None,
        downloads: int | None = None,
        hand_in: bool = False,
        space: int | None = None,
        consistency: Consistency | None = None,
    ) -> PublicLink:
        """Make a link by which people without a key get a file or folder, or hand in files.

        Args:
            path: What to share.
            days: How long it works, 1 to 3650; 30 if not given.
            minutes: Instead of days.
            title: What its page is called; else the name.
            password: What people are asked for.
            downloads: After how many it ends.
            hand_in: Whether people hand in files into that folder, and see none.
            space: Most bytes that may be handed in; 10 GB if not given.
            consistency: For this call only; see `Consistency`.

        Example:
            >>> client.share("/invoices/42.pdf", minutes=15).download_url
            'https://files.example/s/...?download=1'
        """
        link = _given(
            path=path,
            title=title,
            password=password,
            downloads=downloads,
            hand_in=hand_in,
            space=space,
        )
        body = _given(public_link=link, expires_in_days=days, expires_in_minutes=minutes)
        call = Call(method="POST", path="/auth/keys", body=body)
        return await self._ask(call, PublicLink, consistency)

    async def revoke_key(
        self, key_id: str, *, with_made: bool = False, consistency: Consistency | None = None
    ) -> None:
        """Revoke a key for ever; refused at once here, elsewhere when it is heard of.

        Args:
            key_id: Its id, not its text.
            with_made: Also all keys that were made with it.
            consistency: For this call only; see `Consistency`.
        """
        query = {"with_made": with_made}
        await self._asked(
            Call(method="DELETE", path=f"/auth/keys/{key_id}", query=query), consistency
        )

    async def _key_list(self, path: str, consistency: Consistency | None) -> list[Key]:
        # One of the two paths returns a list, the other an object with a list.
        shape: Any = list[Key] | Items[Key]
        reply: list[Key] | Items[Key] = await self._ask(
            Call(method="GET", path=path), shape, consistency
        )
        return reply if isinstance(reply, list) else reply.items


def _given(**fields: object) -> dict[str, object]:
    """Return the fields that have a value: older servers refuse those that they do not know."""
    return {name: fact for name, fact in fields.items() if fact is not None}
