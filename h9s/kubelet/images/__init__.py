"""The images of a node: those that were loaded into the cluster, and the removal of unused ones."""
