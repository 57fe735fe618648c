"""Says what would happen to a cluster after a change, or without a machine. No I/O.

`cluster_copy.py` runs the real controllers and the real scheduler on the stored objects until they rest, and
`nodes.py` stands in for the howbelets. `workloads.py`, `later_pods.py`, `routes.py` and `losses.py` say what
came of it. `plan.py` is the way in; an apiserver calls it in a process of its own.
"""
