"""Completes paths on a server for a shell; returns nothing if the server is slow.

Shells put a completed word into the command line as it is: of ``/a;reboot`` they would run the
second half. Others may have chosen the name, so only names without special characters are offered.
"""

import re
from contextlib import aclosing, suppress
from typing import Final

import typer

from aeorsync.cli.commands import argument
from aeorsync.cli.private.name_guard import require_no_private_names
from aeorsync.cli.server_options import ServerOptions
from aeorsync.config.settings import TargetNode
from aeorsync.core.paths import parse
from aeorsync.errors import AeorError
from aeorsync.runtime.loading import loading_modules

_COMPLETION_TIMEOUT_S: Final = 3.0
_MAX_SHOWN: Final = 200
_SHELL_SAFE_PATTERN: Final = re.compile(r"[\w/.,+@%=-]+")
CALLER_QUOTES_KEY: Final = "aeorsync.quotes"
"""A ``meta`` key of the context, set if the caller quotes completions itself."""


def is_safe_completion(text: str, context: typer.Context) -> bool:
    """Whether a text is safe to offer as a completion: one word, with no shell syntax."""
    return (
        text.isprintable()
        if CALLER_QUOTES_KEY in context.meta
        else bool(_SHELL_SAFE_PATTERN.fullmatch(text))
    )


def server_from_context(context: typer.Context) -> TargetNode:
    """Return the server that the options on the command line select, or the default."""
    given = context.params
    return ServerOptions(given.get("url"), given.get("key"), given.get("profile")).node


def path_argument(name: str, help_text: str) -> object:
    """Declare a positional argument that the shell completes with paths on the server."""
    return argument(name, help_text, autocompletion=complete_path)


def complete_path(context: typer.Context, incomplete: str) -> list[str]:
    """Return the paths that begin with the typed text."""
    folder, _, start = incomplete.rpartition("/")
    if not is_safe_completion(f"{incomplete}/", context):
        return []
    import asyncio  # noqa: PLC0415  # takes a while to load

    with suppress(AeorError, TimeoutError, OSError):
        require_no_private_names(f"{folder}/_", may_send=lambda _: False)
        found = _list_matching_names(context, parse(folder), start)
        names = asyncio.run(asyncio.wait_for(found, _COMPLETION_TIMEOUT_S))
        return [f"{folder}/{name}" for name in names]
    return []


async def _list_matching_names(context: typer.Context, folder: str, start: str) -> list[str]:
    """Return the first names in a folder that begin with ``start``, folders before files."""
    # Imported here because they load HTTP; the whole client would take a third longer.
    with loading_modules():
        from aeorsync.client.call import connect  # noqa: PLC0415
        from aeorsync.client.calls.reads import ReadCalls  # noqa: PLC0415
        from aeorsync.client.calls.trees import TreeCalls  # noqa: PLC0415
        from aeorsync.client.private.roots import PrivateRootFinder  # noqa: PLC0415
        from aeorsync.config.roaming import roaming_for  # noqa: PLC0415

    node = server_from_context(context)
    async with TreeCalls(
        connect(node.url, node.key, node.cluster_ca, roaming_for(node, "one")),
        _COMPLETION_TIMEOUT_S,
    ) as client:
        found: list[str] = []
        if await PrivateRootFinder(client.with_same_connection(ReadCalls)).containing_root(
            folder, is_folder=True
        ):
            return found  # what was typed is a private name
        # Names that begin with `start` stand together, after `start` without its last letter.
        async with aclosing(client.list(folder, after=start[:-1])) as entries:
            async for entry in entries:
                if entry.name.startswith(start) and is_safe_completion(entry.name, context):
                    found.append(entry.name + ("/" if entry.is_folder else ""))
                if len(found) == _MAX_SHOWN or entry.name[: len(start)] > start:
                    break
        return sorted(found, key=lambda name: (not name.endswith("/"), name.casefold()))
