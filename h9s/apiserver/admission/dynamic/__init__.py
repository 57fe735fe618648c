"""Admission by webhooks and policies: which of them a request concerns, what they see, and their order."""
