# The first process around a guest: it connects a tap to the link, then becomes the emulator.
#
# guest.sh EMULATOR [ARGUMENT...]
set -e
ip link set lo up
ip link add br0 up type bridge forward_delay 0 mcast_snooping 0
ip tuntap add tap0 mode tap
ip link set tap0 master br0 up
echo ready
exec >&2

until ip link set eth0 master br0 up 2>/dev/null; do sleep 0.01; done
exec "$@"
