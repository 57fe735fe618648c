"""What Ingresses mean: their classes, routes, ports and certificates."""
