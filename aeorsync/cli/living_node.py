"""Selects the node for a command whose requests must all reach the same one.

the command                                  its node
-----------                                  --------
works on files, keys or people               any; each request selects one
needs one node's view, or a code from it     `at_living_node`: the login's, or else another
changes one node, as ``peers`` does          the login's; this is the default of `send_request`
has ``--url``                                the one at exactly that address
"""

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from aeorsync.cli.printing import print_escaped_warning
from aeorsync.config import hints
from aeorsync.config.requests import to_command_error
from aeorsync.config.target import TargetNode, is_own_server
from aeorsync.errors import AeorError, StartupError
from aeorsync.runtime.loading import loading_modules

if TYPE_CHECKING:
    from aeorsync.remote.connection import Connection


@dataclass(frozen=True, slots=True)
class LivingNode:
    """A node that responds."""

    url: str  # the address at which it does
    is_substitute: bool = False  # whether it is another node than the login's


def at_living_node(node: TargetNode) -> TargetNode:
    """Return a target that stays on the node that `find_living_node` selects."""
    living = find_living_node(node)
    if living.is_substitute:
        node = replace(node, substitute_url=living.url)
    return node.at_named_node()


def find_living_node(node: TargetNode) -> LivingNode:
    """Return the login's node if it responds. Otherwise, return another one and say so.

    A server is never replaced on its own machine, where its failure must not pass for success.

    Raises:
        CommandError: No node responds.
    """
    # Imported here: HTTP takes a while to load, and help and usage errors do not need it.
    with loading_modules():
        import asyncio  # noqa: PLC0415

        from aeorsync.client.call import connect  # noqa: PLC0415
        from aeorsync.config.roaming import roaming_for  # noqa: PLC0415

    roaming = roaming_for(node, "named_first")
    if roaming is None or node.is_node_bound or is_own_server(node):
        return LivingNode(node.request_url)
    try:
        living = asyncio.run(_locate(connect(node.url, node.key, node.cluster_ca, roaming)))
    except StartupError:
        raise
    except AeorError as error:
        raise to_command_error(node, error) from error
    if living.is_substitute:
        print_escaped_warning(f"{node.url} does not respond. Using the node at {living.url}.")
    return living


async def _locate(connection: Connection) -> LivingNode:
    from aeorsync.remote.messages import CALL_TIMEOUT_S  # noqa: PLC0415  # loaded by now

    try:
        await connection.look("/system/health", deadline_s=CALL_TIMEOUT_S)
    except AeorError as error:
        if hints.is_connection_failure(error):  # an unhealthy node still reports its status
            raise
    finally:
        await connection.close()
    return LivingNode(connection.current_address, connection.is_at_other_node)
