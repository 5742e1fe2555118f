"""The prompts and messages of ``key import``."""

import sys
from pathlib import Path
from typing import Final, NamedTuple

from rich.text import Text

from aeorsync.cli.admin import lost_nodes
from aeorsync.cli.commands import UsageError
from aeorsync.cli.node_requests import print_response
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.printing import print_escaped_warning, print_warning
from aeorsync.config.settings import Settings
from aeorsync.core.auth.rotation import Cleanup
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.text import decode_text
from aeorsync.errors import DECODE_ERRORS, BadRequestError
from aeorsync.node.operations.key_file import KeyFile, parse_key_file
from aeorsync.node.operations.key_import import (
    KeyImport,
    find_carried_cleanup,
    list_members,
    prepare_import,
)
from aeorsync.node.operations.lost_nodes import describe_lost_data, names_to_remove
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime import log
from aeorsync.wire.limits import MIB

_MAX_BYTES: Final = MIB
_UNREVOKED_WARNING: Final = (
    "All root keys and public links still work. If a node or a backup was lost, run this command "
    "again with --revoke before you start the node."
)


class ImportOptions(NamedTuple):
    """The options of ``aeorsync key import``."""

    must_revoke: bool
    keep: list[str]
    lost: list[str]
    is_agreed: bool
    as_json: bool


def read_key_file(source: str) -> KeyFile:
    """Read an exported key from a file, or from standard input for ``-``."""
    try:
        if source == "-":
            data = sys.stdin.buffer.read(_MAX_BYTES)
        else:
            with Path(source).open("rb") as file:
                data = file.read(_MAX_BYTES)
        return parse_key_file(decode_text(data))
    except OSError as error:
        raise UsageError(f"{source} cannot be read: {error.strerror}") from error
    except (BadRequestError, *DECODE_ERRORS) as error:
        # The content is not shown, because it may still be a key.
        raise UsageError(
            f"{source} does not contain a signing key (one line of base64)"
        ) from error


def replace_key(settings: Settings, imported: KeyFile, options: ImportOptions) -> None:
    """Replace the signing key of a stopped node. Fails if the node is running."""
    log.set_up("pretty")  # else warnings of the stores would go to standard output
    key, location = imported.key, settings.identity_file or settings.data
    with prepare_import(settings, imported) as key_import:
        if key_import.is_in_use and not options.must_revoke:
            text = f"{location} has the signing key {key.fingerprint} already; nothing was changed"
            unchanged = {"fingerprint": key.fingerprint, "replaced": False}
            print_response(unchanged, lambda _: [Text(text)], as_json=options.as_json)
            return
        old, repository = key_import.old, key_import.repository
        if repository is None and options.must_revoke:
            raise UsageError(f"no node has its data in {settings.data}; nothing was changed")
        cleanup = None if repository is None else _choose_cleanup(repository, imported, options)
        if not options.is_agreed:
            _confirm_import(key_import, location)
        root_key, ended, tasks = key_import.apply(cleanup)
        if root_key is not None and ended is not None:
            lost_nodes.renew_logins(ended, root_key, key)
    _report(location, (old, key), root_key, tasks, as_json=options.as_json)
    if old is not None and repository is not None and cleanup is None:
        print_warning(_UNREVOKED_WARNING)


def _choose_cleanup(
    repository: Repository, imported: KeyFile, options: ImportOptions
) -> Cleanup | None:
    """Return the cleanup that the options or the file call for, and print what it will end."""
    members = list_members(repository)
    cleanup = find_carried_cleanup(repository, imported)
    if options.must_revoke:
        choice = lost_nodes.choose_nodes(members, options.keep, options.lost)
        cleanup = Cleanup(dict.fromkeys((repository.head.node, *choice.kept)), choice.lost, None)
    if cleanup is not None:
        lost_nodes.print_what_ends(members, cleanup.lost, "On this node")
        for line in describe_lost_data(repository, names_to_remove(members, cleanup.lost)):
            print_escaped_warning(line)
    return cleanup


def _confirm_import(key_import: KeyImport, location: Path) -> None:
    old, new = key_import.old, key_import.new
    consequences = key_import.describe_consequences()
    if old == new and not consequences:
        confirm("Continue?", assume_yes=False)
    elif old is not None or consequences:
        known = "(missing)" if old is None else old.fingerprint
        confirm(
            f"{consequences}Replace the signing key {known} of {location} with "
            f"{new.fingerprint}? All tokens, ETags and bases it signed become invalid.",
            assume_yes=False,
        )


def _report(
    location: Path,
    keys: tuple[SigningKey | None, SigningKey],
    root_key: str | None,
    tasks: list[str] | None,
    *,
    as_json: bool,
) -> None:
    old, key = keys
    text = f"{location} has the signing key {key.fingerprint} now"
    if old is not None and old != key:
        text += (
            f"; {old.fingerprint} was removed. No longer valid: tokens (log in again), ETags "
            "and bases (read the files again), connections to nodes with another key (import "
            "the key there, too)"
        )
    lines = [Text(text)]
    result: dict[str, object] = {"fingerprint": key.fingerprint, "replaced": old is not None}
    if root_key is not None:
        result["root_key"] = root_key
        lines += lost_nodes.render_root_key(root_key)
    if tasks is not None:
        result["tasks"] = tasks
        lines.append(Text("The old root keys and links are revoked."))
        lines += lost_nodes.render_tasks(tasks)
    print_response(result, lambda _: lines, as_json=as_json)
