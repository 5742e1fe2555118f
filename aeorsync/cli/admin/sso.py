"""Warns that becoming an administrator ends a person's single sign-on."""

from contextlib import suppress

from aeorsync.cli.printing import print_warning
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.requests import JsonResponse, send_request
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError


def warn_of_lost_sso(node: TargetNode, name: str) -> None:
    """Say how a new administrator signs in, if the node has single sign-on."""
    # The request also fails if the response is null, or if the node has no console.
    with suppress(CommandError):
        sso: JsonResponse = send_request(node, "GET", "/console/sso")
        if sso:
            command = node_command(node, "invite", "--person", name)
            text = (
                "warning: an administrator cannot use single sign-on, and needs a password or "
                f"a code. To create a code: {command}"
            )
            print_warning(text)
