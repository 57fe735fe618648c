"""Stacks in a cluster: which objects are theirs, and what a deploy writes. For howbectl and the gateway."""
