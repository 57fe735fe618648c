#!/bin/busybox sh
# The first process in a guest, until systemd takes its place. The kernel's command line sets lab_address and
# lab_gateway, and how the names of disks and links begin: lab_disks and lab_links. The first disk is the
# system, the second has the guest's own files.
set -e
/bin/busybox --install -s /bin
mkdir -p /dev /system /disk /new
mount -t devtmpfs devtmpfs /dev
for module in $(ls /modules); do insmod "/modules/$module"; done
for number in 0 1; do ip link set "$lab_links$number" name "eth$number"; done

mount -t ext4 -o ro "/dev/${lab_disks}a" /system
mount -t ext4 "/dev/${lab_disks}b" /disk
mount -t overlay -o lowerdir=/system,upperdir=/disk/upper,workdir=/disk/work overlay /new
# An overlay can neither carry another one, nor be exported by NFS, and is no place for the files of loop devices.
for place in var/lib/docker var/lib/containerd var/lib/h9s srv; do
  mkdir -p "/disk/${place##*/}" "/new/$place"
  mount --bind "/disk/${place##*/}" "/new/$place"
done

ip address add "$lab_address" dev eth0
ip link set eth0 up
ip route add default via "$lab_gateway"
# Only the laboratory's commands come in here, so they work while eth0 is cut.
ip address add 10.0.2.15/24 dev eth1
ip link set eth1 up
exec switch_root /new /lib/systemd/systemd
