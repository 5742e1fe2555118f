"""Tells whether a node runs on this machine, which its address does not show.

An SSH tunnel gives a remote node a loopback address, and a container gives a local node another
one. The kernel's boot id is the same in all containers of a machine, and differs everywhere else.
"""

from functools import cache

from blake3 import blake3

from aeorsync.system import processes


@cache
def machine_name() -> str:
    """Return the name that a node reports for its machine; empty if it has no boot id."""
    boot_id = processes.boot_id()
    if not boot_id:
        return ""
    return blake3(boot_id.encode(), derive_key_context="aeorsync-machine-name").hexdigest(8)


def is_this_machine(name: str) -> bool:
    """Whether a node's `machine_name` is that of this machine."""
    return bool(name) and name == machine_name()
