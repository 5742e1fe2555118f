"""The library exports every type that it uses, and its two clients have the same methods."""

import inspect
from typing import get_args, get_type_hints

import msgspec

import aeorsync
from aeorsync.client import AsyncClient, Client


def public(kind: type) -> set[str]:
    return {name for name in dir(kind) if not name.startswith("_")}


def test_blocking_and_async_clients_have_the_same_methods() -> None:
    plumbing = {"is_private", "open_with_retries", "sleep_backoff", "with_same_connection"}
    assert public(AsyncClient) - plumbing == public(Client)
    for name in public(Client) - {"address", "close", "private"}:
        ours, theirs = getattr(Client, name), getattr(AsyncClient, name)
        assert ours.__doc__ == theirs.__doc__
        assert inspect.signature(ours) == inspect.signature(theirs)
    assert [name for name in public(Client) if not getattr(Client, name).__doc__] == []


def _types(hint: object) -> set[type]:
    """Return this package's types in an annotation, including the types of their fields."""
    found = {one for inner in get_args(hint) for one in _types(inner)}
    if isinstance(hint, type) and hint.__module__.startswith("aeorsync"):
        found.add(hint)
        if issubclass(hint, msgspec.Struct):
            found |= {one for field in get_type_hints(hint).values() for one in _types(field)}
    return found


def test_all_parameter_and_return_types_are_exported_from_aeorsync() -> None:
    plumbing = {"with_same_connection", "open_with_retries", "sleep_backoff"}
    calls = [call for name, call in inspect.getmembers(AsyncClient, callable) if name[0] != "_"]
    used = {
        one.__name__
        for call in calls
        if call.__name__ not in plumbing
        for hint in get_type_hints(
            call, localns={"AsyncPrivateFolder": aeorsync.AsyncPrivateFolder}
        ).values()
        for one in _types(hint)
    }
    assert used - set(aeorsync.__all__) == set()
    assert [name for name in aeorsync.__all__ if getattr(aeorsync, name, None) is None] == []


def test_every_call_about_paths_takes_a_fork_and_a_consistency() -> None:
    def taking(argument: str) -> set[str]:
        calls = [one for one in inspect.getmembers(AsyncClient, callable) if one[0][0] != "_"]
        return {name for name, call in calls if argument in inspect.signature(call).parameters}

    in_forks = """
        stat exists open read get put list walk search query mkdir link delete move copy patch
    """
    everywhere = """
        trash undelete history restore conflicts conflict resolve keep_both discard_version
        undo_resolve
        snapshots snapshot forks fork promote abandon keys make_key share revoke_key commit
    """
    assert set(in_forks.split()) <= taking("fork")
    assert set((in_forks + everywhere).split()) <= taking("consistency")
