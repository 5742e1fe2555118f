"""A manual merge keeps the encoding, line endings, final newline and byte order mark."""

from itertools import product

import pytest
from playwright.sync_api import Page

LINES = ["Größe; Preis", "Lavendel; 2,90", "Salbei; 3,20", "Minze; 1,10"]
MERGE_SCRIPT = """async ([base, left, right]) => {
  const { bytesToText, textToBytes } = await import("/console/js/conflicts/encodings.js");
  const { computeHunks, joinChosenLines } = await import("/console/js/conflicts/hunks.js");
  const read = (bytes) => bytesToText(Uint8Array.from(bytes));
  const texts = [left, right, base].map(read);
  const hunks = computeHunks(...texts);
  if (hunks.some(({ isSame, editor }) => !isSame && !editor)) return null;
  const picks = new Map(hunks.map((hunk) => [hunk, hunk.editor]));
  return [...textToBytes(joinChosenLines(hunks, picks, ...texts))];
}"""


def merge_in_browser(page: Page, base: bytes, left: bytes, right: bytes) -> bytes | None:
    """Choose the side that changed each hunk. Return None if both sides changed one."""
    found = page.evaluate(MERGE_SCRIPT, [list(text) for text in (base, left, right)])
    return None if found is None else bytes(found)


def sample_text(*changed: int, end: str = "\n", last: bool = True) -> str:
    """Return the sample text with the given lines changed."""
    lines = [line + "!" * (at in changed) for at, line in enumerate(LINES)]
    return end.join(lines) + end * last


@pytest.mark.parametrize("charset", ["utf-8", "utf-8-sig", "cp1252", "utf-16"])
def test_merge_preserves_encoding_and_line_endings(page: Page, charset: str) -> None:
    for end, last in product(("\n", "\r\n", "\r"), (True, False)):
        base, left, right, both = (
            sample_text(*changed, end=end, last=last).encode(charset)
            for changed in ((), (0,), (3,), (0, 3))
        )
        assert merge_in_browser(page, base, left, right) == both


def test_utf_16_without_a_mark_is_not_compared_as_text(page: Page) -> None:
    script = """async (bytes) => {
      const { bytesToText } = await import("/console/js/conflicts/encodings.js");
      return bytesToText(Uint8Array.from(bytes));
    }"""
    assert page.evaluate(script, list(sample_text().encode("utf-16-le"))) is None


def test_merge_keeps_an_encoding_and_line_ending_change_made_on_one_side(page: Page) -> None:
    base = sample_text().encode()
    windows = sample_text(0, end="\r\n").encode("utf-8-sig")
    both = sample_text(0, 3, end="\r\n").encode("utf-8-sig")
    assert merge_in_browser(page, base, windows, sample_text(3).encode()) == both
    assert merge_in_browser(page, base, sample_text(3).encode(), windows) == both


def test_merge_preserves_mixed_line_endings(page: Page) -> None:
    base = b"a\nb\r\nc\nd\n"
    assert merge_in_browser(page, base, b"A\nb\r\nc\nd\n", b"a\nb\r\nc\nD\n") == b"A\nb\r\nc\nD\n"


def test_no_side_is_suggested_for_overlapping_or_adjacent_changes(page: Page) -> None:
    assert merge_in_browser(page, b"a\nb\n", b"x\nb\n", b"y\nb\n") is None
    assert merge_in_browser(page, b"a\nb\n", b"A\nb\n", b"a\nB\n") is None
    assert merge_in_browser(page, b"a\n", b"a\nx\n", b"a\ny\n") is None
