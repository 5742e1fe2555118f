"""Read permissions stored at the end of the media type."""

import pytest

from aeorsync.core import modes


@pytest.mark.parametrize(
    ("mode", "kept", "copy"),
    [
        (0o644, "text/plain", 0o664),
        (0o755, "text/plain", 0o664),
        (0o640, "text/plain;mode=640", 0o660),
        (0o600, "text/plain;mode=600", 0o600),
        (0o604, "text/plain;mode=604", 0o604),
        (0o711, "text/plain;mode=600", 0o600),
    ],
)
def test_copy_is_no_more_readable_than_the_original(mode: int, kept: str, copy: int) -> None:
    closed = modes.missing_read_bits(mode)
    assert modes.restrict_read_bits("text/plain", closed) == kept
    assert modes.media_type(kept) == "text/plain"
    assert modes.restricted_read_bits(kept) == closed
    assert modes.restrict_mode(0o664, closed) == copy


def test_write_without_a_mode_does_not_widen_permissions() -> None:
    assert modes.restrict_read_bits("text/plain;mode=640", 0) == "text/plain;mode=640"
    assert modes.restrict_read_bits("text/plain;mode=640", 0o040) == "text/plain;mode=600"
    assert modes.restrict_read_bits("", 0o044) == ";mode=600"
    assert len(modes.restrict_read_bits("x" * 255, 0o044)) <= 255


@pytest.mark.parametrize("other", ["", "text/plain;mode=664", "a;mode=777", "a;mode=", "mode=600"])
def test_media_types_without_a_mode_are_unchanged(other: str) -> None:
    assert modes.restricted_read_bits(other) == 0
    assert modes.media_type(other) == other


@pytest.mark.parametrize(
    ("written", "previous", "kept", "exact"),
    [
        ("a", "b", "a", "a"),
        ("a;mode=600", "b", "a;mode=600", "a;mode=600"),
        ("a", "b;mode=600", "a;mode=600", "a;mode=644"),
        ("a;mode=640", "b;mode=600", "a;mode=600", "a;mode=640"),
        ("a;mode=644", "b;mode=600", "a;mode=600", "a;mode=644"),
        ("a", "b;mode=644", "a;mode=644", "a;mode=644"),
    ],
)
def test_only_an_exact_mode_can_widen_permissions(
    written: str, previous: str, kept: str, exact: str
) -> None:
    assert modes.inherit_restrictions(written, previous) == kept
    assert modes.inherit_restrictions(written, previous, is_exact=True) == exact
    assert modes.media_type(exact) == "a"
