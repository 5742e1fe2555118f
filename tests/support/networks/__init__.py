"""A test bed of machines, routers and networks in namespaces with no route out. Requires root.

    nas, laptop -- home -- router --+-- provider 11.0.0.0/24 -- rented
                                    |
    decoy -------- cafe -- router --+

The home and the café both use 192.168.1.0/24. Start with `internet.isolated_internet`.

    internet    the networks, and the machines in them
    machine     a host: its shell, files, processes and network interfaces
    enter       runs aeorsync on a machine without starting a new interpreter
    window      a terminal on a machine, for commands that ask questions
    router      NAT, port forwarding, miniupnpd and a captive portal
    decoy       another party's server, which records what it receives
    household   a node and a laptop that sync a folder
    recipes     follows the commands of the pages in docs/guide
    programs    finds the programs that ``install`` unpacks
    systemctl   runs a machine's units without systemd
"""

from typing import Final

NO_MULTICAST: Final = {"AEORSYNC_ANNOUNCE": "off", "AEORSYNC_DISCOVERY": "off"}
"""The variables that every process outside the test bed must have, to stay off real networks."""
