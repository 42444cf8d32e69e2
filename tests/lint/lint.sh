# The checks of `./dev lint`, which sources this file. CONTRIBUTING.md says what they cover.
# shellcheck shell=bash

# chosen_files KIND PATTERN: files.py explains the kinds.
chosen_files() { test_python -m lint.files "$@"; }

lint_format() { cmd_fmt --check; }

lint_python() {
  local newer sources
  command -v flake8 >/dev/null && command -v mypy >/dev/null || install_packages flake8 mypy
  newer=$(chosen_files newer '\.py$')
  # The package and the examples are checked whatever their age, because others use them.
  sources=$( (grep -v '^tests/' <<<"$newer" && git ls-files 'client/python/*.py' \
    'client/examples/*.py') | sort -u)
  say "flake8 on the newer Python files, and mypy on $(wc -l <<<"$sources") sources"
  xargs flake8 --max-line-length 100 <<<"$sources"
  grep '^tests/' <<<"$newer" | xargs flake8 --extend-ignore E501
  # One by one: two programs may have modules of the same name.
  MYPYPATH=client/python xargs -n 1 mypy --strict --cache-dir "$BUILD/mypy" <<<"$sources"
  MYPYPATH=tests mypy --strict --cache-dir "$BUILD/mypy" --explicit-package-bases \
    tests/ci/steps.py tests/last_release/prepare.py tests/lint/*.py
}

lint_javascript() {
  setup_etcd3
  install_packages eslint node-typescript
  say "eslint and tsc on the operators' page and the drills' services"
  NODE_PATH=/usr/share/nodejs eslint -f unix server/ui/page bench/drills/services \
    tests/workers_kv/clients
  tsc -p server/ui
  if [ -d "$BUILD/tools/node/node_modules/etcd3" ]; then
    tsc -p bench/drills/services --baseUrl "$BUILD/tools/node/node_modules"
  else
    say "tsc leaves the drills' services out: it needs the types of etcd3"
  fi
}

# Each header compiles by itself (tests/headers).
lint_headers() {
  local headers
  headers=$(chosen_files "$scope" '\.h$')
  say "compiling $(wc -w <<<"$headers") headers, each by itself"
  [ -n "$headers" ] || return 0
  flock "$BUILD/.lock" cmake "$BUILD" >/dev/null # Only configuring finds a header that is new.
  BUILD_TITLE=headers cmd_build \
    $(sed 's|.*|tests/headers/CMakeFiles/holdfast_headers.dir/alone/&.cc.o|' <<<"$headers")
}

lint_locks() {
  local files
  files=$(chosen_files "$scope" '\.cc$')
  install_packages clang
  test_python tests/lint/thread_safety.py "$BUILD" $files
}

# tidy_file HEADER_FILTER FILE. A file that has passed with the same contents is not checked again,
# so that correcting one finding does not cost a whole run.
tidy_file() {
  local unit=$2 stamp
  stamp=$BUILD/tidy-passed/$( (clang-tidy --version && sha256sum .clang-tidy "$2") | sha256sum)
  stamp=${stamp%  -}
  [ ! -e "$stamp" ] || return 0
  # A header has a command in the source that includes it alone (tests/headers).
  [[ $2 != *.h ]] || unit=$APART/tests/headers/alone/$2.cc
  clang-tidy -p "$APART" --quiet --warnings-as-errors='*' --header-filter="$1" "$unit" &&
    touch "$stamp"
}

lint_tidy() {
  local files
  files=$(chosen_files newer-changed '\.(cc|h)$')
  say "clang-tidy on $(wc -w <<<"$files") files that have changed since lint last passed:" $files
  [ -n "$files" ] || return 0
  command -v clang-tidy >/dev/null || install_packages clang-tidy
  install_packages valgrind # tests/simulation/instructions.cc includes its header.
  [ ! -f "$APART/build.ninja" ] || flock "$APART/.lock" cmake "$APART" >/dev/null
  build_apart holdfast_api_files holdfast_bench_scripts
  mkdir -p "$BUILD/tidy-passed"
  export -f tidy_file
  APART=$APART BUILD=$BUILD xargs -P "$(nproc)" -n 1 bash -c 'tidy_file "$@"' - \
    "/($(paste -sd'|' <<<"$files"))$" <<<"$files"
}

# Runs every part, also after one has failed.
lint() {
  local scope part begin failed=()
  case "$#:${1:-}" in
    0:) scope=affected ;;
    1:--all-headers) scope=all ;;
    *) say "lint takes --all-headers or nothing, not '$*'" && return 2 ;;
  esac
  cmd_build holdfast_api_files holdfast_bench_scripts
  for part in format python javascript headers locks tidy; do
    begin=$SECONDS
    # As the condition of `if` or `||`, a part would go on after a failed command.
    set +e
    (set -e; "lint_$part")
    (($? == 0)) || failed+=("$part")
    set -e
    say "lint: $part took $((SECONDS - begin)) s"
  done
  [ ${#failed[@]} = 0 ] || fail "these parts of lint failed: ${failed[*]}"
}
