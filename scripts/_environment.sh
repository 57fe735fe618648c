# Sourced by the other scripts: makes sure of the virtual environments at the root.
#
# ensure_environment runtime   h9s and what it needs to run
# ensure_environment dev       and what the checks and tests need
# ensure_environment lowest    the oldest versions that h9s runs with, without h9s itself: .venv-lowest
#
# A marker in each environment remembers what it was made from, so that the next call costs nothing.
#
# tox brings its own environment instead of .venv, and names its interpreter in H9S_PYTHON.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
venv=$root/.venv
[ -z "${H9S_PYTHON:-}" ] || venv=$(dirname "$(dirname "$H9S_PYTHON")")
lowest=$root/.venv-lowest

fail() {
  echo "error: $*" >&2
  exit 1
}

# find_python [PROGRAM]: PYTHON comes first, then the program, then the system's Python.
find_python() {
  local candidate preferred=${1:-} system=/usr/bin/python3
  [ -z "$preferred" ] || "$preferred" -c 'import ensurepip' 2>/dev/null || preferred=''
  # The distribution's Python is optimized. One from pyenv takes 1.5 times as long.
  $system -c 'import ensurepip' 2>/dev/null || system=''
  for candidate in ${PYTHON:+"$PYTHON"} $preferred $system python3 python3.14 python3.13 python3.12 python3.11; do
    if "$candidate" -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; then
      echo "$candidate"
      return
    fi
  done
  fail "h9s needs Python 3.11 or newer; $(python3 --version 2>/dev/null || echo 'no python3') was found." \
    "Install it (Debian 12, Ubuntu 24.04: apt-get install python3 python3-venv), or name one in PYTHON."
}

create_environment() {
  local folder=$1 python preferred=''
  # The oldest libraries have no wheels for a new Python, so they get the system's.
  [ "$folder" = "$lowest" ] || preferred=python$(cat "$root/.python-version")
  python=$(find_python "$preferred") || exit 1
  "$python" -c 'import venv, ensurepip' 2>/dev/null ||
    fail "$python has no venv module: apt-get install python3-venv"
  echo "creating the virtual environment $folder with $("$python" --version) ..." >&2
  "$python" -m venv "$folder" || fail "$python -m venv $folder failed"
}

# install_packages KIND FOLDER ARGUMENT...
install_packages() {
  local kind=$1 python=$2/bin/python
  shift 2
  local pip=("$python" -m pip --disable-pip-version-check)
  # uv takes seconds where pip takes minutes, but it does not read where pip is told to get packages.
  if [ "$kind" = runtime ] || [[ $("${pip[@]}" config list) =~ \.(index-url|no-index|proxy)= ]]; then
    "${pip[@]}" install "$@"
  else
    "${pip[@]}" install --constraint "$root/h9s/constraints.txt" uv &&
      UV_HTTP_TIMEOUT=180 "$python" -m uv pip install --python "$python" \
        --system-certs --no-cache --compile-bytecode "$@"
  fi
}

ensure_environment() {
  local kind=$1 folder=$venv what marker wanted log
  case $kind in
    runtime) what=(--constraint "$root/h9s/constraints.txt" --editable "$root") ;;
    dev) what=(--constraint "$root/h9s/constraints.txt" --editable "$root[dev]") ;;
    lowest) folder=$lowest what=(--requirement "$root/requirements-lowest.txt") ;;
  esac
  [ -z "${H9S_PYTHON:-}" ] || [ "$kind" = lowest ] || return 0
  marker=$folder/.h9s-$kind
  wanted=$(cat "$root/pyproject.toml" "$root/h9s/constraints.txt" "$root/requirements-lowest.txt" | sha256sum)
  # After the system has replaced Python, the environment finds none of its packages.
  if [ "$(cat "$marker" 2>/dev/null)" = "$wanted" ] && "$folder/bin/python" -c 'import pip' 2>/dev/null; then
    return
  fi
  # A virtual environment that was moved or lost its interpreter is no use to anybody.
  if [ -e "$folder" ] && ! "$folder/bin/python" -m pip --version >/dev/null 2>&1; then
    rm -rf "$folder"
  fi
  [ -e "$folder" ] || create_environment "$folder"
  echo "installing ${what[*]: -1} and what it needs into $folder ..." >&2
  log=$folder/install.log
  install_packages "$kind" "$folder" "${what[@]}" >"$log" 2>&1 || {
    tail -n 20 "$log" >&2
    fail "${what[*]: -1} could not be installed; the whole log is $log"
  }
  # Whoever runs h9s may not be allowed to write bytecode, and would wait for it every time.
  [ "$kind" = lowest ] || "$folder/bin/python" -m compileall -q -j0 "$root/h9s" >/dev/null || true
  echo "$wanted" >"$marker"
  # What the checks need includes what running needs.
  [ "$kind" != dev ] || echo "$wanted" >"$folder/.h9s-runtime"
}

# Runs a module of this checkout, from any working directory.
run_module() {
  # Children are started with exec: gRPC need not prepare for a fork, nor say that it could not.
  GRPC_ENABLE_FORK_SUPPORT=0 PYTHONPATH=$root exec "$venv/bin/python" -P -m "$@"
}
