"""Decides how ``add`` stores a folder that is on the node's own machine. It changes nothing.

the node is                     the folder's files are
-----------                     ----------------------
on another machine              uploaded, and nothing is said or asked
able to clone from the folder   lent to it, after a notice if that raises its format
unable to, or the user says no  stored twice, after a notice why, if they fit (`second_copy`)
"""

import sys
from pathlib import Path
from typing import Final, NamedTuple

from aeorsync.cli.file_client import ServerPath, run_with_client
from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.printing import print_notice
from aeorsync.client import AsyncClient
from aeorsync.config.values import CommandError
from aeorsync.device.folder.lending.probe import Probe, probe
from aeorsync.device.setup.node_disk import is_own_address
from aeorsync.errors import DeniedError
from aeorsync.runtime.machine import machine_name

_FORMAT_NOTICE: Final = (
    "The server can share disk space with this folder. Its data folder then gets format 4. The "
    "way back is `aeorsync move`, which needs room for a full copy."
)


class StoragePlan(NamedTuple):
    """How a folder on the node's machine will be stored."""

    reason: str | None  # why the node keeps a second copy

    @property
    def lends(self) -> bool:
        """Whether the folder shares its blocks with the node."""
        return self.reason is None


def plan_storage(
    target: ServerPath, local: Path, *, is_new: bool, may_ask: bool
) -> StoragePlan | None:
    """Return None if the node is elsewhere. Raise `CommandError` if a new folder cannot fit."""
    found = _probe(target, local) if is_own_address(target.node.request_url) else None
    if found is None:
        return None
    plan = StoragePlan(found.reason)
    if found.can_share and not found.has_clones:
        print_notice(_FORMAT_NOTICE)
        if (
            may_ask
            and sys.stdin.isatty()
            and not ask_yes_no("Store the files once?", default=True)
        ):
            plan = StoragePlan("you chose to keep the format of its data folder")
    if not plan.lends:
        print_notice(f"The server needs a second copy of these files: {plan.reason}.")
    if is_new:
        from aeorsync.cli.devices.second_copy import check_space  # noqa: PLC0415  # loads the scan

        check_space(target, local, can_clone=plan.lends, may_ask=may_ask)
    return plan


def _probe(target: ServerPath, local: Path) -> Probe | None:
    async def ask_node(client: AsyncClient) -> Probe | None:
        if (await client.blob_config()).machine != machine_name():
            return None  # the address is that of a tunnel
        return await probe(client, local)

    try:
        return run_with_client(target.node, ask_node)
    except CommandError as error:
        if not isinstance(error.__cause__, DeniedError):
            raise
        return None  # this key has no files yet, or the setup reports that it is refused
