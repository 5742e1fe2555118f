"""Simulates entire clusters in one thread, with a simulated clock, disks and network.

A schedule is plain data. Running it produces a cluster state, which is compared with the state
that the oracle expects. Every random number comes from the schedule's seed. The event loop is
`tests.support.virtual_loop`, and `tests.support.crews` run blocking work on the only thread.

    disk        a store that crashes at a chosen operation and keeps only durable data
    history     the oracle, which records every version and what its writer had seen
    wire        direct calls between nodes, with fault injection
    small       small clusters, driven step by step
    making      generates schedules from a seed
    shrinking   reduces a failing schedule to a minimal one
"""
