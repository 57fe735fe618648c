"""The images of a node: those that were loaded into the cluster, and the removal of unused ones.

Pods run a loaded image by its id, and an upload cannot bring along tags that no object shows.
"""
