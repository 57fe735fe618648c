"""Bare hosts: fresh machines on which h9s is installed as a user does it.

Each has a root of its own, an overlay on one Debian, and its own systemd, which starts Docker and all that an
installation enables. What an installation leaves behind shows as files on the host's disk. Guests are bare
hosts with a kernel of their own.
"""
