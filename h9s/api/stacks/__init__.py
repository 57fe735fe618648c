"""What components agree on about stacks: their labels, names, networks, volumes and syncs."""
