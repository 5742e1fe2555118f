"""Keeps the library and the protocol importable under the names that earlier releases used.

New programs import everything from `aeorsync`. Modules that only the server or the command line
uses are internal, and have no entries here.
"""

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, Final

_MOVED: Final = {
    "aeorsync.client.calling": "aeorsync.client.call",
    "aeorsync.client.conflicts": "aeorsync.client.calls.conflicts",
    "aeorsync.client.getting": "aeorsync.client.calls.downloads",
    "aeorsync.client.keeping": "aeorsync.client.folder_client",
    "aeorsync.client.keyring": "aeorsync.client.calls.keys",
    "aeorsync.client.listening": "aeorsync.client.calls.events",
    "aeorsync.client.nodes": "aeorsync.client.calls.server",
    "aeorsync.client.private.notes": "aeorsync.client.private.deletion_records",
    "aeorsync.client.reading": "aeorsync.client.calls.reads",
    "aeorsync.client.syncing": "aeorsync.client.calls.sync",
    "aeorsync.client.trees": "aeorsync.client.calls.trees",
    "aeorsync.client.uploading": "aeorsync.client.calls.uploads",
    "aeorsync.client.versions": "aeorsync.client.calls.snapshots",
    "aeorsync.client.writing": "aeorsync.client.calls.writes",
    "aeorsync.core.chunking": "aeorsync.core.chunks.chunking",
    "aeorsync.wire.cluster_port": "aeorsync.adapters.dnsplane.messages",
    "aeorsync.wire.encoding": "aeorsync.wire.compression",
    "aeorsync.wire.links": "aeorsync.wire.peers",
    "aeorsync.wire.nodes": "aeorsync.wire.tree_nodes",
    "aeorsync.wire.offers": "aeorsync.wire.push",
    "aeorsync.wire.peer_events": "aeorsync.wire.peers",
    "aeorsync.wire.protocol": "aeorsync.wire.sync",
    "aeorsync.wire.recipes": "aeorsync.wire.deltas",
    "aeorsync.wire.terms": "aeorsync.wire.peers",
}
"""Maps the former path of a module to its current path."""
_RENAMED: Final = {
    "aeorsync.client.call": {
        "LAST_PAUSE_S": "MAX_PAUSE_S",
        "LONG_S": "LONG_TIMEOUT_S",
        "MAX_ANSWER": "MAX_RESPONSE_SIZE",
        "Pauses": "Backoff",
        "place": "url_path",
        "print_query": "format_query",
        "wish_for": "consistency_headers",
        "wish_for_one": "call_consistency_headers",
    },
    "aeorsync.client.calls.changes": {
        "pages": "diff_pages",
    },
    "aeorsync.client.calls.chunk_frames": {
        "Along": "ChunkProducer",
        "MAX_SENT": "MAX_BATCH_SIZE",
        "each": "iterate_async",
        "flowing": "stream_body",
        "lumps": "coalesce",
    },
    "aeorsync.client.calls.downloading": {
        "GetCalls": "DownloadCalls",
        "Partial": "PartialDownload",
    },
    "aeorsync.client.calls.events": {
        "SILENCE_S": "IDLE_TIMEOUT_S",
    },
    "aeorsync.client.calls.reading": {
        "entry_of": "entry_from_headers",
        "missing": "explain_not_found",
    },
    "aeorsync.client.calls.sources": {
        "opened": "open_source",
    },
    "aeorsync.client.calls.syncing": {
        "MAX_ASKED": "MAX_SEEN_VERSIONS",
        "MAX_SENT": "MAX_BATCH_SIZE",
    },
    "aeorsync.client.calls.trees": {
        "MAX_COUNTED": "MAX_OFFSET_PAGE_ROWS",
    },
    "aeorsync.client.calls.uploading": {
        "Cutter": "ChunkBatcher",
        "Taker": "ChunkTarget",
        "plain_of": "uncompressed_bytes",
        "squeezed": "pack_all",
    },
    "aeorsync.client.calls.writing": {
        "Local": "LocalFile",
        "Wish": "WriteOptions",
    },
    "aeorsync.client.past": {
        "versions_of": "merge_versions",
    },
    "aeorsync.client.private.deletion_records": {
        "DeletionNotes": "DeletionRecords",
        "Noting": "RecordChanges",
    },
    "aeorsync.client.private.past": {
        "PrivatePast": "PrivateHistoryCalls",
    },
    "aeorsync.client.private.pieces": {
        "Splitter": "PieceSplitter",
        "forged": "forged_error",
    },
    "aeorsync.client.private.renewal": {
        "Begun": "UnlockedFolder",
        "Renewed": "RenewalResult",
    },
    "aeorsync.client.private.roots": {
        "Roots": "PrivateRootFinder",
    },
    "aeorsync.client.private.server": {
        "BACK": "REPLAYED",
        "visible_of": "winning_version",
    },
    "aeorsync.client.private.store": {
        "FRESH_S": "RECORD_CACHE_S",
        "SHORT": "SMALL_VERSION_SIZE",
        "State": "VersionSelector",
        "Store": "EncryptedStore",
        "each": "map_concurrently",
        "flawed": "authentication_error",
        "genuine": "require_authentic",
    },
    "aeorsync.client.private.vault": {
        "Member": "StoredSlot",
        "mend_sign": "repair_marker",
        "require_room": "require_unused_path",
    },
    "aeorsync.client.private.writing": {
        "Told": "ListedEntry",
        "deletion": "delete_change",
    },
    "aeorsync.wire.compression": {
        "Inflater": "Decompressor",
        "Squeezer": "Compressor",
    },
}
"""For each current module, maps the former names of its contents to their current names."""


def add_released_names(module_name: str) -> None:
    """Define the former names of a module's contents. The module calls this on its last line.

    The type checker does not see these aliases, so our own code cannot use them.
    """
    names = vars(sys.modules[module_name])
    names.update({old: names[new] for old, new in _RENAMED.get(module_name, {}).items()})


def find(name: str) -> ModuleSpec | None:
    """Return the import specification of a module that has moved, or None for any other name."""
    loader: Any = _AliasLoader()  # its base class, `importlib.abc.Loader`, is slow to import
    return ModuleSpec(name, loader) if name in _MOVED else None


class _AliasLoader:
    """Loads a former module path as a copy of the current module's public names."""

    def create_module(self, _spec: ModuleSpec) -> None:
        """Let Python create an empty module."""

    def exec_module(self, module: ModuleType) -> None:
        """Copy the public names into the module."""
        current = vars(import_module(_MOVED[module.__name__]))
        vars(module).update({name: current[name] for name in current if not name.startswith("_")})
