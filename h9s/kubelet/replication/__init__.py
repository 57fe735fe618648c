"""The copies of replicated volumes on one node. The kernel's DRBD moves the data."""
