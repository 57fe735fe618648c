"""The pods of this node, what is remembered about each, and the pure decisions about what to do next.

`pod_workers` carries out the decisions. A *run* is one start of a container, numbered by its *attempt*. A
pod's *sandbox* holds the network namespace and the address that its containers share.
"""
