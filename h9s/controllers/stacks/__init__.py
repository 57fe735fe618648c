"""The controllers that give the services of stacks what Compose promises: start order and rollbacks."""
