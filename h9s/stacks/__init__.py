"""Stacks in a cluster, for howbectl, the gateway and syncs. Everything here runs with its user's own rights.

- `deploying` is the one way to deploy a stack, and `history` keeps its revisions.
- `host_folders` decides on which machine a stack's folders are, and `data` keeps deploys from detaching data.
- `controls` stops, starts, restarts and pulls, and `removal` removes a stack.
- `installation` is `stack check`, which needs no cluster.

Some of what Docker does is done by other parts of h9s:

- Start order is a scheduling gate, which a controller removes. So a waiting pod needs no image yet.
- All ports of a service are forwarded from its cluster IP. `proxy/dns/records.py` says why.
- New volumes get the image's files from a container that is created and never run.
- An image's `VOLUME`s are known only on the node, so their claim comes late (`api/stacks/stack_volumes.py`).
"""
