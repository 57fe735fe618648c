"""What `scripts/test` runs: its steps (`table`), and the areas that a change touches (`changed`)."""
