# The first process of a bare host, until systemd takes its place.
#
# boot.sh NAME DISK LAYERS WHEELS CGROUP
#
# DISK   has the host's own files (upper), and the data of its engine; or an image with both
# LAYERS are what all hosts share: folders, the upper one first, with colons between them
# WHEELS has the Python packages that the host can install
# CGROUP is the host's control group, in every hierarchy
set -e
name=$1 disk=$2 layers=$3 wheels=$4 cgroup=$5

if [ -z "$in_control_group" ]; then
  for procs in /sys/fs/cgroup/"$cgroup"/cgroup.procs /sys/fs/cgroup/*/"$cgroup"/cgroup.procs; do
    [ ! -e "$procs" ] || echo 0 >"$procs"
  done
  # From here on, the host's group is the root of all that it sees.
  in_control_group=yes exec unshare --cgroup sh "$0" "$@"
fi

hostname "$name"
root=$disk/root
[ ! -e "$disk/disk.img" ] || mount -o loop "$disk/disk.img" "$disk"
# With redirect_dir, the kernel also marks new directories, which new_files (root.py) needs.
mount -t overlay -o "redirect_dir=on,lowerdir=$layers,upperdir=$disk/upper,workdir=$disk/work" overlay "$root"
cd "$root"
mount -t proc proc proc
# Of the kernel's settings, only those of the network are the host's own.
mount --bind proc/sys proc/sys
mount --bind proc/sys/net proc/sys/net
mount -o remount,bind,ro proc/sys
mount -t sysfs sysfs sys
mount -t tmpfs -o mode=755 tmpfs run
# Programs tell by this id that the machine has started anew.
cat /proc/sys/kernel/random/uuid >run/boot_id
mount --bind -o ro run/boot_id proc/sys/kernel/random/boot_id
rm run/boot_id
# Hosts share this machine's disk, and have no registry from which they could get an image again.
mkdir -p run/systemd/system.conf.d
printf '[Manager]\nDefaultEnvironment=H9S_IMAGE_GC_SCOPE=pulled\n' >run/systemd/system.conf.d/images.conf
mount --bind "$disk/docker" var/lib/docker
mount --bind "$disk/containerd" var/lib/containerd
mount --bind -o ro "$wheels" mnt/wheels

# systemd changes these, and must not change this machine's.
mount -t tmpfs -o mode=755 tmpfs dev
for node in null zero full random urandom tty; do cp -a /dev/$node dev/; done
mkdir dev/net dev/pts dev/shm
mknod -m 666 dev/net/tun c 10 200
mount --bind /dev/pts dev/pts
mount -t tmpfs -o mode=1777 tmpfs dev/shm
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
for entry in 0:stdin 1:stdout 2:stderr; do ln -s "/proc/self/fd/${entry%%:*}" "dev/${entry#*:}"; done

grep ' /sys/fs/cgroup' /proc/self/mounts | while read -r _ place type options _; do
  # systemd leaves its own read-only.
  [ "$type" != tmpfs ] || options=mode=755
  mkdir -p ".$place"
  mount -t "$type" -o "$options" "$type" ".$place"
done

mkdir run/old
pivot_root . run/old
hash -r
umount -l /run/old
rmdir /run/old
# systemd does this on machines, but not in containers, which it takes the hosts for.
mount --make-rshared /
ip link set lo up
echo ready

# Services expect the network.
until ip route show default | grep -q via; do sleep 0.01; done
# Without the last word, systemd refuses control groups v1, which this machine may have.
exec env -i container=h9s-lab "H9S_LAB=$H9S_LAB" /lib/systemd/systemd --log-target=journal \
  SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1 >/dev/null 2>&1 </dev/null
