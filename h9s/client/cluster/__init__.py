"""The calls about the whole cluster: its apiservers, its gateways and its settings."""
