"""Moves pods to better nodes: carries out each move, and orders moves when a machine is back."""
