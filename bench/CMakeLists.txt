# Certificates for measurements and tests.
add_library(holdfast_test_certificates STATIC cluster/certificates.cc)
target_link_libraries(holdfast_test_certificates PUBLIC holdfast_base PRIVATE holdfast_certificate)

# First in a program's list, so that its clock is found before the C library's.
add_library(holdfast_wall_clock SHARED cluster/wall_clock.cc)
set_target_properties(holdfast_wall_clock PROPERTIES
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
target_include_directories(holdfast_wall_clock PUBLIC ${PROJECT_SOURCE_DIR})
target_link_libraries(holdfast_wall_clock PRIVATE absl::time)

add_library(holdfast_reserved_port STATIC cluster/reserved_port.cc)
target_link_libraries(holdfast_reserved_port PUBLIC holdfast_base)

# Servers as child processes: for the bench, the process tests and the drills.
add_library(holdfast_local_cluster STATIC
  cluster/connect.cc
  cluster/endpoint.cc
  cluster/local_cluster.cc
  cluster/member_socket.cc
  cluster/move_leader.cc
  cluster/server_process.cc
  cluster/tcp_proxy.cc)
target_link_libraries(holdfast_local_cluster
  PUBLIC holdfast_reserved_port holdfast_base holdfast_library_stubs holdfast_client
  PRIVATE holdfast_test_certificates OpenSSL::SSL)

# The part of the load and the harness that the demo needs too.
add_library(holdfast_bench_core STATIC
  load/histogram.cc load/keys.cc load/operation.cc load/proc_stats.cc load/run_stats.cc
  load/time_series.cc load/workload.cc
  harness/account_set.cc harness/agent_process.cc harness/auth_calls.cc harness/drill_load.cc
  harness/http_client.cc harness/interrupts.cc harness/line_process.cc harness/metrics_page.cc
  harness/plot.cc harness/raw_calls.cc harness/report.cc harness/run_program.cc)
target_link_libraries(holdfast_bench_core
  PUBLIC holdfast_local_cluster holdfast_crypto nlohmann_json::nlohmann_json OpenSSL::Crypto
         Threads::Threads
  PRIVATE absl::function_ref holdfast_deps::cairo)

# The rest of them, and the suites of holdfast-bench, as a library so that tests can link them.
add_library(holdfast_bench_lib STATIC
  load/grpc_transport.cc load/kernel_counts.cc load/native_transport.cc load/runner.cc
  load/schedule.cc load/thread_usage.cc
  harness/client_storm.cc harness/file_tree.cc harness/go_load.cc harness/goals.cc harness/html_report.cc
  harness/lease_streams.cc harness/options.cc harness/options_check.cc harness/put_load.cc
  harness/session.cc harness/side_by_side.cc harness/watch_message.cc harness/watchers.cc
  suites/accounts.cc suites/accounts_checks.cc suites/agent.cc suites/agent_calls.cc suites/auth.cc
  suites/auth_cost.cc suites/auth_storm.cc suites/auth_users.cc suites/bare_crypto.cc
  suites/catchup.cc suites/changes.cc suites/changes_metadata.cc suites/client_port.cc
  suites/compaction.cc suites/compare.cc suites/compare_report.cc suites/failover.cc suites/lease.cc
  suites/members.cc suites/mirror.cc suites/scale.cc suites/sites.cc suites/watch.cc
  suites/mirror_open.cc suites/mirror_process.cc suites/mirror_workers.cc harness/write_notice.cc
  suites/agent_http.cc suites/expiring_keys.cc suites/write_path.cc
  suites/agent_files.cc suites/changes_apply.cc suites/mirror_cache.cc suites/mirror_python.cc
  harness/existing_cluster.cc harness/fleet.cc harness/fleet_client.cc harness/light_connection.cc
  harness/options_parse.cc harness/own_keys.cc suites/mirror_fleet.cc suites/scale_recovery.cc
  suites/mirror_site_agents.cc
  scaling/exchange_load.cc scaling/fan_out_model.cc scaling/model_command.cc scaling/scale_model.cc
  scaling/scale_parameters.cc scaling/scale_simulation.cc scaling/stage_cost.cc)
target_link_libraries(holdfast_bench_lib
  PUBLIC holdfast_bench_core holdfast_api holdfast_load_admission CLI11::CLI11
  PRIVATE absl::function_ref holdfast_deps::crypt holdfast_deps::nghttp2 holdfast_terminal
          OpenSSL::SSL)
# It includes <linux/tcp.h>, which conflicts with <netinet/tcp.h>.
set_source_files_properties(load/thread_usage.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

# The Python programs of `mirror` and the drills' services in other languages are built in.
set(scripts suites/mirror_python.py suites/mirror_python_reads.py drills/services/config_reader.js
  drills/services/config_reader.py drills/services/config_worker.js)
set(embedded mirror_python_py.inc mirror_python_reads_py.inc service_scripts.cc)
add_custom_command(OUTPUT ${embedded}
  COMMAND ${CMAKE_COMMAND} "-DSCRIPTS=${scripts}" -P ${CMAKE_CURRENT_SOURCE_DIR}/embed_scripts.cmake
  DEPENDS ${scripts} embed_scripts.cmake drills/service_scripts.cc.in
  VERBATIM)
add_custom_target(holdfast_bench_scripts DEPENDS ${embedded})
add_dependencies(holdfast_bench_lib holdfast_bench_scripts)
target_include_directories(holdfast_bench_lib PRIVATE ${CMAKE_CURRENT_BINARY_DIR})

# holdfast-bench drill: what services with the client library go through. The first library has
# what all drills share, and june-12, which the demo plays.
add_library(holdfast_drills_core STATIC
  drills/auth_store.cc drills/drill_oracle.cc drills/drill_run.cc drills/drills.cc
  drills/etcd_reader.cc drills/june_12.cc drills/june_12_agent.cc drills/june_12_etcd.cc
  drills/june_12_logins.cc drills/june_12_new_machine.cc drills/june_12_people.cc
  drills/june_12_report.cc drills/june_12_worker.cc drills/load.cc drills/login_process.cc
  drills/login_service_pair.cc drills/request_rate.cc drills/standard.cc drills/store.cc drills/timeline.cc
  ${CMAKE_CURRENT_BINARY_DIR}/service_scripts.cc)
add_dependencies(holdfast_drills_core holdfast_bench_scripts)
target_link_libraries(holdfast_drills_core PUBLIC holdfast_bench_core)
add_library(holdfast_drills STATIC
  drills/all_gone.cc drills/bad_config.cc drills/clocks_apart.cc drills/cold_start.cc
  drills/deposed_leader.cc drills/disk_damage.cc drills/features.cc drills/fork.cc
  drills/flood.cc
  drills/generations.cc drills/half_open.cc drills/herd.cc drills/leader_killed.cc drills/logins.cc
  drills/november_18.cc drills/paused.cc drills/people_restart.cc drills/quorum_lost.cc
  drills/reboot.cc drills/registry.cc drills/repair.cc drills/restore.cc drills/revoked.cc
  drills/partitioned_auth.cc drills/rollout.cc drills/server_view.cc drills/service.cc
  drills/service_process.cc drills/unavailable.cc)
target_link_libraries(holdfast_drills PUBLIC holdfast_drills_core holdfast_bench_lib)
# The drills mostly wait. Not -O0: the linker would give its slow copies of templates to the load.
target_compile_options(holdfast_drills_core PRIVATE -O1)
target_compile_options(holdfast_drills PRIVATE -O1)

add_executable(holdfast-bench main.cc)
target_link_libraries(holdfast-bench PRIVATE holdfast_drills)
add_dependencies(holdfast-bench holdfast_wall_clock)  # the drill clocks-apart
include(GNUInstallDirs)
install(TARGETS holdfast-bench RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT holdfast_bench)
# The drills run this example; drills/login_process.cc looks for it there.
add_dependencies(holdfast-bench holdfast_example_login_service)
install(TARGETS holdfast_example_login_service
        RUNTIME DESTINATION libexec/holdfast COMPONENT holdfast_bench)

if(BUILD_TESTING)
  add_subdirectory(micro)
endif()

# ./dev demo
add_executable(holdfast-demo demo/corpus.cc demo/demo.cc demo/main.cc demo/service_watch.cc)
target_link_libraries(holdfast-demo PRIVATE holdfast_local_cluster holdfast::holdfast CLI11::CLI11)
target_compile_options(holdfast-demo PRIVATE -O0)  # It mostly waits.
add_executable(holdfast-demo-outage demo/outage_main.cc)
target_link_libraries(holdfast-demo-outage PRIVATE holdfast_drills_core)
# What the demo needs for its first result, and all that it needs.
add_custom_target(demo_start)
add_dependencies(demo_start holdfastd holdfast-demo holdfast_example_config_service)
add_custom_target(demo)
add_dependencies(demo demo_start holdfast-demo-outage holdfast-agent holdfast_example_login_service)
