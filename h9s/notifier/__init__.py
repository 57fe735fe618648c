"""Sends messages to a webhook about what stays unwell: on each server, or in `howbectl notify`."""
