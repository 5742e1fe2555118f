"""Node names are short and printable, and duplicate names are disambiguated."""

import pytest

from aeorsync.core.labels import MAX_LABEL, is_label, unique_names


@pytest.mark.parametrize(
    ("text", "is_good"),
    [
        ("", True),
        ("Zoë's NAS", True),
        ("x" * MAX_LABEL, True),
        ("x" * 256, False),
        ("a\nb", False),
    ],
)
def test_a_name_is_one_short_line(text: str, *, is_good: bool) -> None:
    assert is_label(text) == is_good


def test_duplicate_node_names_get_a_suffix_except_for_the_first_node() -> None:
    assert unique_names([(11111, "a"), (21111, "a"), (5, "b")]) == {
        11111: "a",
        21111: "a-1111",
        5: "b",
    }
    # Display names are unique, whatever names users choose.
    shown = unique_names([(1, "a"), (2, "a-2"), (72, "a"), (92, "a-72"), (992, "a")])
    assert len(set(shown.values())) == len(shown)
