"""What components agree on about the whole cluster: its settings, its components and its gateways."""
