"""What decides whether and where a pod may run: priorities, quotas, selectors and rebalancing."""
