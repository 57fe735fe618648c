"""Deploys a stack."""
