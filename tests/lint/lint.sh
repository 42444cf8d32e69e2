# The checks of `./dev lint`, which sources this file. CONTRIBUTING.md says what they cover.
# shellcheck shell=bash

LINT_PARTS=(format python javascript headers tidy)

lint_format() { cmd_fmt --check; }

lint_python() {
  local newer sources
  command -v flake8 >/dev/null && command -v mypy >/dev/null || install_packages flake8 mypy
  newer=$(test_python -m lint.files '\.py$')
  # The package and the examples are checked whatever their age, because others use them.
  sources=$( (grep -v '^tests/' <<<"$newer" && git ls-files 'client/python/*.py' \
    'client/examples/*.py') | sort -u)
  say "flake8 on the newer Python files, and mypy on $(wc -l <<<"$sources") sources"
  xargs flake8 --max-line-length 100 <<<"$sources"
  grep '^tests/' <<<"$newer" | xargs flake8 --extend-ignore E501
  # One by one: two programs may have modules of the same name.
  MYPYPATH=client/python xargs -n 1 mypy --strict --cache-dir "$BUILD/mypy" <<<"$sources"
  MYPYPATH=tests mypy --strict --cache-dir "$BUILD/mypy" --explicit-package-bases \
    tests/ci/steps.py tests/last_release/prepare.py tests/lint/{files,tidy}.py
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

lint_headers() { BUILD_TITLE="each public header by itself" cmd_build holdfast_public_headers; }

lint_tidy() {
  # tests/simulation/instructions.cc includes a header of valgrind.
  install_packages clang-tidy-22 valgrind
  test_python -m lint.tidy "$BUILD"
}

# lint [PART..]: runs every part, also after one has failed.
lint() {
  local part begin failed=()
  [ $# -gt 0 ] || set -- "${LINT_PARTS[@]}"
  for part; do
    if ! declare -F "lint_$part" >/dev/null; then
      say "'$part' is not one of the parts of lint: ${LINT_PARTS[*]}"
      return 2
    fi
  done
  BUILD_TITLE="the generated headers" cmd_build holdfast_api_files holdfast_bench_scripts
  for part; do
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
