# The first process around a guest: it connects one tap to the link and makes another for the door, then runs
# the guest.
#
# around.sh PROGRAM [ARGUMENT...]
set -e
ip link add br0 up type bridge forward_delay 0 mcast_snooping 0
ip tuntap add tap0 mode tap
ip link set tap0 master br0 up
ip tuntap add tap1 mode tap
ip address add 10.0.2.2/24 dev tap1
ip link set tap1 up
# User Mode Linux keeps its memory in a file there. This machine's own may be too small, or forbid programs.
mount -t tmpfs -o size=100% memory /dev/shm
export TMPDIR=/dev/shm
echo ready
exec >&2

until ip link set eth0 master br0 up 2>/dev/null; do sleep 0.01; done
# Not with exec: after a panic User Mode Linux ends itself with a signal, which a first process would ignore.
"$@"
exit
