"""What components agree on about the network: address ranges, Services and virtual addresses."""
