"""The list of what needs a person's attention.

GET  /attention        -> AttentionReply
POST /devices/reports  -> the same list, in the reply's `attention`
"""

import msgspec


class AttentionItem(msgspec.Struct, frozen=True, kw_only=True):
    """Something that needs attention. It is listed for as long as its cause lasts.

    Attributes:
        id: Stays the same while the same trouble lasts.
        kind: ``backup``, ``damage``, ``disk``, ``node``, ``certificate`` or ``suspension``.
            Readers must accept other values.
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
