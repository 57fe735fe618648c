"""Deletes the dependents of deleted owners."""
