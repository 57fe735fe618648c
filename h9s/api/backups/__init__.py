"""What components agree on about backups to a target, and about restoring them."""
