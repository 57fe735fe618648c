"""Says what would happen to a cluster after a change, or without a machine. No I/O.

`cluster_copy.py` runs the real controllers and the real scheduler on the stored objects until they rest,
which means that none has anything left to do. `nodes.py` stands in for the howbelets. `workloads.py`,
`later_pods.py`, `routes.py` and `losses.py` turn the result into findings. `plan.py` is the entry point; an
apiserver calls it in a process of its own.
"""
