# Installs what the build and the tests need. This is a part of ./dev, which sources it.
# shellcheck shell=bash

source deps/toolchain.sh

# The packages for Debian and Ubuntu, each with its purpose unless that is obvious.
PACKAGES=(
  build-essential ninja-build ccache pkg-config git
  libgrpc++-dev libprotobuf-dev protobuf-compiler protobuf-compiler-grpc
  librocksdb-dev libabsl-dev
  libjemalloc-dev       # the server's allocator: faster, and gives memory back
  libboost-dev          # Beast parses HTTP/1.1, for health, metrics and the JSON gateway
  libnghttp2-dev        # HTTP/2 framing, HPACK and flow control on the client port
  zlib1g-dev            # compressed gRPC requests
  prometheus-cpp-dev    # the text format of /metrics
  liblz4-dev            # compresses long entries of the history; RocksDB needs it too
  libisal-dev           # CRC32C with hardware acceleration
  libssl-dev            # TLS; SHA-1 for member ids, SHA-256 for backups
  libcrypt-dev          # bcrypt, for passwords
  libxxhash-dev         # digests of the state, compared between members
  libspdlog-dev         # logging (this Abseil has no absl/log)
  libcli11-dev          # command lines
  libtomlplusplus-dev   # the configuration file, and TOML for holdfastctl apply
  libyaml-dev           # YAML for holdfastctl apply; its events keep scalars as they were written
  nlohmann-json3-dev    # -w json
  libvalijson-dev       # checks values against a JSON Schema
  libre2-dev            # the patterns of a schema, in linear time
  libgtest-dev libgmock-dev libbenchmark-dev
  curl openssl          # third-party TLS clients, and the manual's certificates
  strace                # shows that no write is acknowledged before it is on the disk
  iproute2              # the networks of the machines on which the manual's examples run
  procps                # pkill, for interrupted tests and the manual's examples
  python3               # the Python example and its test, and ./dev mutants
  python3-pip python3-setuptools python3-wheel   # the test of `pip install`
  patchelf              # lets the wheel's library find the libraries beside it
  python3-yaml          # reads what deploy/ gives to Prometheus and Kubernetes
  nginx git             # the manual's page on files configures nginx from a git repository
  restic                # the manual's page on off-site backups uploads with it
  groff-base            # checks the man pages for errors
  etcd-server etcd-client          # the reference for compatibility tests and benchmarks
  curl python3-grpcio python3-protobuf   # third-party clients, for outside_clients_test
  python3-etcd3         # a third-party client that logs in once, and never again
  python3-jwt python3-cryptography       # an independent implementation of JWTs
  publicsuffix ca-certificates tzdata   # the demo's real configuration
  libcairo2-dev fonts-dejavu-core       # the drills' plots, as SVG and PNG from one drawing
)

conda_program() {
  local program
  for program in micromamba mamba conda; do
    command -v "$program" >/dev/null && echo "$program" && return 0
  done
  return 1
}

# Debian before 12 and Ubuntu before 24.04 have a gRPC that is too old. Debian testing has no
# version number, and a derived distribution has its own numbering.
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

# Prints this machine's default source of dependencies: apt, conda or system. A test passes another
# file in place of /etc/os-release.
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

# Installs promtool, which checks the alerts in deploy/. Only the binary is extracted, because
# installing Debian's prometheus package would start a server.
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

# Installs Traefik, for the manual's recipe that checks logins. Debian 12 has no package of it.
setup_traefik() {
  local conda dir traefik=$BUILD/tools/traefik
  [ -x "$traefik" ] || command -v traefik >/dev/null && return 0
  if [ "$DEPS" != apt ] || ! conda=$(conda_program); then
    say "there is no traefik, so its test is skipped; with --apt, micromamba can install it"
    return 0
  fi
  say "getting Traefik from conda-forge, about 250 MB"
  mkdir -p "$(dirname "$traefik")"
  dir=$(realpath "$(mktemp -d "$traefik.XXXXXX")")
  if "$conda" create --yes --quiet --prefix "$dir/env" --override-channels --channel conda-forge \
    traefik=3 >"$dir/log" 2>&1; then
    mv "$dir/env/bin/traefik" "$traefik"
  else
    say "there is no traefik, so its test is skipped: $(tail -n 1 "$dir/log")"
  fi
  rm -rf "$dir"
}

# Installs Node's etcd client for tests and drills, in the versions of the lock file.
setup_etcd3() { setup_npm etcd3 tests/compat/clients node; }

# Installs the real Workers KV clients, which take about 600 MB.
setup_workers() { setup_npm "workerd and wrangler" tests/workers_kv/clients workers; }

# Runs `go build` with Debian's sources of etcd's Go client.
build_with_clientv3() {
  install_packages golang-go golang-etcd-server-dev
  GO111MODULE=off GOPATH=/usr/share/gocode GOFLAGS= CGO_ENABLED=0 \
    /usr/bin/go build -trimpath "$@"
}

# Installs the programs that the main tests do not need.
setup_large_tools() {
  # This also fills Go's cache, so that the client's test does not compile beside other tests.
  [ "$DEPS" != apt ] || build_with_clientv3 go.etcd.io/etcd/clientv3
  setup_workers
  setup_traefik
}

# setup_npm WHAT DIRECTORY_OF_PACKAGE_JSON DIRECTORY_UNDER_TOOLS
setup_npm() {
  local what=$1 from=$2 dir=$BUILD/tools/$3
  if ! setup_node; then
    say "there is no Node.js $NODE_VERSION or later, so what needs $what is skipped"
    return 0
  fi
  cmp -s "$from/package-lock.json" "$dir/installed" && return 0
  if [ "$DEPS" = system ]; then
    say "--system installs nothing, so what needs $what is skipped"
    return 0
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
  # Keeps services from starting, because the etcd package would take ports 2379 and 2380.
  $sudo env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 \
    apt-get install -y -qq --no-install-recommends $missing >/dev/null
}

# conda_environment FILE DIRECTORY SIZE: creates the environment if its file is new or has changed.
conda_environment() (
  mkdir -p "$(dirname "$2")"
  exec 8>"$2.lock"
  flock 8
  ! cmp -s "$1" "$2/environment.yml" || exit 0
  conda=$(conda_program) ||
    fail "there is no micromamba, mamba or conda; see docs/run/build.md for the other choices"
  say "installing $1 into $2, about $3"
  rm -rf "$2"
  "$conda" env create --yes --prefix "$2" --file "$1" >"$2.log" 2>&1 ||
    { tail -n 40 "$2.log" >&2 && fail "$conda failed; see $2.log"; }
  cp "$1" "$2/environment.yml"
)

# conda_tools NAME PACKAGE..: installs packages of conda-forge into $BUILD/tools/NAME, once.
conda_tools() {
  local conda dir
  dir=$(realpath -m "$BUILD/tools/$1") && shift
  [ "$(cat "$dir/installed" 2>/dev/null)" != "$*" ] || return 0
  conda=$(conda_program) || fail "${dir##*/} must come from conda-forge: install micromamba"
  say "getting ${dir##*/} from conda-forge"
  rm -rf "$dir"
  "$conda" create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "$@" >&2
  echo "$*" >"$dir/installed"
}

# Builds with the environment of deps/environment.yml from here on.
setup_conda() {
  conda_environment deps/environment.yml "$CONDA_DIR" "3 GB"
  ln -sf pkgconf "$CONDA_DIR/bin/pkg-config"
  # Anything that was built in a previous environment links to libraries that no longer exist.
  if ! cmp -s deps/environment.yml "$BUILD/environment.yml"; then
    rm -f "$BUILD"/{build.ninja,CMakeCache.txt,.ninja_log}
    cp deps/environment.yml "$BUILD"
  fi
  [[ $PATH == "$CONDA_DIR/bin:"* ]] || PATH=$CONDA_DIR/bin:$PATH
  export CMAKE_PREFIX_PATH=$CONDA_DIR
}

# Checks for the programs that are needed to run CMake, which then lists any missing libraries.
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
    apt) install_packages "${PACKAGES[@]}"; setup_toolchain ;;
    conda) setup_conda ;;
    system) check_programs ;;
  esac
}
