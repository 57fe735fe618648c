"""Keeps pods from using up the machine's memory, disks and process ids."""
