"""The padding with which a machine shows that its large packets arrive.

A port with a wrong MTU lets small messages through, such as heartbeats and the renewals of Leases, and drops
the large ones that do the work. So the messages by which a machine gets or keeps a role are padded. It then
loses the role as if it were dead, and cannot get it back until the port is mended.
"""

from __future__ import annotations

#: This is more than fits into an ordinary Ethernet frame, so it finds every path whose MTU is wrongly 1,500
#: bytes or less. A path that drops only larger jumbo frames is found by the measurements between nodes.
PADDING = bytes(2048)
