"""Shortens the exchanges between nodes with brief responses and inline files. Sans-I/O.

POST /sync/diff?same=MARK       if nothing changed since the cursor, the framed response is
                                only END `UnchangedReply`. MARK is a digest of the root and
                                knowledge vector that came with the cursor, which must be
                                unchanged.
POST /sync/diff?along=ROOT      the framed response has inline files: CHUNK frames before END,
                                with small files that were written on the responding node.
                                ROOT is a prefix of the requesting node's root; if the other
                                root has the same prefix, there are no inline files.
"""

from typing import Final, NamedTuple

import msgspec
from blake3 import blake3

from aeorsync.core.encoders import encode_msgpack
from aeorsync.core.versions import Vector

_DIGEST_SIZE = 8
ROOT_PREFIX_DIGITS: Final = 16
"""Hex digits of a root in ``along``: enough to see whether both nodes have the same tree."""


class UnchangedReply(msgspec.Struct, frozen=True):
    """A response that nothing changed. The root and knowledge vector of the cursor still apply."""

    node_id: int  # the responding node
    database: int  # id of its database
    same: bool  # always true


class StateDigest(NamedTuple):
    """A digest of a node's root and knowledge vector at the end of a page."""

    root_hash: str  # hex root of its live tree
    text: str  # a short hash of the root and the knowledge, hex


def state_digest(root_hash: str, knowledge: Vector) -> StateDigest:
    """Return the digest of a node with this root and knowledge vector."""
    text = blake3(root_hash.encode() + encode_msgpack(knowledge)).hexdigest(length=_DIGEST_SIZE)
    return StateDigest(root_hash, text)


def diff_query(same: StateDigest | None, along: bytes | None) -> str:
    """Return the query string of a diff request, including its question mark.

    ``same`` came with the cursor. ``along`` is the root of the requesting node's live tree.
    """
    parameters = [] if same is None else [f"same={same.text}"]
    if along is not None:
        parameters.append(f"along={along.hex()[:ROOT_PREFIX_DIGITS]}")
    return f"?{'&'.join(parameters)}" if parameters else ""
