"""Names a new device, finds the one that a machine already is, and signs a person in on it."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final
from uuid import UUID

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core import dots
from aeorsync.core.auth import delegation, devices
from aeorsync.core.auth.api_keys import KeyKind, KeyRecord
from aeorsync.core.auth.expiry import NEVER_MS
from aeorsync.core.auth.people import RESET_WINDOW_MS, PasswordRecord
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.labels import replace_unprintable
from aeorsync.errors import UnauthorizedError
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.access.accounts import new_key
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.runtime import blocking
from aeorsync.wire.invitations import MAX_DEVICE_KEYS

_DEFAULT_MACHINE_NAME: Final = "computer"


class Machine(msgspec.Struct, frozen=True):
    """A computer or browser that asks for access."""

    name: str
    keys: Sequence[str] = ()  # the keys that a computer holds
    is_browser: bool = False
    browser_key_id: UUID | None = None  # the key with which a browser is signed in

    def __repr__(self) -> str:
        return f"Machine({self.name!r})"

    @classmethod
    def browser(cls, call: Call, name: str) -> Machine:
        """Return the browser that has sent a request."""
        return cls(name, is_browser=True, browser_key_id=call.caller.key_id)

    def find_device(
        self, node: Node, user_id: UUID, kinds: Sequence[KeyKind]
    ) -> tuple[str, KeyRecord] | None:
        """Return its first valid device of a user, with the text of the key. Blocking.

        Other keys may be shared, so they never grow. Nor does a computer's key in a browser.
        """
        held: list[tuple[str, KeyRecord | None]] = []
        if self.browser_key_id is not None:
            held.append(("", node.accounts.by_id(self.browser_key_id)))
        for text in self.keys[:MAX_DEVICE_KEYS]:
            with suppress(UnauthorizedError):
                held.append((text, node.accounts.find(text)))
        for text, key in held:
            if key is None or key.kind not in kinds or not key.is_usable(node.wall.now_ms()):
                continue
            if key.user_id == user_id and bool(key.in_browser) is self.is_browser:
                return text, key
        return None

    def new_device(self, template: KeyRecord) -> tuple[str, KeyRecord]:
        """Return the text and the record of a new device. Only its grants expire."""
        text, record = new_key(template)
        record = replace(record, expires_at=NEVER_MS, in_browser=self.is_browser or UNSET)
        return text, devices.as_device_key(record)


def key_template(node: Node, user_id: UUID, label: str, days: int | None = None) -> KeyRecord:
    """Return the record of a new key. `new_key` assigns its id."""
    now = node.wall.now_ms()
    return KeyRecord(
        key_id=ROOT,
        key_hash="0" * 64,
        user_id=user_id,
        created_at=now,
        expires_at=delegation.expiry_ms(now, days) if days else NEVER_MS,
        label=label,
    )


async def sign_in_machine(
    node: Node,
    machine: Machine,
    user_id: UUID,
    proof: PasswordRecord | UUID | None,
    *,
    may_reset: bool = False,
) -> tuple[str, KeyRecord]:
    """Make a machine a login of a person. Return the text of its key, and the record.

    ``proof`` is the password that was verified, or the login that made the code.
    """
    now = node.wall.now_ms()
    # A guest's key belongs to the host's user, and stays on a computer after the host has left.
    kinds: list[KeyKind] = ["login"]
    if machine.is_browser:
        kinds.append("device")
    existing = await blocking.run(machine.find_device, node, user_id, kinds)
    text, device = existing or await new_machine_device(node, machine, user_id)
    login = replace(
        device,
        login="person",
        is_sso=UNSET,
        made_by=None,  # it no longer depends on whoever first invited the device
        made_on=proof if isinstance(proof, UUID) and proof != device.key_id else UNSET,
        expires_at=NEVER_MS,
        may_reset_until=now + RESET_WINDOW_MS if may_reset else device.may_reset_until,
    )
    by = Intent(author=dots.author_mark_of_key(login.key_id))
    password = proof if isinstance(proof, PasswordRecord) else None
    writing = await blocking.run(node.people.sign_in, login, by, password)
    return text, await blocking.await_result(writing)


async def new_machine_device(node: Node, machine: Machine, user_id: UUID) -> tuple[str, KeyRecord]:
    """Return the key and the unsaved record of a user's new device, with an unused name."""
    known, now = await blocking.run(node.accounts.all), node.wall.now_ms()
    own = [key for key in known if key.user_id == user_id and key.is_usable(now)]
    label = unused_label(machine_name(machine.name), own)
    return machine.new_device(key_template(node, user_id, label))


def machine_name(requested: str, person: str | None = None) -> str:
    """Return a printable name for a person's machine, short enough to append a number."""
    room = delegation.MAX_LABEL - 8 - (len(f"{person} ()") if person else 0)
    # Cutting may split an emoji sequence, which leaves an unprintable character.
    shown = replace_unprintable(replace_unprintable(requested).strip()[:room])
    name = shown or _DEFAULT_MACHINE_NAME
    return f"{person} ({name})" if person else name


def unused_label(name: str, keys: Iterable[KeyRecord]) -> str:
    """Return a label that none of the keys has: ``laptop``, then ``laptop 2`` and so on."""
    taken, number = {one.label for one in keys}, 1
    label = name
    while label in taken:
        number += 1
        label = f"{name} {number}"
    return label
