"""From Compose files to a Project: YAML, variables, the schema, long syntax, merging, references."""
