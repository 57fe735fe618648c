"""The state snapshots that a server saves: the cluster's objects and keys, without any volumes."""
