"""Simulation: a cluster in one process, on virtual time, with faults from a seed.

It runs the real code of `raft/` and `store/`. Only the network, the disks and the clocks are simulated. A
failure can be repeated with its seed: `./scripts/sim --seeds N..N`. `whole` adds the other components.
"""
