"""Calls that create, list and revoke API keys and public links."""

from collections.abc import Mapping, Sequence
from typing import Any

from aeorsync.client.call import BaseCalls, Call, Consistency, ItemsPage
from aeorsync.client.model import Key, PublicLink
from aeorsync.core.dicts import without_none
from aeorsync.errors import DeniedError


class KeyCalls(BaseCalls):
    """Calls that manage keys. A root key manages all users' keys, others only their own."""

    async def keys(self, *, consistency: Consistency | None = None) -> Sequence[Key]:
        """Return the API keys without their secrets, oldest first, including revoked keys.

        Args:
            consistency: Overrides the client's `Consistency` for this call.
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
        """Create an API key. Its secret is returned only once, in ``key``.

        The new key never has more permissions than the key that creates it.

        Args:
            label: A human-readable label.
            days: Lifetime in days, from 1 to 3650. The default is 730.
            minutes: Lifetime in minutes, as an alternative to ``days``.
            rules: Access rules, each of the form ``{glob: flags}``. The first matching rule
                applies, and access is denied if none matches. Flags are the eight letters
                ``crudlify``, with a dash for each denied permission. A key without rules is
                unrestricted.
            user_id: The user who owns the key, or None for the current user.
            consistency: Overrides the client's `Consistency` for this call.

        Example:
            >>> guest = client.make_key("guest", days=30, rules=[{"/public/**": "-r--l---"}])
            >>> guest.key
            'aeor_k_...'
        """
        body = _without_none(
            label=label, expires_in_days=days, expires_in_minutes=minutes, user_id=user_id
        )
        body["rules"] = [dict(rule) for rule in rules]
        return await self._request_json(Call("POST", "/auth/keys", body=body), Key, consistency)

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
        """Create a public link to a file or folder, or an upload link to a folder.

        Args:
            path: The file or folder to share.
            days: Lifetime in days, from 1 to 3650. The default is 30.
            minutes: Lifetime in minutes, as an alternative to ``days``.
            title: Title of the link's page. The default is the file or folder name.
            password: A password that visitors must enter.
            downloads: The number of downloads after which the link expires.
            hand_in: Create an upload link, which lets visitors upload files but not see any.
            space: Maximum total upload size in bytes. The default is 10 GB.
            consistency: Overrides the client's `Consistency` for this call.

        Example:
            >>> client.share("/invoices/42.pdf", minutes=15).download_url
            'https://files.example/s/...?download=1'
        """
        link = _without_none(
            path=path,
            title=title,
            password=password,
            downloads=downloads,
            hand_in=hand_in,
            space=space,
        )
        body = _without_none(public_link=link, expires_in_days=days, expires_in_minutes=minutes)
        call = Call("POST", "/auth/keys", body=body)
        return await self._request_json(call, PublicLink, consistency)

    async def revoke_key(
        self, key_id: str, *, with_made: bool = False, consistency: Consistency | None = None
    ) -> None:
        """Revoke a key permanently.

        This node rejects the key immediately. Other nodes reject it once the revocation reaches
        them.

        Args:
            key_id: The key's ID, not its secret.
            with_made: Also revoke all keys that were created with this key.
            consistency: Overrides the client's `Consistency` for this call.
        """
        query = {"with_made": with_made}
        await self._request_bytes(Call("DELETE", f"/auth/keys/{key_id}", query=query), consistency)

    async def _key_list(self, path: str, consistency: Consistency | None) -> list[Key]:
        # One of the two paths returns a list, the other an object with a list.
        response_type: Any = list[Key] | ItemsPage[Key]
        reply: list[Key] | ItemsPage[Key] = await self._request_json(
            Call("GET", path), response_type, consistency
        )
        return reply if isinstance(reply, list) else reply.items


def _without_none(**fields: object) -> dict[str, object]:
    """Return the fields that are not None, so that the server applies its defaults."""
    return without_none(fields)
