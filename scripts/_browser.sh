# Sourced by scripts/test, scripts/bench and scripts/screenshots: the browser that opens the web page.
#
# provide_browser [PROGRAM] exports H9S_CHROMIUM, or says why there is none (browser_missing). PROGRAM is the
# preferred build of Chromium, and its package in Debian.

browser_missing=''

provide_browser() {
  local program=${1:-chromium}
  export H9S_CHROMIUM=${H9S_CHROMIUM:-$(command -v "$program")}
  [ -z "$H9S_CHROMIUM" ] || return 0
  # Ubuntu's package of this name only installs a snap.
  if [ "$(id -u)" != 0 ] || ! grep -q '^ID=debian' /etc/os-release 2>/dev/null; then
    H9S_CHROMIUM=$(command -v chromium) && return
    browser_missing="there is no Chromium: install it, or name it in H9S_CHROMIUM"
    return 1
  fi
  echo "installing $program ..." >&2
  local log
  log=$(mktemp)
  if ! { apt-get update && DEBIAN_FRONTEND=noninteractive \
    apt-get install --yes --no-install-recommends "$program" fonts-inter fonts-dejavu-core; } >"$log" 2>&1 </dev/null; then
    tail -n 20 "$log" >&2
    browser_missing="$program could not be installed"
    return 1
  fi
  H9S_CHROMIUM=$(command -v "$program")
}
