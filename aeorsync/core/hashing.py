"""Computes the content ids of chunks, files and tree nodes with BLAKE3-256.

Each kind has its own prefix, so a chunk and a tree node never have the same id. All formulas
except that of the tree node are part of the wire protocol (`docs/reference/protocol/`).

    chunk              H("chunk:" + bytes)
    content            H(bytes of the whole file)
    file identity      H("fileid:" + path + NUL + content type + NUL + chunk ids)
    symlink identity   H("symlinkid:" + path + NUL + target)
    tree node          H("node:" + body)

A hash is 32 bytes in memory and on disk, and 64 lowercase hex digits in JSON.
"""

from blake3 import blake3

from aeorsync.errors import BadRequestError

Hash = bytes
Buffer = bytes | bytearray | memoryview

HASH_SIZE = 32
FILE_START = bytes(HASH_SIZE)
"""In an upload, stands for the chunk before the first one of a file."""

_HEX_SIZE = 2 * HASH_SIZE
_SHORT_CHUNK_SIZE = 32 * 1024


def chunk_id(data: Buffer) -> Hash:
    """Return the id of a chunk."""
    if len(data) <= _SHORT_CHUNK_SIZE:
        # For short chunks, copying is cheaper than a second call.
        return blake3(b"chunk:" + data).digest()
    return blake3(b"chunk:").update(data).digest()


def content_hash(data: Buffer) -> Hash:
    """Return the hash of a whole file in memory. Use `hasher` for larger files."""
    return blake3(data).digest()


def short_hash(text: str, digits: int) -> str:
    """Return the first hex digits of the hash of a text. Stored names contain the result."""
    return content_hash(text.encode()).hex()[:digits]


def hasher() -> blake3:
    """Return an incremental hasher whose ``digest`` equals `content_hash` of its input."""
    return blake3()


def file_identity(path: str, content_type: str, ids: bytes) -> Hash:
    """Return the identity of a file.

    ``content_type`` may be empty; ``ids`` are the chunk ids in file order, 32 bytes each, joined.
    """
    head = f"fileid:{path}\0{content_type}\0"
    return blake3(head.encode()).update(ids).digest()


def symlink_identity(path: str, target: str) -> Hash:
    """Return the identity of a symbolic link at ``path`` (normal form)."""
    return blake3(f"symlinkid:{path}\0{target}".encode()).digest()


def node_id(body: Buffer) -> Hash:
    """Return the id of a tree node."""
    return blake3(b"node:").update(body).digest()


def parse_hash(text: str) -> Hash:
    """Parse a hash from 64 hex digits."""
    try:
        name = bytes.fromhex(text)
    except ValueError:
        name = b""
    # `fromhex` ignores spaces between digits. Checking both lengths rules them out.
    if len(name) != HASH_SIZE or len(text) != _HEX_SIZE:
        raise BadRequestError("A hash must be 64 hexadecimal digits.")
    return name


def require_whole_ids(data: bytes) -> None:
    """Raise `BadRequestError` unless the data has the length of concatenated raw hashes."""
    if len(data) % HASH_SIZE:
        raise BadRequestError(f"this is not a whole number of {HASH_SIZE}-byte ids")


def parse_ids(data: bytes) -> list[Hash]:
    """Split concatenated raw hashes into a list."""
    require_whole_ids(data)
    return [data[at : at + HASH_SIZE] for at in range(0, len(data), HASH_SIZE)]
