# The first process of a bare host, until systemd takes its place.
#
# boot.sh NAME DISK BASE WHEELS CGROUP
#
# DISK   has the host's own files (upper), and the data of its engine
# BASE   hides what a fresh machine does not have
# WHEELS has the Python packages that the host can install
# CGROUP is the host's control group, in every hierarchy
set -e
name=$1 disk=$2 base=$3 wheels=$4 cgroup=$5

if [ -z "$in_control_group" ]; then
  for procs in /sys/fs/cgroup/"$cgroup"/cgroup.procs /sys/fs/cgroup/*/"$cgroup"/cgroup.procs; do
    [ ! -e "$procs" ] || echo 0 >"$procs"
  done
  # From here on, the host's group is the root of all that it sees.
  in_control_group=yes exec unshare --cgroup sh "$0" "$@"
fi

hostname "$name"
root=$disk/root
# No layer may be inside another, so the base cannot stay on this machine's disk.
mount -t tmpfs tmpfs "$root"
cp -a "$base/." "$root"
# With redirect_dir, the kernel also marks new directories, which new_files (root.py) needs.
mount -t overlay -o "redirect_dir=on,lowerdir=$root:/,upperdir=$disk/upper,workdir=$disk/work" overlay "$root"
cd "$root"
mount -t proc proc proc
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
mkdir dev/pts dev/shm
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
umount -l /run/old
rmdir /run/old
find /tmp -mindepth 1 -delete
ip link set lo up
echo ready

# Services expect the network.
until ip route show default | grep -q via; do sleep 0.01; done
exec env -i container=h9s-lab "H9S_LAB=$H9S_LAB" /lib/systemd/systemd --log-target=journal \
  >/dev/null 2>&1 </dev/null
