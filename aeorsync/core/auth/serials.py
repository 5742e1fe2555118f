"""Certificate serial numbers, which identify the node that a certificate belongs to.

    bytes    content
    -----    -------
    8        the node id
    4        when the certificate's key was created, in seconds since the Unix epoch
    4        when the certificate was signed

A renewed certificate keeps its key. Revoking a certificate therefore also revokes its renewals.
The node can return only with a new key, which an administrator has to create.
"""

from typing import Final, NamedTuple

from aeorsync.errors import BadRequestError

_MAX_DIGITS: Final = 40
"""The maximum length of a serial under RFC 5280."""
_TIME: Final = 32
_MASK: Final = (1 << _TIME) - 1


class Serial(NamedTuple):
    """The serial of a certificate that a node made for itself."""

    node_id: int
    key_created: int  # when its key was made, in seconds since the Unix epoch
    signed: int  # when it was signed, in seconds since the Unix epoch

    def __int__(self) -> int:
        return (
            self.node_id << 2 * _TIME | (self.key_created & _MASK) << _TIME | (self.signed & _MASK)
        )

    @classmethod
    def from_int(cls, number: int) -> Serial:
        """Return the parts of a serial; the node id is 0 if no node made it."""
        return cls(number >> 2 * _TIME, number >> _TIME & _MASK, number & _MASK)


def revokes(revoked: int, presented: int) -> bool:
    """Whether revoking the serial ``revoked`` also revokes the serial ``presented``."""
    was, now = Serial.from_int(revoked), Serial.from_int(presented)
    is_of_node = was.node_id == now.node_id != 0
    return revoked == presented or (is_of_node and was.key_created >= now.key_created)


def parse_serial(text: str) -> int:
    """Parse a serial from hex digits, accepting colons."""
    digits = text.strip().lower().removeprefix("0x").replace(":", "").replace(" ", "")
    if 0 < len(digits) <= _MAX_DIGITS and set(digits) <= set("0123456789abcdef"):
        return int(digits, 16)
    raise BadRequestError(
        f"{text!r:.80} is not a certificate serial number: expected 1 to {_MAX_DIGITS} hex digits"
    )


def format_serial(number: int) -> str:
    """Return a serial in hex digits, as OpenSSL prints it."""
    digits = f"{number:X}"
    return digits.zfill(len(digits) + len(digits) % 2)
