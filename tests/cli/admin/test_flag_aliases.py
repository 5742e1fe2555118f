"""A flag that was renamed has the same effect under its earlier name."""

import pytest

from aeorsync.cli.shell.session import resolve_command_context


@pytest.mark.parametrize(
    ("words", "parameter", "value"),
    [
        ("keys revoke guest --with-descendants", "with_descendants", True),
        ("keys revoke guest --with-made", "with_descendants", True),
        ("share /inbox --upload", "upload", True),
        ("share /inbox --hand-in", "upload", True),
        ("share /inbox --quota 2GB", "quota", "2GB"),
        ("share /inbox --space 2GB", "quota", "2GB"),
    ],
)
def test_current_and_earlier_flag_names_set_the_same_parameter(
    words: str, parameter: str, value: object
) -> None:
    context, arguments = resolve_command_context(words.split())
    parsed = context.command.make_context(context.info_name, arguments, parent=context.parent)
    assert parsed.params[parameter] == value
