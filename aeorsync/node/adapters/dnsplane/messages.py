"""Defines the messages of the cluster port, which dnsplane nodes use too. Sans-I/O.

    frame    length u32, big-endian ‖ one JSON object in UTF-8, at most `MAX_FRAME` bytes

    client                                                     node
    ------                                                     ----
    auth {token}, once and first                               auth_ok; auth_fail {message}, end
    ping                                                       pong
    pull                                                       records_full
    records_full {node_id, seq, timestamp_unix, records}       nothing
    admin_config_apply {admin_token, ...}                      admin_config_ok;
                                                               admin_config_fail {message}
    any other type                                             nothing

Unknown fields are ignored, and null is equivalent to an absent field.
"""

import struct
from typing import Annotated, Final

import msgspec

from aeorsync.errors import DECODE_ERRORS, BadRequestError
from aeorsync.wire.limits import MIB

MAX_FRAME: Final = 64 * MIB
MAX_VALUES: Final = 1_000_000
"""The maximum number of values in a message. Each value uses memory beyond its text."""
HEAD_SIZE: Final = 4
_HEAD: Final = struct.Struct(">I")
type _Count = Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)]
type _Seconds = Annotated[int, msgspec.Meta(le=((1 << 63) - 1) // 10**9)]


class _Message(msgspec.Struct, frozen=True, tag_field="type"):
    """The base class of messages, which are tagged by type."""


class Auth(_Message, frozen=True, tag="auth"):
    """The first message of a client; ``token`` is a secret."""

    token: str = ""


class AuthOk(_Message, frozen=True, tag="auth_ok"):
    """The token was accepted."""


class AuthFail(_Message, frozen=True, tag="auth_fail"):
    """The token was rejected."""

    message: str = "unauthorized"


class Problem(_Message, frozen=True, tag="error"):
    """An error in a client's message."""

    message: str


class Ping(_Message, frozen=True, tag="ping"):
    """A liveness check."""


class Pong(_Message, frozen=True, tag="pong"):
    """The response to `Ping`."""


class Pull(_Message, frozen=True, tag="pull"):
    """A request for all records."""


class Snapshot(_Message, frozen=True, tag="records_full"):
    """All records of a node.

    Attributes:
        node_id: The node; empty if there is nothing to take from it.
        seq: Grows with each change of its records.
        timestamp_unix: When they were last changed, in seconds since the Unix epoch.
        records: Each is a JSON object, as it was sent.
    """

    node_id: str = ""
    seq: _Count = 0
    timestamp_unix: _Seconds | None = None
    records: tuple[msgspec.Raw, ...] | None = None


class AdminChange(_Message, frozen=True, tag="admin_config_apply"):
    """A request to change settings. None leaves a setting unchanged. The tokens are secrets."""

    admin_token: str = ""
    cluster_auth_token: str | None = None
    cluster_peers: tuple[str, ...] | None = None
    cluster_replica_only: bool | None = None
    cluster_reject_local_writes: bool | None = None
    cluster_admin: bool | None = None
    cluster_sync_interval_seconds: int | None = None


class AdminOk(_Message, frozen=True, tag="admin_config_ok"):
    """The settings were changed."""


class AdminFail(_Message, frozen=True, tag="admin_config_fail"):
    """Nothing was changed."""

    message: str


type ClientMessage = Auth | Ping | Pull | Snapshot | AdminChange
"""The messages that a client may send."""
type ServerMessage = AuthOk | AuthFail | Problem | Pong | Snapshot | AdminOk | AdminFail


class _MessageTypeField(msgspec.Struct):
    type: str = ""


_type_of = msgspec.json.Decoder(_MessageTypeField).decode
_CLIENT_MESSAGE_TYPES: Final = {"auth", "ping", "pull", "records_full", "admin_config_apply"}
_decode = msgspec.json.Decoder(ClientMessage).decode


def encode(message: ServerMessage | ClientMessage) -> bytes:
    """Encode a message as a frame. A message larger than `MAX_FRAME` is rejected."""
    body = msgspec.json.encode(message)
    if len(body) > MAX_FRAME:
        raise BadRequestError(
            f"a message can have at most {MAX_FRAME} bytes; this one has {len(body)}"
        )
    return _HEAD.pack(len(body)) + body


def parse_length(head: bytes, most: int = MAX_FRAME) -> int:
    """Return the body length stated in a frame header of ``HEAD_SIZE`` bytes."""
    length: int = _HEAD.unpack(head)[0]
    if length > most:
        raise BadRequestError(
            f"a message can have at most {most} bytes here; its header states {length}"
        )
    return length


def parse_message(body: bytes) -> ClientMessage | None:
    """Parse the body of a frame. Return None if the message type is unknown."""
    if body.count(b",") >= MAX_VALUES:
        raise BadRequestError(f"a message has at most {MAX_VALUES} values")
    try:
        return _decode(body) if _type_of(body).type in _CLIENT_MESSAGE_TYPES else None
    except DECODE_ERRORS as error:
        raise BadRequestError(f"this is not a message of the cluster port: {error}") from error
