"""Devices and GPUs of the machine: finds them, offers them, and gives each to one container at a time."""
