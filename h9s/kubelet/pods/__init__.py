"""The pods of this node, what is remembered about each, and the pure decisions about what to do next.

`pod_workers` carries out the decisions.
"""
