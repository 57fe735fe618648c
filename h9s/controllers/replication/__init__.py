"""The controller of replicated volumes: where their copies are, and which one is the primary."""
