"""Calls to admission and conversion webhooks."""
