"""The images of a node: those that were loaded into the cluster, and the removal of unused ones.

A *loaded image* was uploaded to the cluster as an archive instead of being pulled from a registry. Pods run
it by its id, and its only tags are those that LoadedImage objects name. An *image pin* records which image a
tag stands for in one revision of a workload. A *standby image* is kept ready for a pod that this node would
take over.
"""
