"""Sends requests about people."""

from typing import TYPE_CHECKING

from aeorsync.config.requests import JsonResponse, send_request
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.errors import DeniedError

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.users import CurrentPerson


def send_person_request[Reply: JsonResponse](  # type: ignore[type-var]  # the caller declares it
    node: TargetNode, method: str, path: str, body: object = None, *, limits_access: bool = False
) -> Reply:
    """Send a request as `send_request` does. A refusal here concerns the person, not the key."""
    try:
        return send_request(node, method, path, body, limits_access=limits_access)
    except CommandError as error:
        cause = error.__cause__
        if isinstance(cause, DeniedError):
            raise CommandError(cause.remote_message or cause.message, error.exit_code) from cause
        raise


def fetch_person(node: TargetNode) -> JsonOf[CurrentPerson]:
    """Return the person who is signed in."""
    return send_person_request(node, "GET", "/auth/person")


def is_signed_in(node: TargetNode) -> bool:
    """Whether the key is the login of a person."""
    return fetch_person(node)["name"] is not None
