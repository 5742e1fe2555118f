"""`aeorsync mount` rejects wrong arguments, and says what to use where it cannot mount."""

from pathlib import Path

import pytest

from aeorsync.config.values import Exit
from aeorsync.system import fuse
from aeorsync.system.macos import fuse as unsupported
from tests.support.commands.in_process import Call
from tests.support.loopback.ports import REFUSING_URL


@pytest.mark.parametrize(
    "line",
    [
        "URL",
        "DIR URL",
        "URL DIR DIR",
        "URL DIR --cache-size much",
        "URL DIR --at yesterday --snapshot monday",
        "URL DIR --at yesterday --max-delete 5",
        "URL DIR --delete-local",
        "URL DIR --at yesterday --service",
        "URL DIR --at yesterday --write-group 1",
        "URL DIR --private --allow-other",
        "URL DIR --private --write-group 1",
        "URL DIR --write-group no-such-group",
        "URL DIR --service --key only-on-this-line",
        "status DIR --allow-other",
        "pin",
        "pin DIR",
        "pin DIR --cache-size 1G",
        "status DIR DIR",
        "release DIR --discard-unsent",
        "release DIR --withheld --delete-local",
        "restore",
        "forget DIR",
    ],
)
def test_wrong_arguments_are_a_usage_error_and_create_nothing(
    aeorsync: Call, tmp_path: Path, line: str
) -> None:
    values = {"URL": f"{REFUSING_URL}/docs", "DIR": str(tmp_path / "mount")}
    aeorsync("mount", *(values.get(word, word) for word in line.split()), code=Exit.USAGE)
    assert not (tmp_path / "mount").exists()


def test_on_another_system_mount_says_what_to_use_instead(
    aeorsync: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fuse, "require_support", unsupported.require_support)
    done = aeorsync("mount", f"{REFUSING_URL}/docs", tmp_path / "mount", code=Exit.CONFIG)
    assert "WebDAV" in done.err
    assert not (tmp_path / "mount").exists()
