"""Every parser of the package is in the table that is fuzzed; a new one has to be added there.

A parser is known by its name (`parse`, `parse_x`, `from_json`, ...) or by what it calls: a decoder
of msgspec, JSON, TOML, hex, base64 or structs. What is left out says why. Two packages need no
entries: `system` reads only what the operating system returns or this user stored, and a
function in `cli` that calls no decoder parses a command-line argument.
"""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from tests.support.checkout import short_name, syntax_nodes
from tools.fuzz.parser_table import PARSERS

PACKAGE = Path(__file__).parents[2] / "aeorsync"
NAME = re.compile(
    r"_?(parse|decode|from_json|from_text|unseal|unpack|expand|merge_patch)(_|$)|feed$"
)
CALLS = re.compile(
    r"(msgspec\.(json|msgpack)\.decode|json\.loads|tomllib\.loads?|\.unpack_from|\.unpack"
    r"|bytes\.fromhex|b64decode|_decoder?\w*\.decode|_DECODER\.decode|_decode\w*)$"
)
HINT = re.compile("decode|load|unpack|fromhex")
"""One of these is in whatever `CALLS` finds."""
# Its own bytes, which nobody else could have changed, or no bytes at all.
OWN = {
    "api.commits:_is_commit_reply": "a response that a node wrote; only its type is checked",
    "cluster.members.polls:TombstonePolls._read_records": (
        "skips invalid records; see `test_polls`"
    ),
    "cluster.members.absence:MissedDeletionGuard._revive_entries": "a record in our own database",
    "cluster.members.absence:MissedDeletionGuard._read_last_running_time": (
        "a record in our own database"
    ),
    "storage.access.exposed_keys:ExposedKeyScanner._load_position": "a record in our database",
    "server.backup_repair:_store_chunks": "files that our own child wrote in a private directory",
    "cli.private.decrypt:_unlock": "a slot is typed, and left out if it is not",
    "folder.lending.measure:_draw_chunk": "a chunk list in our own ledger",
    "storage.store.clone_damage:CloneDamage.__init__": "names of records in our own database",
    "folder.ledger.private_key:read_key": "a file beside our own ledger",
    "folder.local_checks.last_synced:read_last_synced": "our own file; reported if it is invalid",
    "adapters.nextcloud.rollbacks:_read_position": "a file that we wrote in a private directory",
    "setup.redeemed_code:_read_unexpired": "a file that we wrote in a private directory",
    "desktop.alerts:_read_history": "a file that we wrote in a private directory",
    "folder.siblings.handover:_read_records": "a file beside our own ledger",
    "cli.devices.service_command:_parse_name": "a command-line argument",
    "service.mount_point:parse_group": "a command-line argument",
    "service.mount_point:parse_real_path": "a command-line argument",
    "config.folders:parse_limit": "a command-line argument or a setting of this user",
    "remote.proxies:_parse": "an environment variable",
    "core.etags:parse_version_id": "two numbers, which must print as the same text",
    "api.sync.diff:_parse_position": "checked by `_check_hex` first; calls fuzzed parsers",
    "config.settings_file:_edit_text": "a file that was just loaded, and what we made of it",
    "config.settings:_parse_shared_location": "a startup setting",
    "config.settings:parse_shared": "a startup setting",
    "storage.backup.reader:FolderReader.compare": "names of records in our own database",
    "runtime.state_files:read_json": "our own files; `test_state_files` damages one",
    "storage.backup.walking:list_lost_chunks": "names of records in our own database",
    "storage.shared.opening:_read_credentials": "a file that the operator provides",
    "storage.shared.packs:ObjectPacks.read_index": "has a hash; `test_packs` damages it",
    "core.auth.access:_Rule.parse": "part of `Rules.parse`",
    "core.encoders:from_base64url": "part of `read_etag` and `parse_cursor`, which check the form",
    "core.globs:_expand_braces": "part of `Glob.parse`",
    "folder.chunks:verify_and_unpack": "hands zstd to `expand`, and compares the hash",
    "storage.content.files:FileReader._unpack": "hands zstd to `expand`, and compares the hash",
    "wire.framing:Decoder._extract_frame": "part of `Decoder.feed`",
    "api.request.positions:_decode": "what it opened was sealed by a node of the cluster",
    "api.request.positions:FeedPositions.decrypt_value": "the same",
    "core.chunks.chunking:Chunker.feed": "bytes of a file, which nobody reads",
    "core.stored_responses:ResponseKey.decrypt": "what it opened was sealed by this node",
    "api.web.steps:IdempotentSteps._load_results": "the same",
    "core.versions:decode_entry": "what this node stored itself",
    "core.merge:decode_winner": "what this node stored itself",
    "storage.tree.move_records:parse_forwarding": "reads the fields of a stored entry",
    "storage.snapshots.trash:_parse": "calls `decode_entry` and `replaced_versions.parse`",
    "core.json_documents:_read_members": "part of `merge_patch`",
    "core.json_documents:_get_child": "part of `resolve_pointer`",
    "folder.disk.identity:RootId.parse": "a record in our own ledger",
    "storage.content.files:Upload.feed": "bytes of a file, which nobody reads",
    "storage.store.compression:unpack": "hands zstd to `expand`, and compares the hash",
    "storage.store.compression:unpack_unverified": "hands zstd to `decompress`",
    "search.words:_expand_letter_pairs": "replaces letters, and parses nothing",
    "wire.compression:Compressor.feed": "makes, reads nothing",
}
# Folders and modules that read only what this node or this machine wrote.
TRUSTED = {
    "api.operations.jobs", "api.sync.chunks", "api.operations.tasks", "api.sync.diff",
    "api.request.revision", "storage.store.embedded", "adapters.aeordb.state_store",
    "storage.transfer.exporting", "storage.data_folder", "storage.content.files",
    "storage.chunk_access", "storage.store.packs", "storage.store.compaction",
    "storage.records.members", "storage.snapshots.retention", "folder.ledger.registry",
    "folder.session", "folder.model.local", "storage.maintenance.marking",
    "cli.sync.status", "folder.model.remote", "folder.ledger.journal", "core.auth.api_keys",
    "storage.shared.chunks", "storage.shared.records", "storage.store.tables",
    "storage.transfer.moving", "storage.tree.snapshot_records", "storage.snapshots.snapshots",
    "search.process", "runtime.worker", "search.index_updater",
}  # fmt: skip
# One decoder each, in a class that talks to a server; the shapes are those of the table.
ANSWERS = {
    "client.call", "client.calls.events", "client.calls.reads", "client.calls.sync",
    "client.calls.writes", "remote.peer", "remote.admin", "remote.connection",
    "remote.messages", "remote.invitations", "cluster.push_receiver", "api.files.search",
    "remote.protocol_check",
}  # fmt: skip


def functions() -> Iterator[tuple[str, str, ast.AST | None]]:
    """Every function of the package: its module, its name, and itself if it may decode."""
    for path in sorted(PACKAGE.rglob("*.py")):
        module = short_name(path)
        text = path.read_text()
        lines = text.split("\n")
        found: list[tuple[str, ast.AST]] = [("", syntax_nodes(text)[0])]
        while found:
            prefix, node = found.pop()
            for child in ast.iter_child_nodes(node):
                if isinstance(child, ast.ClassDef):
                    found.append((f"{prefix}{child.name}.", child))
                elif isinstance(child, ast.FunctionDef):
                    source = "".join(lines[child.lineno - 1 : child.end_lineno])
                    yield module, prefix + child.name, child if HINT.search(source) else None


def calls(function: ast.AST) -> bool:
    """Whether a function decodes something itself."""
    return any(
        isinstance(node, ast.Call) and CALLS.search(ast.unparse(node.func))
        for node in ast.walk(function)
    )


@cache
def looks_like_a_parser() -> dict[str, bool]:
    """Of each function, whether it does."""
    found = {}
    for module, name, function in functions():
        last = name.rpartition(".")[2]
        is_named = NAME.match(last) and not module.startswith("cli.")
        reads = function and module not in TRUSTED | ANSWERS and calls(function)
        full = f"{module}:{name}"
        is_local = module.startswith("system.")
        found[full] = not is_local and bool(found.get(full) or is_named or reads)
    return found


def covered() -> set[str]:
    return {name for parser in PARSERS for name in parser.covers}


def test_every_parser_is_fuzzed_or_says_why_not() -> None:
    parsers = {name for name, is_one in looks_like_a_parser().items() if is_one}
    assert sorted(parsers - covered() - OWN.keys()) == []


def test_the_table_names_functions_that_exist() -> None:
    known = looks_like_a_parser().keys()
    assert sorted(covered() - known) == []
    assert sorted(OWN.keys() - known) == []


def test_each_parser_has_a_name_of_its_own() -> None:
    names = [parser.name for parser in PARSERS]
    assert len(set(names)) == len(names)
