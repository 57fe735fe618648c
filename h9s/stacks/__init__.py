"""Stacks in a cluster: which objects are theirs, and what a deploy writes. For howbectl and the gateway.

- Start order is a scheduling gate, which a controller removes. So a waiting pod needs no image yet.
- All ports of a service are forwarded from its cluster IP. `proxy/dns/records.py` says why.
- New volumes get the image's files from a container that is created and never run.
- An image's `VOLUME`s are known only on the node, so their claim comes late (`api/stacks/stack_volumes.py`).
"""
