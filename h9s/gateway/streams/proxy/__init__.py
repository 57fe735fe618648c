"""The proxy subresource of pods, services and nodes."""
