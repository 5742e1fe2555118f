"""Simulates entire clusters in one thread, with a simulated clock, disks and network.

A schedule is plain data. Running it produces a cluster state, which is compared with the state
that the oracle expects. Every random number comes from the schedule's seed. The event loop is
`tests.support.timing.virtual_loop`, and `tests.support.timing.crews` run blocking work on the
only thread.

    disk        a store that crashes at a chosen operation and keeps only durable data
    history     the oracle, which records every version and what its writer had seen
    wire        direct calls between nodes, with fault injection
    small       small clusters, driven step by step
    making      generates schedules from a seed
    varying     adds large files, slow lines and other thresholds to those of complete nodes
    costs       measures the traffic and the disk writes of a healthy cluster
    shrinking   reduces a failing schedule to a minimal one
"""
