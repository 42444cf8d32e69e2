# The body of `./dev sanitize`, which sources this file.
# shellcheck shell=bash

SANITIZED_PROGRAMS=(holdfastd holdfast-agent log_test mvcc_test disk_test raft_test node_tests
  agent_test)
# The tests also use these from the ordinary build. Python could not load an instrumented library.
ORDINARY_TARGETS=(holdfastctl holdfast_example_edge_service holdfast_wall_clock holdfast_c)
ORDINARY_FILES=(bin/{holdfastctl,holdfast_example_edge_service,libholdfast_wall_clock.so}
  client/libholdfast.so)
SANITIZED_TESTS=(
  # The parts of a member and of an agent, in the test's own process.
  '(log|mvcc|disk|raft|node|recovery_table|agent)_test(_real_time)?'
  # Real members and agents.
  busy_members_test 'agent_(life|reads|rights|watch)_test' auth_process_test changes_process_test
  server_doctor_process_test tls_process_test 'workers_kv_(expiry|http)_test'
)

# sanitize_with KIND [CTEST ARGS]: fails if a test fails or any process writes a report.
sanitize_with() {
  local kind=$1 out file tests failed=0
  out=$(realpath "$BUILD")/sanitize-$kind
  tests=$(IFS='|' && echo "^(${SANITIZED_TESTS[*]})$")
  CC=gcc CXX=g++ BUILD=$out HOLDFAST_CMAKE_ARGS=-DHOLDFAST_SANITIZE=$kind \
    cmd_build "${SANITIZED_PROGRAMS[@]}" || return
  for file in "${ORDINARY_FILES[@]}"; do ln -sf "../../$file" "$out/$file"; done
  ln -sfn ../tools "$out/tools"
  rm -rf "$out/reports"
  mkdir "$out/reports"
  HOLDFAST_SEEDS=${HOLDFAST_SEEDS:-20} RESULTS=$out/Testing/results.xml \
    run_ctest "$out" -R "$tests" "${@:2}" || failed=1
  if [ -n "$(ls -A "$out/reports")" ]; then
    grep -ah '^SUMMARY: ' "$out/reports"/* | sort | uniq -c | sort -rn || true
    say "the $kind sanitizer wrote reports: see $out/reports/"
    failed=1
  fi
  return $failed
}

sanitize() {
  local kinds=(thread address) kind failed=0
  case ${1:-} in
    thread | address) kinds=("$1") && shift ;;
    "" | -*) ;;
    *) say "sanitize takes 'thread', 'address' or neither (both), not '$1'" && return 2 ;;
  esac
  cmd_build "${ORDINARY_TARGETS[@]}"
  setup_etcd3
  for kind in "${kinds[@]}"; do sanitize_with "$kind" "$@" || failed=1; done
  return $failed
}
