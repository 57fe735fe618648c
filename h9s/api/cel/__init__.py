"""The Common Expression Language (CEL), as Kubernetes has it."""
