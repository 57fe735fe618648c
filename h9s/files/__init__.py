"""Files that several programs write: durable replacement, YAML settings, rotated logs, state snapshots, and
staging copies of folders."""
