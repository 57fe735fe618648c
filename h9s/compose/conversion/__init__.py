"""From a Project to objects."""
