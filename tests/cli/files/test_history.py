"""The output of ``aeorsync history``."""

from aeorsync.cli.files import history


def test_a_history_without_versions_names_the_snapshots_that_may_have_some() -> None:
    reply = {"path": "docs", "history": [], "unavailable": ["monday"]}
    assert str([*history.history_lines(reply, 200)][-1]).endswith("this node yet: monday")
