"""Builds the error message for an unknown field, parameter or setting name."""

from collections.abc import Iterable


def unknown_name_message(kind: str, name: str, known: Iterable[str]) -> str:
    """Return a message that a name is unknown, suggesting the closest known name.

    ``kind`` is the kind of name, such as ``field``. Nested names use dots, in ``known`` too.
    """
    names = list(known)
    close = closest_name(name, names)
    if close is not None:
        hint = f"did you mean {close!r}?"
    else:
        hint = f"known are {', '.join(names)}" if names else f"there is no {kind} at all here"
    return f"there is no {kind} {name!r:.80}; {hint}"


def closest_name(name: str, names: Iterable[str]) -> str | None:
    """Return the known name closest to ``name``: by the whole name, else by its last part."""
    import difflib  # noqa: PLC0415  # slow import, and rarely needed

    given = name.lower()
    for whole, part in ((given, str), (given.rpartition(".")[2], _last_component)):
        by_part = {part(one).lower(): one for one in names}
        found = difflib.get_close_matches(whole, list(by_part), 1)
        found += [one for one in by_part if len(whole) > 2 and whole in one]  # noqa: PLR2004  # letters
        if found:
            return by_part[found[0]]
    return None


def _last_component(name: str) -> str:
    return name.rpartition(".")[2]
