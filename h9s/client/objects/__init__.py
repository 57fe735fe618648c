"""Reads and changes objects of any kind, also as they were at earlier revisions."""
