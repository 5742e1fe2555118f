"""A backup program or a virus scanner may open a node's files without sharing them."""

import _winapi
from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.errors import UnavailableError
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.packs import Packs
from aeorsync.system.windows.handles import Handle

CHUNK = StoredChunk(b"n" * 32, 0, 5, b"hello")


def test_a_pack_that_another_program_holds_is_unavailable_and_not_damaged(tmp_path: Path) -> None:
    with closing(Packs(tmp_path / "packs", 0, 0)) as packs:
        (location,) = packs.append([CHUNK])
        packs.reopen(location.pack)
        (pack,) = (tmp_path / "packs").iterdir()
        with Handle(_winapi.CreateFile(str(pack), _winapi.GENERIC_READ, 0, 0, 3, 0, 0)):
            # A chunk that is returned as unreadable would be marked as lost.
            with pytest.raises(UnavailableError, match="try later"):
                packs.read_all({CHUNK.id: location})
            assert not packs.missing_packs([location.pack])
            assert packs.sizes() == {location.pack: location.at + location.stored}
        assert packs.read_all({CHUNK.id: location}) == ({CHUNK.id: CHUNK}, set())
