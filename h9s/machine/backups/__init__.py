"""Restores a whole cluster on this machine, from a backup or from a state snapshot."""
