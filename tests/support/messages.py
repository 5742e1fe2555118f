"""Checks the facts in a message without depending on its wording."""


def assert_mentions(message: str | bytes, *facts: str) -> None:
    """Assert that a message contains each fact, in any order and however its lines are wrapped.

    A fact is a path, a number, an advised command, or the term that tells this message from the
    others that the test could get.
    """
    __tracebackhide__ = True
    text = " ".join((message.decode() if isinstance(message, bytes) else message).split())
    missing = [fact for fact in facts if fact not in text]
    assert not missing, f"{missing} not in: {text}"
