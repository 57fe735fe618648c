"""Converts a Project to objects."""
