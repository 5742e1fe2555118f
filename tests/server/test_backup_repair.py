"""A repair from the backup takes time in proportion to what was lost."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.node.server import backup_repair
from aeorsync.node.storage.backup.state import BackupState, write_state
from tests.support.storage.backups import back_up, collect, opened, write_files
from tests.support.storage.repositories import put
from tests.support.timing.clock import FakeClock


@pytest.mark.usefixtures("real_time")
async def test_many_runs_look_up_each_lost_chunk_only_a_few_times(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    contents = {f"/{number}": b"file %d" % number for number in range(20)}
    data = write_files(tmp_path / "data", contents)
    back_up(data, tmp_path / "usb")
    write_state(data, BackupState(str(tmp_path / "usb")))
    newer = [b"not in the backup %d" % number for number in range(10)]
    lost = {chunk_id(content) for content in (*contents.values(), *newer)}

    async def run_here(_module: str, *arguments: str) -> None:
        backup_repair._extract_chunks(*map(Path, arguments))

    monkeypatch.setattr(backup_repair, "run_child", run_here)
    monkeypatch.setattr(backup_repair, "_MAX_BYTES_PER_RUN", 1)
    monkeypatch.setattr(backup_repair, "_MAX_CHUNKS_PER_RUN", 3)
    with opened(data) as repository:
        for number, content in enumerate(newer):
            put(repository, f"/new {number}", content)
        collect(repository, *contents.values(), *newer)
        repository.store.quarantine(lost)
        looked_up = list[bytes]()
        missing = repository.store.missing
        monkeypatch.setattr(
            repository.store, "missing", lambda ids: looked_up.extend(ids) or missing(ids)
        )
        damage = SimpleNamespace(find=lambda *_: {})
        node = SimpleNamespace(
            repository=repository, wall=FakeClock(), feature_state=lambda _: damage
        )
        await backup_repair.BackupRepair(node, data).repair()  # type: ignore[arg-type]
        assert missing(lost) == set(map(chunk_id, newer))
        assert len(looked_up) <= 6 * len(lost)
