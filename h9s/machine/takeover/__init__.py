"""`--adopt`: takes over clusters and workers that were arranged by hand, and local clusters."""
