"""The process driver: pods as local processes, for a machine without a container engine.

A container is a program of this machine: it sees the machine's files and processes, and CPU and memory limits
are not enforced: there are no cgroups here, and a limit on address space would break programs that merely
reserve it. A container has its own address in 127.0.0.0/8 as POD_IP, environment, working directory and
process group. It keeps running when the howbelet stops; under systemd that needs `KillMode=process`. The
driver needs no privileges.

A container has the howbelet's rights. If it signals all processes (`kill -1`), it ends everything that the
howbelet's user may end, the machine's own services too if that is root.
"""
