"""The images that examples, published manifests and tests run, as recipes for `h9s.machine_parts.images`."""
