"""The machine controller, which runs on every machine and manages that machine's part in the cluster."""
