"""Whoever uses a server's root key has the same name everywhere."""

import pytest

from aeorsync.cli.output.text import author_name
from aeorsync.wire.authors import device_name
from aeorsync.wire.conflicts import Author


@pytest.mark.parametrize("label", ["root", "root on nas"])
def test_a_conflict_copy_names_the_root_key_with_its_server(label: str) -> None:
    assert device_name(Author(username="root", label=label, key_id="1"), "nas") == "root on nas"


@pytest.mark.parametrize(
    ("username", "label", "shown"),
    [
        ("root", "root", "root"),
        ("root", "root on nas", "root on nas"),
        ("root", "laptop", "root (laptop)"),
        ("eve", "root on nas", "eve (root on nas)"),
    ],
)
def test_commands_name_the_root_key_by_its_label(username: str, label: str, shown: str) -> None:
    assert author_name(username, label, "1") == shown
