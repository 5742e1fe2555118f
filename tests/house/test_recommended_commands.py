"""The commands that messages recommend exist, take the options shown, and quote their paths."""

import re

from tests.support.commands.catalog import all_recommended, commands_in, texts, unknown


def problems(line: str) -> list[str]:
    return unknown(line) + re.findall("<unquoted>", line)


def test_a_wrong_command_a_wrong_option_and_an_unquoted_path_are_noticed() -> None:
    source = """
f"see aeorsync key list; only aeorsync reads it"
f"To undo it: aeorsync restore {shlex.quote(path)} --before {time}. Or use --other"
f"aeorsync rm -r {root}"
shlex.join(["aeorsync", "sync", "--forget", path])
"""
    found = [problems(line) for text in texts(source) for line in commands_in(text)]
    assert sorted(found) == [["--before"], ["--forget"], ["<unquoted>"], ["key", "list"]]


def test_messages_recommend_only_commands_that_can_be_run_as_printed() -> None:
    lines = all_recommended()
    assert len(lines) > 100
    assert [(*one, problems(one[1])) for one in lines if problems(one[1])] == []
