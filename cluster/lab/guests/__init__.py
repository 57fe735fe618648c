"""Guests: bare hosts with a kernel of their own.

They have what namespaces cannot give: control groups v2, DRBD, WireGuard and a memory of their own. Usually
that kernel is User Mode Linux (`uml`). Debian's own kernel runs in an emulator (`qemu`).
"""
