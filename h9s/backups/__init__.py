"""The coordinator of backups to a target. One server runs it; nodes move their own volumes."""
