"""Concurrent downloads cannot both take names that differ only in case."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock, patch

from aeorsync.client.calls.downloads import PartialDownload
from aeorsync.system import files


def test_downloads_get_their_final_names_one_at_a_time(tmp_path: Path) -> None:
    def rename(*arguments: object) -> int:
        with suppress(threading.BrokenBarrierError):
            overlaps.append(both_renaming.wait(0.5))
        return real_rename(*arguments)

    def download(name: str) -> None:
        entry = Mock(mode=None, content_hash="", etag="", size=0, executable=False, mtime_ns=None)
        with PartialDownload(tmp_path / name, entry, overwrite=True) as part:
            part.finish()

    both_renaming, overlaps, real_rename = threading.Barrier(2), [], files.rename_no_replace
    with patch.object(files, "rename_no_replace", rename), ThreadPoolExecutor(2) as pool:
        list(pool.map(download, "ab"))
    assert (sorted(path.name for path in tmp_path.iterdir()), overlaps) == (["a", "b"], [])
