"""What components agree on about images: those that were loaded into the cluster, and image pins."""
