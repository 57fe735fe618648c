"""The audit log: who wrote, was refused, or read a Secret."""
