"""Devices and GPUs of the machine: finds them, offers them, and gives each to one container at a time.

A pod gets its devices all at once, so two pods never wait for each other's.
"""
