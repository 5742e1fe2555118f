"""Notes merge the everyday edits of two people, but not inside their code and tables."""

import codecs

import pytest

from aeorsync.core.text_merge import Refusal, merge_texts

FORMS = {
    "plain": str.encode,
    "no final newline": lambda text: text.removesuffix("\n").encode(),
    "windows": lambda text: codecs.BOM_UTF8 + text.replace("\n", "\r\n").encode(),
    "utf-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
}


@pytest.fixture(params=FORMS)
def check(request):
    """Assert the outcome of a merge, in each form in which editors save a note."""
    encode = FORMS[request.param]

    def check(ancestor, one, other, expected, path="note.md"):
        old = None if ancestor is None else encode(ancestor)
        for sides in ((one, other), (other, one)):
            result = merge_texts(old, [*map(encode, sides)], path=path)
            assert result == (expected if isinstance(expected, Refusal) else encode(expected))

    return check


@pytest.mark.parametrize(
    ("one", "other", "both"),
    [
        ("- tea\n", "- eggs\n", "- eggs\n- tea\n"),
        ("- eggs\n- salt\n", "- tea\n- salt\n", "- eggs\n- salt\n- tea\n"),
        ("call\n", "call\nwrite\n", "call\nwrite\n"),
        ("- eggs\n", "  - oat\n", "  - oat\n- eggs\n"),
        ("- tea\n", "## Tools\n- saw\n", "- tea\n## Tools\n- saw\n"),
        ("- tea\n", "\nThanks.\n", "- tea\n\nThanks.\n"),
        ("\nAda was here.\n", "\nBob too.\n", "\nAda was here.\n\nBob too.\n"),
        ("\n## May\n\nRain.\n", "\n## May\n\nSun.\n", "\n## May\n\nRain.\n\nSun.\n"),
        ("\n# A\n- done\n", "\n# B\n- done\n", "\n# A\n- done\n\n# B\n- done\n"),
        ("\n```\na\n```\n", "\n```\nb\n```\n", "\n```\na\n```\n\n```\nb\n```\n"),
    ],
)
@pytest.mark.parametrize("rest", ["", "\n## Later\n"])
def test_insertions_at_the_same_place_are_both_kept(check, one, other, both, rest):
    check(*(f"# List\n\n- milk\n{new}{rest}" for new in ("", one, other, both)))


def test_a_ticked_item_merges_with_appended_items(check):
    check("- [ ] a\n", "- [x] a\n- [ ] b\n", "- [ ] a\n- [ ] c\n", "- [x] a\n- [ ] b\n- [ ] c\n")


@pytest.mark.parametrize(
    ("form", "old", "earlier", "later"),
    [
        ("---\nmodified: {}\n---\n", "2026-05-01", "2026-05-02 23:00", "2026-05-03"),
        ("---\nup: {}\n---\n", "", "2026-05-02T12:00:00+02:00", '"2026-05-02T11:00:00Z"'),
        ("---\nup: {}\n---\n", "x", "Monday, May 4th 2026, 9:05:00 am", "May 4 2026 1:00 pm"),
        ("+++\nlastmod = {}\n+++\n", "2027-01-01", "2026-05-02", "2026-05-03"),
        ("#+date: {}\n", "[2026-05-01 Fri]", "[2026-05-02 Sat 09:00]", "[2026-05-02 Sat 10:00]"),
    ],
)
def test_two_changes_of_a_date_field_keep_the_later_date(check, form, old, earlier, later):
    bodies = ("a\nb\n", "A\nb\n", "a\nB\n", "A\nB\n")
    dates = (old, earlier, later, later)
    check(*(form.format(date) + body for date, body in zip(dates, bodies, strict=True)))


def test_a_date_field_that_both_sides_add_appears_once(check):
    fields = ("", "up: 2026-05-02\n", "up: 2026-05-03\n", "up: 2026-05-03\n")
    check(*(f"---\ntitle: x\n{field}---\n" for field in fields))


@pytest.mark.parametrize(
    ("form", "one", "other"),
    [
        ("---\nup: {}\n---\n", "05/06/2026", "06/05/2026"),
        ("---\nup: {}\n---\n", "2026-05-02 10:00", "2026-05-02 10:00Z"),
        ("---\nup: {}\n---\n", "2026-05-02", "2026-13-45"),
        ("---\ntitle: {}\n---\n", "2026-05-02 plan", "2026-05-03 plan"),
        ("text\n\ndue: {}\n", "2026-05-02", "2026-05-03"),
    ],
)
def test_other_changes_of_one_field_stay_in_conflict(check, form, one, other):
    check(*map(form.format, ("2026-05-01", one, other)), Refusal.OVERLAP)


def test_front_matter_gains_list_items_but_no_repeated_key(check):
    note = "---\ntags:\n  - a\n{}---\n".format
    check(note(""), note("  - b\n"), note("  - c\n"), note("  - b\n  - c\n"))
    check(note(""), note("by: Ada\n"), note("by: Bob\n"), Refusal.INVALID_FORMAT)


@pytest.mark.parametrize(
    ("path", "form", "row"),
    [
        ("a.md", "```py\nx = 1\n{}```\n", "y = {}\n"),
        ("a.md", "- step\n\n      ~~~\n      x\n{}      ~~~\n", "      {}\n"),
        ("a.md", "> ```\n> x\n{}> ```\n", "> {}\n"),
        ("a.md", "text\n\n| a | b |\n|---|---|\n| 1 | 2 |\n{}", "| {} | 0 |\n"),
        ("a.md", "a | b\n--|--\n1 | 2\n{}\ntext\n", "{} | 0\n"),
        ("a.org", "#+BEGIN_SRC sh\nls\n{}#+END_SRC\n", "cd {}\n"),
        ("a.org", "| a | b |\n{}", "| {} | 0 |\n"),
        ("a.txt", "item\tamount\nrent\t900\n{}", "{}\t0\n"),
        ("a.txt", "item;amount\nrent;900\n{}", "{};0\n"),
    ],
)
def test_insertions_at_the_same_place_in_code_or_a_table_stay_in_conflict(check, path, form, row):
    check(*map(form.format, ("", row.format(3), row.format(4))), Refusal.OVERLAP, path)


def test_a_new_column_does_not_merge_with_a_new_row(check):
    table = "| a | b |\n|---|---|\n| 1 | 2 |\n"
    wider = table.replace("|\n", "| - |\n")
    check(table, wider, table + "| 3 | 4 |\n", Refusal.OVERLAP)


def test_a_new_row_merges_with_a_new_paragraph_below_the_table(check):
    table, row, text = "| a | b |\n|---|---|\n", "| 1 | 2 |\n", "\nSee above.\n"
    check(table, table + row, table + text, table + row + text)


def test_fenced_code_gains_no_repeated_key(check):
    note = '```json\n{{\n{}"a": 1,\n"b": 2,\n{}"c": 3\n}}\n```\n'.format
    check(note("", ""), note('"k": 1,\n', ""), note("", '"k": 2,\n'), Refusal.INVALID_FORMAT)


def test_new_files_merge_if_one_only_adds_lines(check):
    note = "---\ncreated: 2026-05-04 {}\n---\n# Tasks\n{}\n# Notes\n".format
    check(None, note("08:00", "- dig\n"), note("09:00", ""), note("09:00", "- dig\n"))
    check(None, note("08:00", "- dig\n"), note("08:00", "- sow\n"), Refusal.NO_ANCESTOR)
    check(None, "a\n", "a\nb\n", Refusal.NO_ANCESTOR, "main.py")
