"""What ``add`` and ``status`` say about the storage of a folder follows from its measurement."""

import pytest

from aeorsync.cli.devices.shared_blocks import describe_added, render_storage
from aeorsync.device.folder.lending.measure import Sharing
from aeorsync.device.setup.shared_blocks import FolderStorage

GB = 10**9


@pytest.mark.parametrize(
    ("storage", "expected"),
    [
        (FolderStorage("/m", Sharing(GB, GB), is_working=True), "still working"),
        (FolderStorage("/m", Sharing(GB, 2 * GB)), "2.0 GB stored twice"),
        (FolderStorage("/m", Sharing()), "will share"),
        (FolderStorage("/m", reason="no response"), "could not be checked: no response"),
    ],
)
def test_add_claims_nothing_that_was_not_measured(storage: FolderStorage, expected: str) -> None:
    text = describe_added(storage)
    assert expected in text
    assert "These files are stored only once" not in text


def test_status_marks_sampled_sizes_and_fits_80_columns() -> None:
    sharing = Sharing(3000 * GB, 400 * GB, 2 * GB, is_exact=False)
    lines = [line.plain for line in render_storage(FolderStorage("/srv/My films", sharing))]
    assert lines[1:4] == [
        "    about 3.0 TB stored once",
        "    about 400.0 GB stored twice",
        "    2.0 GB in files too small to share space",
    ]
    assert lines[-1].strip() == "aeorsync add '/srv/My films'"
    assert max(map(len, lines)) <= 80


def test_status_raises_no_alarm_for_small_files() -> None:
    lines = list(render_storage(FolderStorage("/m", Sharing(small_bytes=GB))))
    assert not any(line.style or "aeorsync add" in line.plain for line in lines)
