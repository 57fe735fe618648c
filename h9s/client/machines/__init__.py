"""The calls about installed machines: their join tokens, reboots and drills."""
