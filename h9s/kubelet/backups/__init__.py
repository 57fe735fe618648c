"""What a node does for backups: it uploads and downloads its own volumes and images."""
