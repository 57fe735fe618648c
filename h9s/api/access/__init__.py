"""What components agree on about users: their certificates, tokens and sessions, and confined namespaces."""
