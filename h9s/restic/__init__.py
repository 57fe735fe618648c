"""Runs restic, which stores backups. Versions from 0.14 on work."""
