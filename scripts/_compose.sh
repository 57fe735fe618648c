# Sourced by scripts/test: the Docker Compose that h9s is compared with.
#
# provide_compose exports its command as H9S_COMPOSE, or says why there is none (compose_missing).

compose_missing=''
compose_cache=$root/.cache/compose

is_current_compose() {
  # Version 1 calls itself docker-compose. The number does not tell: conda-forge's is "dev".
  [[ $("$@" version 2>/dev/null) == 'Docker Compose version'* ]]
}

find_current_compose() {
  if is_current_compose docker compose; then
    echo 'docker compose'
  elif is_current_compose docker-compose; then
    echo docker-compose
  elif is_current_compose "$compose_cache/bin/docker-compose"; then
    printf '%q\n' "$compose_cache/bin/docker-compose"
  else
    return 1
  fi
}

provide_compose() {
  export H9S_COMPOSE=${H9S_COMPOSE:-$(find_current_compose)}
  [ -z "$H9S_COMPOSE" ] || return 0
  if command -v micromamba >/dev/null; then
    echo "installing docker-compose from conda-forge in $compose_cache ..." >&2
    micromamba create --yes --quiet --prefix "$compose_cache" --override-channels --channel conda-forge \
      'docker-compose>=2' >&2 </dev/null && H9S_COMPOSE=$(find_current_compose) && return
  fi
  if ! command -v docker-compose >/dev/null && [ "$(id -u)" = 0 ]; then
    # In a subshell: a failure here says nothing about the network's programs.
    (install_network docker-compose)
  fi
  command -v docker-compose >/dev/null || {
    compose_missing="Docker Compose is not installed, and neither micromamba nor apt-get could get it"
    return 1
  }
  H9S_COMPOSE=docker-compose
  echo "comparing with the distribution's Compose $(docker-compose version --short)" >&2
}
