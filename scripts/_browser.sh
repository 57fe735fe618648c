# Sourced by scripts/test, scripts/bench and scripts/screenshots: the browser that opens the web page.
#
# provide_browser installs Debian's Chromium if there is none, or says why it cannot (browser_missing).

browser_missing=''

provide_browser() {
  [ -z "${H9S_CHROMIUM:-}" ] && ! command -v chromium >/dev/null || return 0
  # Ubuntu's package of this name only installs a snap.
  if [ "$(id -u)" != 0 ] || ! grep -q '^ID=debian' /etc/os-release 2>/dev/null; then
    browser_missing="there is no Chromium: install it, or name it in H9S_CHROMIUM"
    return 1
  fi
  echo "installing chromium ..." >&2
  local log
  log=$(mktemp)
  if ! { apt-get update && DEBIAN_FRONTEND=noninteractive \
    apt-get install --yes --no-install-recommends chromium fonts-inter fonts-dejavu-core; } >"$log" 2>&1 </dev/null; then
    tail -n 20 "$log" >&2
    browser_missing="chromium could not be installed"
    return 1
  fi
}
