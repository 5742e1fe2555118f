"""Writes and reads clone records, whose chunks share their disk blocks with another file.

    clone record = zeros (32) 2 (u8) length (u32) count (u32) row{count} padding bytes
    row          = chunk id (32) 0 (u8) offset (u32) size (u32)

The header has the layout of an ordinary record's (`storage.store.packs`). ``length`` and the
offsets count from its end. The chunks are plain and adjacent. The padding aligns them as they are
in the other file, so that whole blocks can be cloned. The partial blocks at both ends are copied,
so a record holds no other bytes of that file.

Each row stands alone, so a damaged row hides only its own chunk. Reading needs no clones.
"""

import errno
import struct
from collections.abc import Sequence
from typing import Final

import msgspec

from aeorsync.node.storage.store.base import OpenFile
from aeorsync.runtime.durable import write_all_at
from aeorsync.system import clones, files

HEADER: Final = struct.Struct(">32sBII")
"""The header of any record, and a row of a clone record."""
MAX_CHUNKS: Final = 1 << 14
"""The most chunks in one clone record."""
RECORD_BYTES: Final = 8192
"""About how much space a clone record takes."""
_CODEC: Final = 2
_MIN_ZEROS: Final = 24
"""No chunk id has this many zero bytes, and the header of a clone record has 32."""
_USUAL_BLOCK: Final = 4096


class ChunkRun(msgspec.Struct, frozen=True):
    """Adjacent plain chunks in a file that nobody changes."""

    file: OpenFile
    at: int  # offset of the first chunk
    chunks: Sequence[tuple[bytes, int]]  # ids and sizes

    @property
    def size(self) -> int:
        """The size of all chunks in bytes."""
        return sum(size for _, size in self.chunks)


def block_size(descriptor: int) -> int:
    """Return the number of bytes to which a clone in a file must be aligned."""
    return getattr(files.fstat(descriptor), "st_blksize", _USUAL_BLOCK)


def write_record(run: ChunkRun, pack: int, at: int) -> int:
    """Write a clone record at the end of an open pack, and return where its chunks begin."""
    source, block, end = run.file.descriptor, block_size(pack), run.at + run.size
    first_block = min(run.at + -run.at % block, end)
    last_block_end = max(end - end % block, first_block)
    head = files.read_at(source, first_block - run.at, run.at)
    tail = files.read_at(source, end - last_block_end, last_block_end)
    cloned_size = last_block_end - first_block
    if len(head) + cloned_size + len(tail) != run.size:
        raise OSError(errno.EIO, "the file ends before its chunks do")

    table_size = len(run.chunks) * HEADER.size
    padding = (run.at - at - HEADER.size - table_size) % block
    offset, rows = table_size + padding, []
    chunks_at = at + HEADER.size + offset
    for name, size in run.chunks:
        rows.append(HEADER.pack(name, 0, offset, size))
        offset += size
    header = HEADER.pack(bytes(32), _CODEC, offset, len(rows))

    write_all_at(pack, [b"".join((header, *rows, bytes(padding), head))], at)
    if cloned_size:
        clones.clone_range(source, first_block, cloned_size, pack, chunks_at + len(head))
    if tail:
        write_all_at(pack, [tail], chunks_at + len(head) + cloned_size)
    if files.fstat(pack).st_size < chunks_at + run.size:
        raise OSError(errno.EIO, "the system cloned only a part of the file")
    return chunks_at


def is_clone_header(name: bytes) -> bool:
    """Whether the id in a header marks a clone record, even if some of its bytes are damaged."""
    return name.count(0) >= _MIN_ZEROS


def read_rows(pack: int, body: range, count: int) -> list[tuple[bytes, int, int]]:
    """Return the unverified id, offset in the pack and size of each chunk of a clone record.

    ``body`` is what follows the header. Chunks that lie outside it or the pack are left out.
    """
    table = files.read_at(pack, min(min(count, MAX_CHUNKS) * HEADER.size, len(body)), body.start)
    end = min(body.stop, files.fstat(pack).st_size)
    found = []
    for name, _, offset, size in HEADER.iter_unpack(
        table[: len(table) - len(table) % HEADER.size]
    ):
        if size and body.start + offset + size <= end:
            found.append((name, body.start + offset, size))
    return found
