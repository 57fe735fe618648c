"""Stacks: the objects that a Compose file became, as `howbectl stack` deploys, shows and removes them."""
