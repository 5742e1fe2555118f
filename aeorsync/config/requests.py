"""Sends one request to a `TargetNode`, and converts errors to a message and an exit code."""

from collections.abc import Mapping
from typing import Final, cast

from aeorsync.config import hints
from aeorsync.config.target import TargetNode
from aeorsync.config.values import CommandError, Exit
from aeorsync.errors import (
    AeorError,
    DeniedError,
    DiskFullError,
    FolderMismatchError,
    ForgedError,
    NotFoundError,
    PassphraseError,
    QuorumError,
    StartupError,
    UnauthorizedError,
    UnavailableError,
    UnconfirmedError,
    UnexpectedResponseError,
    UntrustedError,
)
from aeorsync.runtime.loading import loading_modules

JsonResponse = Mapping[str, object]
"""A node's JSON response whose fields are not declared."""
REQUEST_TIMEOUT_S: Final = 30.0
_CLUSTER_WIDE_ROUTES: Final = (
    "/auth/",
    "/blobs/config",
    "/console/sso",
    "/devices",
    "/files",
    "/sync/certificates",
    "/sync/conflicts",
    "/sync/policies",
    "/system/users",
    "/versions/",
)
_SERVER_SIDE_ERRORS: Final = UnexpectedResponseError | DiskFullError | QuorumError
"""Errors that come from a reachable server."""
_EXIT_CODES: Final = {
    NotFoundError: Exit.NOT_FOUND,
    ForgedError: Exit.PROBLEMS,
    FolderMismatchError: Exit.FOLDER_GONE,
    PassphraseError: Exit.LOCKED,
}


def to_command_error(node: TargetNode, error: AeorError) -> CommandError:
    """Convert the error of a rejected or failed request into a `CommandError`."""
    if isinstance(error, UntrustedError) and error.is_unknown_ca:
        return CommandError(hints.unknown_ca_hint(node), Exit.NODE_UNREACHABLE)
    if isinstance(error, UnavailableError):
        # A server that responded is running, so do not explain how to start one.
        has_responded = isinstance(error, _SERVER_SIDE_ERRORS)
        steps = "" if has_responded else hints.getting_started_hint(node, error)
        steps += hints.other_address_hint(node, error)
        return CommandError(error.message + steps, Exit.NODE_UNREACHABLE)
    if isinstance(error, UnconfirmedError):
        return CommandError(error.message, Exit.NODE_UNREACHABLE)
    if isinstance(error, UnauthorizedError | DeniedError):
        return CommandError(
            hints.explain_key_refusal(node, error, error_text(error)), Exit.NODE_REFUSED
        )
    return CommandError(error_text(error), exit_code_of(error))


def exit_code_of(error: Exception) -> int:
    """Return the exit code for an error that does not specify one."""
    return next(
        (code for kind, code in _EXIT_CODES.items() if isinstance(error, kind)), Exit.FAILED
    )


def error_text(error: AeorError | OSError) -> str:
    """Return the server's error message if there is one, otherwise the client's."""
    if isinstance(error, OSError):
        name = f"{error.filename}: " if error.filename else ""
        return f"{name}{error.strerror or error}"
    return error.remote_message or error.message


def send_request[Reply: JsonResponse](  # type: ignore[type-var]  # the caller declares it
    node: TargetNode,
    method: str,
    path: str,
    body: object = None,
    *,
    deadline_s: float = REQUEST_TIMEOUT_S,
    limits_access: bool = False,
) -> Reply:
    """Send one request to a node.

    The caller declares the type of the result: ``reply: JsonOf[StatusReply] = ...``. mypy requires
    the annotation, and then checks the field names (see `remote.admin.JsonOf`). Assign each result
    to a new variable: after a reassignment, its fields are unchecked in that branch.

    ``limits_access`` marks a request that may take access away; see
    `cli.admin.unconfirmed_nodes`.

    Raises:
        CommandError: The node is unreachable, or it rejects the key or the request.
    """
    # Imported here: HTTP takes a while to load, and help and usage errors do not need it.
    with loading_modules():
        import asyncio  # noqa: PLC0415

        from aeorsync.config.roaming import roaming_for  # noqa: PLC0415
        from aeorsync.remote import admin  # noqa: PLC0415

    if not _is_cluster_wide(method, path):
        node = node.at_named_node()
    call = admin.request_json(
        node.request_url,
        node.key,
        method,
        path,
        body,
        ca_file=node.cluster_ca,
        deadline_s=deadline_s,
        roaming=roaming_for(node, "one"),
        limits_access=limits_access,
    )
    try:
        return cast("Reply", asyncio.run(call))
    except StartupError:
        raise
    except AeorError as error:
        raise to_command_error(node, error) from error


def _is_cluster_wide(method: str, path: str) -> bool:
    """Whether any node can handle a request. For the others, see `cli.living_node`."""
    return path.startswith(_CLUSTER_WIDE_ROUTES) or (method, path) == ("GET", "/addresses")
