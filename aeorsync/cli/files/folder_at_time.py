"""Reconstructs a folder's contents at an earlier time, for ``aeorsync get --at``."""

from collections.abc import Callable

from aeorsync.cli.private.opening import as_private_client
from aeorsync.client.base import BaseClient
from aeorsync.client.folder_at_time import FolderAtTime
from aeorsync.core.private.layout import SUFFIX
from aeorsync.core.versions import Kind
from aeorsync.device.folder.model.entry_state import to_remote_state
from aeorsync.device.folder.model.remote import RemoteScope, RemoteState


async def rewind_listing(
    earlier: FolderAtTime,
    client: BaseClient,
    scope: RemoteScope,
    found: dict[str, RemoteState],
    problems: list[tuple[str, str]],
) -> dict[str, tuple[str, str]]:
    """Change the current listing ``found`` into the listing of the earlier time.

    Returns the path and version id from which to read each earlier file, by its path. The paths
    that cannot be fetched are added to ``problems``, each with the reason.
    """
    sources: dict[str, tuple[str, str]] = {}
    # The listing may include changes made since the first request.
    await earlier.fetch_differences(client)
    strip_mark: Callable[[str], str] = str
    if as_private_client(client):
        from aeorsync.core.private.seals import strip_mark  # noqa: PLC0415  # loads the ciphers
    for listed, state in found.items():
        if state.version:
            path = scope.absolute(listed)
            sources[path] = path, strip_mark(state.version)
    for path in earlier.unknown:
        if (inside := scope.relative(path) or "") in found:
            del found[inside]
            problems.append((path, "its version from that time is not kept; it was not fetched"))
    for root in earlier.private:
        store = f"{scope.relative(root)}{SUFFIX}/"
        for sealed in [one for one in found if f"{one}/".startswith(store)]:
            del found[sealed]
        problems.append((root, "it is private, so it was not fetched; fetch it separately"))
    for path, change in earlier.changes.items():
        inside = scope.relative(path) or ""
        if not inside:
            continue
        if change.version is None:
            found.pop(inside, None)
        elif change.kind == "directory":
            found[inside] = RemoteState(Kind.DIRECTORY)
        else:
            source = change.was_at or path, change.version
            found[inside] = to_remote_state(await client.stat(source[0], version=source[1]))
            sources[path] = source
    return sources
