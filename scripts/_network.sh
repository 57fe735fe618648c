# Sourced by scripts/test, scripts/lab and scripts/bench: the programs that the network needs.
#
# provide_network installs what is missing, or says why it cannot (network_missing). Root is needed for
# more than installing: where the kernel refuses namespaces, that is the reason too.

network_missing=''
# program:package, as Debian and Ubuntu have them
network_programs='nft:nftables ip:iproute2 iptables:iptables conntrack:conntrack haproxy:haproxy wrk:wrk systemctl:systemd pebble:pebble'
network_programs+=' mmdebstrap:mmdebstrap mkfs.ext4:e2fsprogs curl:curl wireguard-go:wireguard-go named:bind9'
# Whoever needs guests adds these. All but the first build their kernel.
guest_programs='ssh:openssh-client gcc:build-essential make:make flex:flex bison:bison bc:bc xz:xz-utils'
qemu_programs='qemu-system-x86_64:qemu-system-x86'
# The compiler for arm64 only recommends its headers.
cross_programs='gcc:build-essential aarch64-linux-gnu-gcc:gcc-aarch64-linux-gnu aarch64-linux-gnu-gcc:libc6-dev-arm64-cross'

missing_network_packages() {
  local entry
  for entry in $network_programs; do
    PATH=$PATH:/usr/sbin:/sbin command -v "${entry%%:*}" >/dev/null || printf '%s ' "${entry#*:}"
  done
  # mmdebstrap needs it for Debian's packages, also on Ubuntu.
  [ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || printf 'debian-archive-keyring '
}

install_network() {
  grep -Eq '^ID(_LIKE)?=.*(debian|ubuntu)' /etc/os-release 2>/dev/null || {
    network_missing="$* are missing, and this is neither Debian nor Ubuntu, where they could be installed"
    return 1
  }
  echo "installing $* ..." >&2
  local log
  log=$(mktemp)
  # haproxy is started by whoever needs it, not by its package.
  if ! { apt-get update && RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive \
    apt-get install --yes --no-install-recommends "$@"; } >"$log" 2>&1 </dev/null; then
    tail -n 20 "$log" >&2
    network_missing="$* could not be installed"
    return 1
  fi
}

# Tests start their own registry. The package's would listen on all addresses, also after every reboot.
provide_registry() {
  command -v docker-registry >/dev/null && return
  [ "$(id -u)" = 0 ] || return 1
  # In a subshell: a failure here says nothing about the network's programs.
  (install_network docker-registry) || return 1
  [ ! -d /run/systemd/system ] || systemctl --quiet disable --now docker-registry
}

provide_network() {
  local missing
  missing=$(missing_network_packages)
  if [ "$(id -u)" != 0 ]; then
    network_missing="only root may make hosts, links and rules"
    return 1
  fi
  if [ -n "$missing" ]; then
    # shellcheck disable=SC2086
    install_network $missing || return 1
  fi
  unshare --net --mount --pid --uts --fork true 2>/dev/null || {
    network_missing="the kernel makes no namespaces"
    return 1
  }
}
