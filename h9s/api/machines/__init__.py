"""What components agree on about installed machines: names, defaults, upgrades, reboots and hangs."""
