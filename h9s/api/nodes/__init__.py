"""What components agree on about Nodes: heartbeats, addresses, labels, devices and drains."""
