"""The controllers of volumes, claims and storage classes."""
