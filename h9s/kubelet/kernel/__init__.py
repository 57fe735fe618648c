"""What the howbelet reads from Linux and asks of it: cgroups, mounts, processes, counters and file trees.

Nothing here knows a pod's spec or calls a container runtime.
"""
