"""Holds the short-lived, single-use invitation codes (`core.auth.codes`).

A code becomes invalid when it is used, after `MAX_WRONG_ATTEMPTS` wrong attempts, or after
`LIFETIME_S`. Its number stays reserved until then, so that a late guest gets an accurate error.
Codes are held only in memory, and are lost when the node restarts. A crash between creating a key
and responding leaves a key that no one has, which is listed like any other.
"""

import asyncio
from collections.abc import Callable, Coroutine
from hmac import compare_digest
from itertools import count
from typing import Any, Final
from uuid import UUID

import msgspec

from aeorsync.core.auth.api_keys import KeyRecord, RuleList
from aeorsync.core.auth.code_exchange import KeyExchange, SharedSecret
from aeorsync.core.auth.codes import InvitationCode, random_code_words
from aeorsync.core.auth.devices import NO_RIGHTS
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.paths import TreePath
from aeorsync.errors import NotFoundError, StaleError, UnauthorizedError
from aeorsync.runtime import blocking, randomness

LIFETIME_S: Final = 15 * 60
MAX_WRONG_ATTEMPTS: Final = 3
"""Number of wrong attempts that invalidate a code."""
RETRY_WINDOW_S: Final = 60
"""Seconds during which a guest's retry gets the same response, in case the first was lost."""
MAX_CODES_PER_KEY: Final = 20
"""Maximum number of codes per inviting key. A new code replaces the oldest."""
_MAX_EXCHANGES: Final = 16


class InvitationTerms(msgspec.Struct, frozen=True):
    """The access that an invitation grants."""

    path: TreePath  # the folder that the key can access
    may_write: bool
    user_id: UUID  # the user that the key belongs to
    is_for_node: bool  # whether it lets a node join instead
    inviter_key_id: UUID | None  # the inviter's key; None for root without a key
    grant_id: UUID | None = None  # the grant that bounds the new key, if a device invited
    days: int | None = None  # how long the access lasts; None for the maximum
    guest_name: str | None = None  # the invited person, if the key will belong to someone else
    rules: RuleList = NO_RIGHTS  # the rules for `path`, bound to that folder
    login_id: UUID | None = None  # the inviter's key, if that is a login
    signs_in: bool = False  # whether the machine becomes a login; `path` is then only synced
    is_for_other: bool = False  # whether an administrator signs in another person
    created: int | None = None  # the identity of the folder at `path`, which may be renamed

    @property
    def parent_key_id(self) -> UUID | None:
        """The key or grant whose limits the new key inherits."""
        return self.grant_id or self.inviter_key_id


class Admission(msgspec.Struct, frozen=True):
    """The guest that redeemed a code, and the credential that it received."""

    label: str  # the name of the machine or its key
    key: str  # the text of the key, or a token
    record: KeyRecord | None  # the record of the key; None for a node

    def __repr__(self) -> str:
        return f"Admission({self.label!r})"


CredentialFactory = Callable[[], Coroutine[Any, Any, Admission]]


class Invitation:
    """An invitation code and its state. Used on a single event loop."""

    def __init__(self, code: InvitationCode, terms: InvitationTerms, expires_at: float) -> None:
        self.code = code
        self.terms = terms
        self.expires_at = expires_at  # when the code expires, in monotonic seconds
        self.attempts_left = MAX_WRONG_ATTEMPTS  # remaining wrong attempts
        self.guest: Admission | None = None  # who redeemed the code; None if it is unused
        self._secrets = BoundedDict[str, SharedSecret](_MAX_EXCHANGES)  # of unused exchanges
        self._failed_exchanges: dict[str, int] = {}  # remaining attempts after each wrong exchange
        self._redemption: tuple[str, asyncio.Task[Admission]] | None = None
        self._retry_deadline = 0.0

    def is_open(self, now: float) -> bool:
        """Whether the code can be used."""
        return self.attempts_left > 0 and self._redemption is None and now < self.expires_at

    def state(self, now: float) -> str:
        """Return ``open``, ``used`` or ``ended``; it is open until its guest has a key."""
        if self.guest is not None:
            return "used"
        return "open" if self.is_open(now) or self._redemption is not None else "ended"

    async def begin_exchange(self, message: bytes, now: float) -> tuple[str, bytes]:
        """Begin an exchange. Return its name and the message for the guest."""
        if not self.is_open(now):
            raise _code_expired_error()

        def agree_on_secret() -> tuple[SharedSecret, bytes]:
            ours = KeyExchange(self.code, is_host=True, random=randomness.token_bytes)
            return ours.derive_secret(message), ours.message

        secret, reply = await blocking.run(agree_on_secret)
        name = randomness.token_hex(16)
        self._secrets[name] = secret
        return name, reply

    def decrypt_message(
        self, exchange: str, sealed: bytes, now: float
    ) -> tuple[SharedSecret, bytes]:
        """Return the secret of an exchange, and the plaintext that the guest encrypted with it.

        Raises:
            StaleError: There is no such exchange. The guest can begin another.
            UnauthorizedError: The guest had a different code. The attempt is counted once.
        """
        if exchange in self._failed_exchanges:
            raise _code_rejected_error(self._failed_exchanges[exchange])
        secret = self._secrets.get(exchange)
        if secret is None:
            raise StaleError("this key exchange is no longer valid; start a new one")
        plain = secret.decrypt(sealed)
        if plain is None:
            del self._secrets[exchange]
            self._failed_exchanges[exchange] = self.count_wrong_attempt(now)
            raise _code_rejected_error(self._failed_exchanges[exchange])
        return secret, plain

    def verify_code(self, code: InvitationCode, now: float) -> None:
        """Reject a code whose words differ, and count the wrong attempt."""
        if not compare_digest(code.words.encode(), self.code.words.encode()):
            raise _code_rejected_error(self.count_wrong_attempt(now))

    def count_wrong_attempt(self, now: float) -> int:
        """Count a wrong attempt and return the remaining attempts, or 0 if the code has ended."""
        if not self.is_open(now):
            return 0
        self.attempts_left -= 1
        return self.attempts_left

    async def redeem(self, by: str, admit: CredentialFactory, now: float) -> Admission:
        """Redeem the code.

        ``admit`` creates the key. If that fails, the code remains usable. A retry with the same
        ``by`` receives the same result for `RETRY_WINDOW_S`.
        """
        if self.is_open(now):
            # A disconnect does not cancel this, because the client will retry for the response.
            task = asyncio.create_task(admit())
            task.add_done_callback(self._on_redeem_done)
            self._redemption = by, task
            self._retry_deadline = now + RETRY_WINDOW_S
        if self._redemption is None or self._redemption[0] != by or now >= self._retry_deadline:
            raise _code_expired_error()
        return await asyncio.shield(self._redemption[1])

    def _on_redeem_done(self, task: asyncio.Task[Admission]) -> None:
        if task.cancelled() or task.exception() is not None:
            self._redemption = None
        else:
            self.guest = task.result()


class Invitations:
    """The invitation codes of this process, held in memory and used on one event loop."""

    def __init__(self) -> None:
        # The oldest comes first.
        self._by_number: dict[int, Invitation] = {}

    def create(self, terms: InvitationTerms, now: float) -> Invitation:
        """Create a code with the smallest unused number."""
        self._by_number = {
            number: one
            for number, one in self._by_number.items()
            if now < one.expires_at + RETRY_WINDOW_S
        }
        own = [
            number
            for number, one in self._by_number.items()
            if one.terms.inviter_key_id == terms.inviter_key_id
        ]
        if len(own) >= MAX_CODES_PER_KEY:
            del self._by_number[own[0]]
        number = next(number for number in count(1) if number not in self._by_number)
        invitation = Invitation(
            InvitationCode(number, random_code_words(randomness.below)), terms, now + LIFETIME_S
        )
        self._by_number[number] = invitation
        return invitation

    def open_terms(self, now: float) -> list[InvitationTerms]:
        """Return the terms of the codes whose guests may yet get a key."""
        return [
            invitation.terms
            for invitation in self._by_number.values()
            if invitation.state(now) == "open"
        ]

    def get(self, number: int) -> Invitation:
        """Return the invitation with this number, even if it has expired.

        Raise if it is unknown.
        """
        found = self._by_number.get(number)
        if found is None:
            text = f"this node has no code {number}: it has expired, or another node created it"
            raise NotFoundError(text)
        return found


def _code_expired_error() -> UnauthorizedError:
    return _code_rejected_error(0)


def _code_rejected_error(tries: int) -> UnauthorizedError:
    """Return the error for a wrong code or a code that has ended."""
    ended = (
        "this code is no longer valid: it was already used, has expired, or was entered "
        "incorrectly too often"
    )
    error = UnauthorizedError("the code is wrong" if tries else ended)
    error.details["tries_left"] = tries
    return error
