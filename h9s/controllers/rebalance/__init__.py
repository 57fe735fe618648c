"""Moves pods to better nodes: carries out each move, and requests moves when a machine is back."""
