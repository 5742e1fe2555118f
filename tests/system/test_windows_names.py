"""The rules for file names on Windows, which every system can check."""

import pytest

from aeorsync.system.windows.names import name_error


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        *((f"a{character}b", f"it contains {character}") for character in '<>:"|?*\\/'),
        ("a\tb", "it contains a control character"),
        ("..", "it ends in a dot"),
        ("notes ", "it ends in a space"),
        ("nul", "NUL is the name of a device"),
        ("con .tar.gz", "CON is the name of a device"),
        ("COM¹.txt", "COM¹ is the name of a device"),
        ("😀" * 128, "it is longer than 255 characters"),
    ],
)
def test_a_name_that_windows_cannot_hold_has_a_reason(name: str, reason: str) -> None:
    assert name_error(name) == reason


@pytest.mark.parametrize("name", [".git", " a", "console.txt", "COM10", "a.nul", "A~1", "ü" * 255])
def test_an_unusual_name_that_windows_can_hold_is_accepted(name: str) -> None:
    assert name_error(name) is None
