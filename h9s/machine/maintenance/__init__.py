"""Rounds of reboots, drills and upgrades, which the machine controllers carry out together.

All progress is in the status of a Maintenance. The server that leads Raft takes the next step (`coordinator`,
`decide`), so another one goes on when that machine is away. Each write depends on the revision of the
Maintenance, so two coordinators do no harm. A machine does its own part when a step names it (`participant`).
"""
