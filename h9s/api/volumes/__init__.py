"""What components agree on about volumes: claims, replication, snapshots, host folders and shares."""
