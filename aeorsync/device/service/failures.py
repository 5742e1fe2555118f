"""Turns the errors and outcomes of a synced folder into exit codes and messages."""

from collections.abc import Iterable
from typing import Final
from urllib.parse import quote

from aeorsync.config import hints
from aeorsync.config.folders import SyncFolder
from aeorsync.config.target import TargetNode, is_own_server, uses_stored_key
from aeorsync.config.values import Exit
from aeorsync.device.folder.disk.root import RootGoneError
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger.database import LedgerWriteError
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.lending.switch import is_lending
from aeorsync.device.folder.local_checks.private_folders import PrivateFolderError
from aeorsync.device.folder.model.events import Outcome, ProblemReason
from aeorsync.device.folder.moves.synced_path import PathMovedError
from aeorsync.device.folder.observe.changes import OtherClusterError
from aeorsync.device.folder.status import Status
from aeorsync.device.folder.watch.retry import describe_error
from aeorsync.device.service.user_records import find_folder_record
from aeorsync.errors import (
    UNKNOWN_KEY_MESSAGE,
    AeorError,
    BusyError,
    CorruptError,
    DeniedError,
    FolderMismatchError,
    ForgedError,
    PassphraseError,
    StartupError,
    UnauthorizedError,
    UnavailableError,
    UnconfirmedError,
    UntrustedError,
)
from aeorsync.runtime import command_lines
from aeorsync.runtime.command_lines import start_over_command

NODE_CHANGED_MESSAGE: Final = "the node is not available; continuing with another node"
_WAITS_FOR_LOCAL_NODE: Final = (
    "This folder shares disk space with the node on this machine, and uses no other. "
    "Start that node"
)
# The first match counts, because some of these classes are subclasses of others.
_EXIT_CODES_BY_ERROR: Final[tuple[tuple[type[AeorError], Exit], ...]] = (
    (MassDeletionError, Exit.MASS_DELETION),
    (OtherClusterError, Exit.FOLDER_GONE),
    (PathMovedError, Exit.FOLDER_GONE),
    (RootGoneError, Exit.FOLDER_GONE),
    (FolderMismatchError, Exit.FOLDER_GONE),
    (PassphraseError, Exit.LOCKED),
    (ForgedError, Exit.PROBLEMS),
    (BusyError, Exit.DATA_LOCKED),
    (CorruptError, Exit.DAMAGED),
    (LedgerWriteError, Exit.PROBLEMS),
    (UnavailableError, Exit.NODE_UNREACHABLE),
    (UnconfirmedError, Exit.NODE_UNREACHABLE),
    (UnauthorizedError, Exit.NODE_REFUSED),
    (DeniedError, Exit.NODE_REFUSED),
)
_EXIT_CODES_WORST_FIRST: Final = (
    Exit.FAILED,
    Exit.CONFIG,
    Exit.DAMAGED,
    Exit.DATA_UNUSABLE,
    Exit.DATA_LOCKED,
    Exit.FOLDER_GONE,
    Exit.LOCKED,
    Exit.MASS_DELETION,
    Exit.NODE_REFUSED,
    Exit.NODE_UNREACHABLE,
    Exit.PROBLEMS,
    Exit.PAUSED,
    Exit.CONFLICTS,
    Exit.OK,
)
_PERMANENT_CODES: Final = frozenset({Exit.FAILED, Exit.USAGE, Exit.CONFIG, Exit.INTERRUPTED})
_NO_PERMISSIONS_RESPONSE: Final = "Permission denied"
"""How a node refuses a valid key that has no folder left."""
_FORGET_AND_RESYNC_ADVICE: Final = (
    "If that is expected, run `{forget}`. Then sync it again with --private; both sides are "
    "merged, and nothing is lost. If it or a folder above it was moved, use the new path: the old "
    "one would become a second private folder. If a restored backup has made it unencrypted "
    "again, run only `aeorsync private convert FOLDER PATH`"
)


class NotAFolderError(StartupError):
    """The path to be synced for the first time is a file."""


def is_permanent(error: Exception, record: FolderRecord) -> bool:
    """Whether retrying cannot help, because the command line or configuration must change."""
    if isinstance(error, NotAFolderError | PassphraseError) or is_mistyped_private_path(
        error, record
    ):
        return True
    return isinstance(error, StartupError) and error.exit_code in _PERMANENT_CODES


def is_mistyped_private_path(error: Exception, record: FolderRecord) -> bool:
    """Whether a private folder was to be synced unencrypted with a path that it never had."""
    return isinstance(error, PrivateFolderError) and not record.has_ledger


def explain_failure(error: Exception, folder: SyncFolder, node: TargetNode | None) -> str:
    """Return a folder's error message with advice. ``node`` is the server that was called."""
    reason = describe_error(error)
    if node is not None:
        if isinstance(error, UnauthorizedError) and uses_stored_key(node):
            is_unknown = error.remote_message == UNKNOWN_KEY_MESSAGE
            return hints.unknown_key_hint(node) if is_unknown else hints.access_revoked_hint(node)
        if isinstance(error, DeniedError) and error.remote_message == _NO_PERMISSIONS_RESPONSE:
            return hints.folder_revoked_hint(node, folder.remote.path)
        if isinstance(error, UnauthorizedError | DeniedError):
            return hints.explain_key_refusal(node, error, reason)
        if isinstance(error, UntrustedError) and error.is_unknown_ca:
            return hints.unknown_ca_hint(node)
        is_waiting = hints.is_connection_failure(error) and is_lending(find_folder_record(folder))
        if is_waiting and not is_own_server(node):
            reason += f". {_WAITS_FOR_LOCAL_NODE}"
        else:
            reason += hints.other_address_hint(node, error)
    if isinstance(error, FolderMismatchError) and not isinstance(error, PrivateFolderError):
        forget = start_over_command(folder.local)
        return f"{reason}. {_FORGET_AND_RESYNC_ADVICE.format(forget=forget)}"
    return reason


def sync_command(folder: SyncFolder) -> str:
    """Return the command that syncs a folder once, with all its options; or that mounts it."""
    if mount := command_lines.find_mount(folder.local):
        return mount.command
    if folder.home:  # only the settings can describe a home
        return "aeorsync sync --all"
    words = ["aeorsync", "sync", str(folder.local), folder.remote.url + quote(folder.remote.path)]
    default = SyncFolder(folder.local, folder.remote)
    for flag, value, usual in (
        ("--profile", folder.profile, default.profile),
        ("--direction", folder.direction.value, default.direction.value),
        ("--max-delete", folder.max_delete, default.max_delete),
        ("--consistency", folder.consistency, default.consistency),
    ):
        if value != usual:
            words += [flag, str(value)]
    words += [f"--include={glob}" for glob in folder.include]
    words += [f"--exclude={glob}" for glob in folder.exclude]
    words += ["--no-delete-local"] * (not folder.delete_local)
    words += ["--no-delete-remote"] * (not folder.delete_remote)
    words += ["--private"] * folder.private
    words += ["--keep-path"] * folder.keep_path
    return command_lines.join(words)


def exit_code(error: Exception) -> int:
    """Return the exit code for an error of a folder."""
    if isinstance(error, StartupError):
        return error.exit_code
    return next(
        (code for kind, code in _EXIT_CODES_BY_ERROR if isinstance(error, kind)), Exit.FAILED
    )


def exit_code_for_outcome(outcome: Outcome, status: Status) -> int:
    """Return the exit code for the result of a pass."""
    if any(problem.why is ProblemReason.HELD for problem in outcome.problems):
        return Exit.MASS_DELETION
    if outcome.failures:
        return Exit.PROBLEMS
    return Exit.CONFLICTS if status.conflicts or outcome.conflicts else Exit.OK


def worst_code(codes: Iterable[int]) -> int:
    """Return the exit code of a command from those of its folders."""
    return min(
        codes,
        key=lambda code: (
            _EXIT_CODES_WORST_FIRST.index(code) if code in _EXIT_CODES_WORST_FIRST else -1
        ),
    )
