"""Commands ask for a passphrase at the terminal, once, and do not show it."""

import shlex

from aeorsync import Client
from tests.nodes.conftest import COMMAND
from tests.support.terminal import Terminal


def test_it_is_asked_for_while_a_file_comes_through_standard_input(node, environment):
    with Client(node.url, node.key) as client:
        client.make_private("/diary", passphrase="open sesame")
        line = f"echo text | {shlex.join(COMMAND)} put - /diary/a"
        with Terminal(["sh", "-c", line], environment) as terminal:
            terminal.await_text("Passphrase of /diary (not shown): ", 120)
            terminal.type("open sesame\n")
            terminal.await_text("1 file stored", 120)
            assert "sesame" not in terminal._seen
        assert client.private("/diary", passphrase="open sesame").read("/diary/a") == b"text\n"
