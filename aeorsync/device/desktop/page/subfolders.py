"""Lists a folder's subfolders, one level at a time, and whether each is synced."""

import asyncio
import os
import re
from collections.abc import Iterator, Sequence
from contextlib import aclosing, suppress
from typing import Final

import msgspec

from aeorsync.client.asynchronous import AsyncClient
from aeorsync.client.model import DIRECTORY
from aeorsync.config.values import has_forbidden_character
from aeorsync.device.desktop.page import folders
from aeorsync.device.desktop.page.connections import Connections
from aeorsync.device.folder.disk.temp_names import PREFIX
from aeorsync.device.service.folder_list import ListedFolder
from aeorsync.device.service.selection import (
    compile_patterns,
    exclusion_pattern,
    is_excluded,
    later_paths,
    require_subfolder_path,
)
from aeorsync.errors import AeorError, NotFoundError
from aeorsync.runtime import blocking

MAX_LISTED: Final = 2000
_SERVER_TIMEOUT_S: Final = 10.0


class Subfolder(msgspec.Struct, frozen=True, kw_only=True):
    """A subfolder.

    Attributes:
        is_locked: Whether one of the user's own patterns excludes it.
        is_partial: Whether a folder inside it is deselected.
    """

    name: str
    is_synced: bool
    is_locked: bool
    is_partial: bool


class Subfolders(msgspec.Struct, frozen=True, kw_only=True):
    """The subfolders of one directory.

    Attributes:
        server_problem: Why the subfolders that only the server has are missing, if they are.
    """

    items: list[Subfolder]
    has_more: bool
    server_problem: str


async def list_subfolders(
    connections: Connections, folder: ListedFolder, relative: str
) -> Subfolders:
    """Return the subfolders of a directory that exist here or on the server, or are deselected."""
    settings = folders.require_settings(folder)
    moved = later_paths(settings, folder.status.status_record.deselected)
    exclude = (*settings.exclude, *map(exclusion_pattern, moved))
    if relative:
        require_subfolder_path(relative)
    names, problem = await blocking.run(_local_names, folder, relative), ""
    if not await blocking.run(folders.is_private, folder, relative):
        try:
            async with asyncio.timeout(_SERVER_TIMEOUT_S):
                names |= await _server_names(connections, folder, relative)
        except TimeoutError:
            problem = "the server did not respond in time"
        except AeorError as error:
            problem = error.message
    prefix = f"{relative}/" if relative else ""
    for path in _deselected_paths(exclude):
        if path.startswith(prefix):
            names.add(path.removeprefix(prefix).partition("/")[0])
    valid = sorted((x for x in names if x and not has_forbidden_character(x)), key=str.casefold)
    items = await blocking.run(_describe, exclude, prefix, valid[:MAX_LISTED])
    return Subfolders(items=items, has_more=len(valid) > MAX_LISTED, server_problem=problem)


def _local_names(folder: ListedFolder, relative: str) -> set[str]:
    with suppress(OSError), os.scandir(folder.local / relative) as entries:
        return {
            entry.name
            for entry in entries
            if entry.is_dir(follow_symlinks=False) and not entry.name.startswith(PREFIX)
        }
    return set()


async def _server_names(connections: Connections, folder: ListedFolder, relative: str) -> set[str]:
    connection = await connections.for_folder(folder)
    client = AsyncClient(connection.address, connection=connection, patience_s=0)
    names: set[str] = set()
    with suppress(NotFoundError):
        async with aclosing(client.list(folders.server_path(folder, relative))) as entries:
            async for entry in entries:  # folders come first
                if entry.entry_type != DIRECTORY or len(names) > MAX_LISTED:
                    break
                if entry.path != folders.server_path(folder):  # a home is not one of its shares
                    names.add(entry.name)
    return names


def _deselected_paths(exclude: Sequence[str]) -> Iterator[str]:
    """Yield the subfolders for which the list has an `exclusion_pattern`."""
    for pattern in exclude:
        path = re.sub(r"\\(.)", r"\1", pattern[1:-1])
        if exclusion_pattern(path) == pattern:
            yield path


def _describe(exclude: Sequence[str], prefix: str, names: Sequence[str]) -> list[Subfolder]:
    deselected = set(_deselected_paths(exclude))
    siblings = {exclusion_pattern(prefix + name) for name in names}
    current, others = (
        compile_patterns(exclude),
        compile_patterns([x for x in exclude if x not in siblings]),
    )
    return [
        Subfolder(
            name=name,
            is_synced=(is_synced := not is_excluded(current, prefix + name)),
            is_locked=not is_synced and is_excluded(others, prefix + name),
            is_partial=any(path.startswith(f"{prefix}{name}/") for path in deselected),
        )
        for name in names
    ]
