# Sourced by scripts/test, after _network.sh: the programs that backups are tested with.
#
# provide_backups installs the distribution's restic and OpenSSH, and conda-forge's restic and rclone, or
# says why it cannot (backups_missing). Tests find them with tests/backup_programs.py.

backups_missing=''
backups_cache=$root/.cache/backups

install_backup_packages() {
  local missing=()
  command -v restic >/dev/null || missing+=(restic)
  command -v ssh >/dev/null || missing+=(openssh-client)
  [ -x /usr/sbin/sshd ] || missing+=(openssh-server)
  [ ${#missing[@]} != 0 ] || return 0
  [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null || return 1
  if [ ! -x /usr/sbin/sshd ]; then
    # Tests start their own. The package's would listen on all addresses, also after every reboot.
    echo "the service ssh stays off until you delete /etc/ssh/sshd_not_to_be_run" >&2
    mkdir -p /etc/ssh && touch /etc/ssh/sshd_not_to_be_run || return 1
  fi
  # In a subshell: a failure here says nothing about the network's programs.
  (install_network "${missing[@]}")
}

install_current_backup_programs() {
  [ -x "$backups_cache/bin/restic" ] && [ -x "$backups_cache/bin/rclone" ] && return
  command -v micromamba >/dev/null || return 1
  echo "installing restic and rclone from conda-forge in $backups_cache ..." >&2
  micromamba create --yes --quiet --prefix "$backups_cache" --override-channels --channel conda-forge \
    restic rclone >&2 </dev/null
}

provide_backups() {
  install_current_backup_programs || backups_missing="micromamba is missing, or could not get restic and rclone"
  install_backup_packages || backups_missing="install the packages restic, openssh-client and openssh-server"
  [ -z "$backups_missing" ]
}
