# Installs what the build and the tests need. This is a part of ./dev, which sources it.
# shellcheck shell=bash

# The packages of Debian and Ubuntu. One line of reason for each that is not obvious:
PACKAGES=(
  build-essential cmake ninja-build ccache pkg-config git
  libgrpc++-dev libprotobuf-dev protobuf-compiler protobuf-compiler-grpc
  librocksdb-dev libabsl-dev
  libjemalloc-dev       # the server's allocator: faster, and gives memory back
  libboost-dev          # Beast parses HTTP/1.1, for health, metrics and the JSON gateway
  libnghttp2-dev        # frames, HPACK and windows of HTTP/2 on the client port
  zlib1g-dev            # gRPC requests that come packed
  prometheus-cpp-dev    # the text format of /metrics
  liblz4-dev            # packs long entries of the history; RocksDB needs it too
  libisal-dev           # CRC32C with hardware acceleration
  libssl-dev            # TLS; SHA-1 for member ids, SHA-256 for backups
  libcrypt-dev          # bcrypt, for passwords
  libxxhash-dev         # digests of the state, compared between members
  libspdlog-dev         # logging (this Abseil has no absl/log)
  libcli11-dev          # command lines
  libtomlplusplus-dev   # the configuration file, and TOML for holdfastctl apply
  libyaml-dev           # YAML for holdfastctl apply; its events keep scalars as they were written
  nlohmann-json3-dev    # -w json
  libgtest-dev libgmock-dev libbenchmark-dev
  curl openssl          # clients of TLS that are not ours, and the certificates of the manual
  strace                # shows that no write is answered before it is on the disk
  iproute2              # the networks of the machines on which the manual's examples run
  python3               # the Python example and its test, and ./dev mutants
  python3-pip python3-setuptools python3-wheel   # the test of `pip install`
  patchelf              # lets the wheel's library find the libraries beside it
  python3-yaml          # reads what deploy/ gives to Prometheus and Kubernetes
  nginx git             # the manual's page on files configures one from the other
  groff-base            # finds what is wrong in a man page
  etcd-server etcd-client          # the reference for compatibility tests and side-by-side figures
  curl python3-grpcio python3-protobuf   # clients that others wrote, for outside_clients_test
  python3-etcd3         # one of them that logs in once, and never again
  python3-jwt python3-cryptography       # the other side of our JWTs
  publicsuffix ca-certificates tzdata   # the demo's real configuration
  libcairo2-dev fonts-dejavu-core       # figures of the drills: SVG and PNG from one drawing
)

conda_program() {
  local program
  for program in micromamba mamba conda; do
    command -v "$program" >/dev/null && echo "$program" && return 0
  done
  return 1
}

# Debian before 12 and Ubuntu before 24.04 have a gRPC that is too old. Debian's testing has no
# number, and a derived distribution has numbers of its own.
has_usable_apt() (
  ID="" ID_LIKE="" VERSION_ID=""
  source "$1" 2>/dev/null || exit 1
  major=${VERSION_ID%%.*}
  case $ID in
    debian) [ "${major:-12}" -ge 12 ] ;;
    ubuntu) [ "${major:-24}" -ge 24 ] ;;
    *) [[ $ID_LIKE =~ debian|ubuntu ]] ;;
  esac
)

# Prints where this machine gets its dependencies unless it is told: apt, conda or system.
# A test passes another file in place of /etc/os-release.
default_dependencies() {
  if has_usable_apt "${1:-/etc/os-release}"; then
    echo apt
  elif conda_program >/dev/null; then
    echo conda
  else
    echo system
  fi
}

# Sets DEPS and BUILD. A build directory keeps the choice with which it was configured, and any
# other choice gets a directory of its own.
choose_dependencies() {
  local usual
  BUILD=${HOLDFAST_BUILD_DIR:-build}
  usual=$(cat "$BUILD/dependencies" 2>/dev/null || default_dependencies)
  DEPS=${1:-$usual}
  [ "$DEPS" = "$usual" ] || BUILD=$BUILD/$DEPS
  CONDA_DIR=$(realpath -m "$BUILD/env")
}

missing_packages() {
  local p
  for p; do
    [ "$(dpkg-query -W -f='${db:Status-Status}' "$p" 2>/dev/null)" = installed ] || echo "$p"
  done
}

# Checks the alerts in deploy/. Only the program: Debian's package prometheus would start a server.
setup_promtool() {
  local dir sudo="" promtool=$BUILD/tools/promtool
  [ -x "$promtool" ] || command -v promtool >/dev/null && return 0
  [ "$DEPS" = apt ] || { say "there is no promtool, and alerts_test is skipped" && return 0; }
  say "getting promtool out of Debian's package prometheus"
  [ "$(id -u)" = 0 ] || sudo=sudo
  mkdir -p "$(dirname "$promtool")"
  dir=$(mktemp -d "$promtool.XXXXXX")
  if (
    cd "$dir" &&
      { apt-get download -qq prometheus ||
        { $sudo apt-get update -qq && apt-get download -qq prometheus; }; } &&
      dpkg-deb -x prometheus_*.deb .
  ) >"$dir/log" 2>&1; then
    mv "$dir/usr/bin/promtool" "$promtool"
  else
    say "there is no promtool, and alerts_test is skipped: $(tail -n 1 "$dir/log")"
  fi
  rm -rf "$dir"
}

# Node's client of etcd, for tests and drills, in the versions of the lock file.
setup_etcd3() { setup_npm etcd3 tests/compat/clients node; }

# The real clients of Workers KV. They take about 600 MB.
setup_workers() {
  # Debian 12 has Node 18, on which wrangler refuses to start.
  if ! node -e 'process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)' 2>/dev/null; then
    say "there is no Node 20 or later, so what needs workerd and wrangler is skipped"
    return 0
  fi
  setup_npm "workerd and wrangler" tests/workers_kv/clients workers
}

# setup_npm WHAT DIRECTORY_OF_PACKAGE_JSON DIRECTORY_UNDER_TOOLS
setup_npm() {
  local what=$1 from=$2 dir=$BUILD/tools/$3
  cmp -s "$from/package-lock.json" "$dir/installed" && return 0
  if [ "$DEPS" = system ]; then
    say "--system installs nothing, so what needs $what is skipped"
    return 0
  fi
  if ! command -v npm >/dev/null; then
    [ "$DEPS" = apt ] || { say "there is no npm, and what needs $what is skipped" && return 0; }
    install_packages nodejs npm
  fi
  say "getting $what by npm"
  mkdir -p "$dir"
  cp "$from"/package{,-lock}.json "$dir"
  if (cd "$dir" && npm ci --ignore-scripts --no-audit --no-fund) >"$dir/log" 2>&1; then
    cp "$from/package-lock.json" "$dir/installed"
  else
    rm -rf "$dir/node_modules" "$dir/installed"
    say "npm could not install $what, so some tests are skipped: see $dir/log"
  fi
}

needs_apt() {
  [ "$DEPS" = apt ] || fail "this command works only with --apt, because $1"
}

install_packages() {
  local missing sudo=""
  [ $# -gt 0 ] || return 0
  needs_apt "it installs $*"
  missing=$(missing_packages "$@")
  [ -z "$missing" ] && return 0
  [ "$(id -u)" = 0 ] || sudo=sudo
  say "installing" $missing
  $sudo apt-get update -qq
  # No service starts by itself: the etcd package would take ports 2379 and 2380.
  $sudo env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 \
    apt-get install -y -qq --no-install-recommends $missing >/dev/null
}

create_conda_environment() {
  local conda
  conda=$(conda_program) ||
    fail "there is no micromamba, mamba or conda; see docs/run/build.md for the other choices"
  say "installing deps/environment.yml into $CONDA_DIR, about 3 GB"
  rm -rf "$CONDA_DIR"
  "$conda" env create --yes --prefix "$CONDA_DIR" --file deps/environment.yml \
    >"$CONDA_DIR.log" 2>&1 ||
    { tail -n 40 "$CONDA_DIR.log" >&2 && fail "$conda failed; see $CONDA_DIR.log"; }
  ln -sf pkgconf "$CONDA_DIR/bin/pkg-config"
  cp deps/environment.yml "$CONDA_DIR"
}

# Creates the environment if its file is new or has changed, and builds with it from here on.
setup_conda() {
  mkdir -p "$BUILD" "$(dirname "$CONDA_DIR")"
  (
    flock 8
    cmp -s deps/environment.yml "$CONDA_DIR/environment.yml" || create_conda_environment
  ) 8>"$CONDA_DIR.lock"
  # Whatever was built with a previous environment is linked with libraries that are gone.
  if ! cmp -s deps/environment.yml "$BUILD/environment.yml"; then
    rm -f "$BUILD"/{build.ninja,CMakeCache.txt,.ninja_log}
    cp deps/environment.yml "$BUILD"
  fi
  [[ $PATH == "$CONDA_DIR/bin:"* ]] || PATH=$CONDA_DIR/bin:$PATH
  export CMAKE_PREFIX_PATH=$CONDA_DIR
}

# CMake lists the missing libraries, once these programs are there to run it.
check_programs() {
  local program missing=()
  for program in cmake ninja "${CC:-cc}" "${CXX:-c++}" flock; do
    command -v "${program%% *}" >/dev/null || missing+=("$program")
  done
  [ ${#missing[@]} = 0 ] || fail "these programs are missing: ${missing[*]}." \
    "Install them and the libraries in docs/run/build.md, or install micromamba, which gets all."
}

setup_dependencies() {
  case $DEPS in
    apt) install_packages "${PACKAGES[@]}" ;;
    conda) setup_conda ;;
    system) check_programs ;;
  esac
}
