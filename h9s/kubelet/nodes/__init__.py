"""The node: joining the cluster, its Node object, its heartbeats, and the watch of its runtime."""
