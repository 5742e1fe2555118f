"""The list of what needs a person's attention.

GET  /attention        -> AttentionReply
POST /devices/reports  -> the same list, in the reply's `attention`
"""

from typing import Final

import msgspec

LONG_OFFLINE_MS: Final = 86_400_000
"""A node that has been offline for this long may be lost."""
NO_BACKUP_ADVICE: Final = (
    "To back up to another disk, run on the server: aeorsync backup init DEST"
)
"""Shown only in the status. Having no backup may be a choice, so it needs no attention."""
UNKNOWN_BACKUP: Final = "The backup's status cannot be read"
"""How the warning begins if a node cannot tell whether it has a backup."""
ABSENCE_CHOICES: Final = (
    "aeorsync peers decide delete (delete them here, too) or aeorsync peers decide keep (bring "
    "them back on all nodes)"
)
"""How the entry ``long-absence`` ends once the user can decide."""


class AttentionItem(msgspec.Struct, frozen=True, kw_only=True):
    """Something that needs attention. It is listed for as long as its cause lasts.

    Attributes:
        id: Stays the same while the same trouble lasts.
        kind: ``backup``, ``damage``, ``disk``, ``node``, ``replication``, ``certificate``,
            ``security``, ``policy``, ``network``, ``search``, ``suspension``, ``waiting``,
            ``missing`` or ``held``. Readers must accept other values.
        text: What happened and what to do, without the command.
        command: A command that helps, quoted for a shell. Empty if there is none.
    """

    id: str
    kind: str
    text: str
    command: str = ""


class AttentionReply(msgspec.Struct, frozen=True, kw_only=True):
    """What needs the caller's attention.

    Attributes:
        items: The entries, most urgent first. If there are too many, the last one counts the rest.
    """

    items: list[AttentionItem]


def explain_old_key(names: str) -> str:
    """Return the warning about nodes that have not confirmed the new signing key."""
    return (
        f"The old signing key may still open {names}. A node that is off gets the new key when it "
        "starts, and a paused one when you resume it. For any other, run aeorsync key export on a "
        "node that has the new key. Then run aeorsync key import on the other node"
    )
