"""Devices and GPUs of the machine: finds them, offers them, and gives them to containers.

A pod gets its devices all at once, so two pods never wait for each other's.
"""
