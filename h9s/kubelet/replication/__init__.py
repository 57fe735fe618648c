"""The copies of replicated volumes on one node. The kernel's DRBD moves the data.

The `manager` works in rounds. In each round, a `worker` observes one volume (`observed`), `decide` chooses
the next action, and the manager commits it or has `steps` carry it out. `observed` defines the terms.
"""
