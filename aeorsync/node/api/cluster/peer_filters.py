"""Extends the filters of a peer connection with the paths where their data is stored.

Those paths are the store of a private folder and other Unicode forms of a name
(`core.equivalent_paths`). They are written into the filters because the peer also applies the
filters.
"""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from aeorsync.core.equivalent_paths import private_store_path, unicode_spellings
from aeorsync.core.globs import escape, is_literal_path, literal_prefix
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.private_folders import has_private_store
from aeorsync.node.storage.tree.views import View
from aeorsync.wire.peers import PeerSettings


def with_stored_paths[T: PeerSettings](repository: Repository, settings: T) -> T:
    """Return the settings of a peer connection with extended filters. Blocking."""
    stated = {"sync_paths": settings.sync_paths, "excludes": settings.excludes}
    with repository.view() as view:
        globs = {name: _extend_globs(view, one) for name, one in stated.items() if one}
    return replace(settings, **globs)


def _extend_globs(view: View, globs: Sequence[str]) -> list[str]:
    others = dict.fromkeys(other for glob in globs for other in _equivalent_globs(view, glob))
    return [*globs, *(other for other in others if other not in globs)]


def _equivalent_globs(view: View, glob: str) -> Iterator[str]:
    """Yield further globs for a glob that names a path, or everything in a folder."""
    if not is_literal_path(glob.removesuffix("/**")):
        return
    stated = literal_prefix(glob)
    for path in unicode_spellings(stated):
        if path != stated and (view.visible_at(path) is not None or view.is_folder(path)):
            yield escape(path) + ("/**" if glob.endswith("/**") else "")
        if has_private_store(view, path):
            yield escape(private_store_path(path))
