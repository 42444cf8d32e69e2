# Certificates for measurements and tests.
add_library(holdfast_test_certificates STATIC cluster/certificates.cc)
target_link_libraries(holdfast_test_certificates PUBLIC holdfast_base PRIVATE OpenSSL::Crypto)

# First in a program's list, so that its clock is found before the C library's.
add_library(holdfast_wall_clock SHARED cluster/wall_clock.cc)
set_target_properties(holdfast_wall_clock PROPERTIES
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
target_include_directories(holdfast_wall_clock PUBLIC ${PROJECT_SOURCE_DIR})

# Servers as child processes: for the bench, the process tests and the drills.
add_library(holdfast_local_cluster STATIC
  cluster/dial.cc
  cluster/endpoint.cc
  cluster/local_cluster.cc
  cluster/member_socket.cc
  cluster/server_process.cc
  cluster/tcp_proxy.cc)
target_link_libraries(holdfast_local_cluster
  PUBLIC holdfast_base holdfast_api holdfast_client
  PRIVATE holdfast_test_certificates OpenSSL::SSL)

# Everything of holdfast-bench but main(), so that tests can link it.
add_library(holdfast_bench_lib STATIC
  harness/auth_calls.cc
  harness/drill_load.cc
  harness/go_load.cc
  harness/goals.cc
  harness/html_report.cc
  harness/lease_streams.cc
  harness/metrics_page.cc
  harness/options.cc
  harness/options_check.cc
  harness/put_load.cc
  harness/raw_calls.cc
  harness/report.cc
  harness/session.cc
  harness/side_by_side.cc
  harness/watch_message.cc
  harness/watchers.cc
  load/grpc_transport.cc
  load/histogram.cc
  load/keys.cc
  load/native_transport.cc
  load/operation.cc
  load/proc_stats.cc
  load/run_stats.cc
  load/runner.cc
  load/schedule.cc
  load/time_series.cc
  load/workload.cc
  suites/catchup.cc
  suites/client_port.cc
  suites/compaction.cc
  suites/compare.cc
  suites/compare_report.cc
  suites/failover.cc
  suites/lease.cc
  suites/members.cc
  suites/mirror.cc
  suites/scale.cc
  suites/watch.cc)
target_link_libraries(holdfast_bench_lib PUBLIC
  holdfast_local_cluster nlohmann_json::nlohmann_json CLI11::CLI11 Threads::Threads)
# suites/mirror.cc looks into what a mirror holds; load/native_transport.cc calls through the library.
target_link_libraries(holdfast_bench_lib PRIVATE holdfast_client absl::function_ref)

# holdfast-bench auth: what users and roles cost.
find_library(NGHTTP2 nghttp2 REQUIRED)
add_library(holdfast_bench_auth STATIC
  harness/crowd.cc
  suites/auth.cc
  suites/auth_cost.cc
  suites/auth_storm.cc
  suites/auth_users.cc)
target_link_libraries(holdfast_bench_auth PUBLIC holdfast_bench_lib PRIVATE holdfast_crypto ${NGHTTP2})

# holdfast-bench accounts: what the checks of a service's own users cost.
add_library(holdfast_bench_accounts STATIC
  harness/account_set.cc
  suites/accounts.cc
  suites/accounts_checks.cc
  suites/bare_crypto.cc)
target_link_libraries(holdfast_bench_accounts
  PUBLIC holdfast_bench_lib holdfast_crypto OpenSSL::Crypto PRIVATE crypt)

# holdfast-bench agent: holdfast-agent beside a member.
add_library(holdfast_bench_agent STATIC
  harness/agent_process.cc
  suites/agent.cc
  suites/agent_calls.cc)
target_link_libraries(holdfast_bench_agent PUBLIC holdfast_bench_lib)

# Figures of the drills.
find_package(PkgConfig REQUIRED)
pkg_check_modules(CAIRO REQUIRED IMPORTED_TARGET cairo)
add_library(holdfast_plot STATIC harness/plot.cc)
target_link_libraries(holdfast_plot PUBLIC holdfast_base PRIVATE PkgConfig::CAIRO)

# The services in other languages are built into the drills.
foreach(language js py)
  set(script ${CMAKE_CURRENT_SOURCE_DIR}/drills/services/config_reader.${language})
  file(READ ${script} config_reader_${language})
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${script})
endforeach()
configure_file(drills/service_scripts.cc.in service_scripts.cc @ONLY)

# holdfast-bench drill: what services with the client library go through.
add_library(holdfast_drills STATIC
  drills/all_gone.cc
  drills/bad_config.cc
  drills/cold_start.cc
  drills/deposed_leader.cc
  drills/disk_damage.cc
  drills/drill_oracle.cc
  drills/drill_run.cc
  drills/drills.cc
  drills/etcd_reader.cc
  drills/features.cc
  drills/fork.cc
  drills/generations.cc
  drills/half_open.cc
  drills/herd.cc
  drills/june_12.cc
  drills/june_12_etcd.cc
  drills/june_12_report.cc
  drills/leader_killed.cc
  drills/load.cc
  drills/november_18.cc
  drills/paused.cc
  drills/quorum_lost.cc
  drills/reboot.cc
  drills/registry.cc
  drills/repair.cc
  drills/request_rate.cc
  drills/restore.cc
  drills/revoked.cc
  drills/server_view.cc
  drills/service.cc
  drills/service_process.cc
  drills/standard.cc
  drills/store.cc
  drills/timeline.cc
  drills/unavailable.cc
  # With auth turned on.
  drills/auth_store.cc
  drills/clocks_apart.cc
  drills/june_12_logins.cc
  drills/logins.cc
  drills/rights_cut_off.cc
  # With a service's own users.
  drills/june_12_people.cc
  drills/login_process.cc
  drills/login_site.cc
  drills/people_restart.cc
  # Other programs as services.
  drills/run_program.cc
  drills/line_process.cc
  drills/june_12_agent.cc
  ${CMAKE_CURRENT_BINARY_DIR}/service_scripts.cc)
target_link_libraries(holdfast_drills PUBLIC
  holdfast_plot holdfast_bench_accounts holdfast_bench_agent holdfast_bench_lib holdfast::holdfast
  CLI11::CLI11)

# holdfast-bench stages and model: what an operation costs, and what other machines would give.
add_library(holdfast_scaling STATIC
  scaling/exchange_load.cc
  scaling/fan_out_model.cc
  scaling/model_command.cc
  scaling/scale_model.cc
  scaling/scale_parameters.cc
  scaling/scale_simulation.cc
  scaling/stage_cost.cc
  load/thread_usage.cc)
target_link_libraries(holdfast_scaling PUBLIC
  holdfast_drills holdfast_load_admission nlohmann_json::nlohmann_json)

# holdfast-bench write-path: three goals of a put, and what the kernel counts of it.
add_library(holdfast_bench_write_path STATIC load/kernel_counts.cc suites/write_path.cc)
target_link_libraries(holdfast_bench_write_path PUBLIC holdfast_scaling)

# holdfast-bench changes: history, rollback, and what notes cost.
add_library(holdfast_bench_changes STATIC suites/changes.cc suites/changes_notes.cc)
target_link_libraries(holdfast_bench_changes PUBLIC holdfast_scaling)

add_executable(holdfast-bench main.cc)
target_link_libraries(holdfast-bench PRIVATE
  holdfast_bench_accounts holdfast_bench_auth holdfast_bench_changes
  holdfast_bench_write_path holdfast_drills holdfast_scaling)
add_dependencies(holdfast-bench holdfast_wall_clock)  # the drill clocks-apart
include(GNUInstallDirs)
install(TARGETS holdfast-bench RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT holdfast_bench)
# The drills run this example; drills/login_process.cc looks for it there.
add_dependencies(holdfast-bench holdfast_example_login_service)
install(TARGETS holdfast_example_login_service
        RUNTIME DESTINATION libexec/holdfast COMPONENT holdfast_bench)

# Micro benchmarks. Each is left out while its file or the library it measures does not exist.
function(holdfast_micro_bench name needed_target)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/micro/${name}.cc AND TARGET ${needed_target})
    add_executable(${name} micro/${name}.cc)
    target_link_libraries(${name} PRIVATE ${needed_target} ${ARGN} benchmark::benchmark_main)
  endif()
endfunction()
# jemalloc first, as in holdfastd.
find_library(JEMALLOC jemalloc REQUIRED)
holdfast_micro_bench(mvcc_bench holdfast_mvcc ${JEMALLOC} RocksDB::rocksdb-shared)
holdfast_micro_bench(history_bench holdfast_mvcc ${JEMALLOC} RocksDB::rocksdb-shared)
holdfast_micro_bench(apply_bench holdfast_server_request ${JEMALLOC})
holdfast_micro_bench(log_bench holdfast_raft_log RocksDB::rocksdb-shared)
holdfast_micro_bench(core_bench holdfast_raft)
# jemalloc first, as in holdfastd.
holdfast_micro_bench(replication_bench holdfast_server_peers ${JEMALLOC} holdfast_raft holdfast_raft_log)
holdfast_micro_bench(mirror_bench holdfast_client holdfast_base absl::flat_hash_map)

# ./dev demo
add_executable(holdfast-demo demo/corpus.cc demo/demo.cc demo/main.cc demo/service_watch.cc)
target_link_libraries(holdfast-demo PRIVATE holdfast_local_cluster holdfast::holdfast CLI11::CLI11)

# What a call of the client library costs.
add_executable(client_bench micro/client_bench.cc)
target_link_libraries(client_bench PRIVATE
  holdfast::holdfast holdfast_base holdfast_api CLI11::CLI11 gRPC::grpc++ holdfast_warnings)
