# What a member is told, and its directory. It is apart because the man pages link it.
add_library(holdfast_server_config STATIC
  config/compaction_policy.cc config/config.cc config/config_file.cc config/data_dir.cc
  config/etcd_flags.cc config/flag_table.cc config/flags.cc config/jwt_options.cc
  config/memory_monitor.cc config/store_memory.cc)
target_link_libraries(holdfast_server_config
  PUBLIC holdfast_wire holdfast_damage holdfast_protocol
  PRIVATE CLI11::CLI11 nlohmann_json::nlohmann_json tomlplusplus::tomlplusplus)

# JSON Schema. It is apart, so that valijson's headers and its macro reach no other source.
add_library(holdfast_json_schema STATIC
  schema/assertions.cc schema/evaluation.cc schema/json_schema.cc schema/schema_compiler.cc)
target_compile_definitions(holdfast_json_schema PRIVATE VALIJSON_USE_EXCEPTIONS=1)
target_link_libraries(holdfast_json_schema PUBLIC holdfast_base
  PRIVATE holdfast_deps::valijson holdfast_deps::re2 nlohmann_json::nlohmann_json
          absl::flat_hash_set absl::int128)

# The files of the operators' page, as a source file.
set(page_bytes ${CMAKE_CURRENT_BINARY_DIR}/page_bytes.cc)
file(GLOB page_files CONFIGURE_DEPENDS ui/page/*.html ui/page/*.css ui/page/*.js)
add_custom_command(
  OUTPUT ${page_bytes}
  COMMAND ${CMAKE_COMMAND} -DPAGE=${CMAKE_CURRENT_SOURCE_DIR}/ui/page -DOUTPUT=${page_bytes}
          -P ${CMAKE_CURRENT_SOURCE_DIR}/ui/page_bytes.cmake
  DEPENDS ui/page_bytes.cmake ${page_files}
  VERBATIM)

# One library for all folders, so that its units are full (cmake/units.cmake). A test checks which
# folder may include which (ARCHITECTURE.md).
add_library(holdfast_server STATIC
  rights/accesses.cc rights/auth_backup.cc rights/auth_change.cc rights/auth_records.cc
  rights/auth_tables.cc rights/recovery_votes.cc rights/caller_permissions.cc
  apply/alarm_set.cc apply/apply_auth.cc apply/apply_check.cc apply/apply_command.cc
  apply/apply_lease.cc apply/apply_session.cc apply/command_keys.cc apply/db_directory.cc
  apply/epochs.cc  apply/kv_codec.cc apply/kv_validate.cc apply/lease_record.cc apply/marker_keys.cc apply/session_table.cc
  apply/pseudo_members.cc apply/state_machine.cc apply/txn_execution.cc
  peers/address_file.cc
  peers/known_peers.cc peers/peer_validation.cc
  peers/peers.cc peers/routes.cc peers/sites.cc
  peers/peer_calls.cc peers/peer_codec.cc peers/peer_disks.cc peers/peer_port.cc
  peers/peer_snapshot_assembler.cc peers/peer_snapshot_partials.cc peers/peer_snapshot_receiver.cc
  peers/peer_snapshot_sender.cc peers/peer_stream.cc peers/peer_transport.cc
  request/admission.cc request/response_helpers.cc request/background_task.cc request/write_metadata.cc request/request_pipeline.cc
  request/client_table.cc
  request/responders.cc request/write_queue.cc request/write_window.cc
  request/rejection_pacer.cc
  metrics/measured_storage.cc metrics/metrics.cc metrics/process_metrics.cc metrics/rpc_metrics.cc
  metrics/server_metrics.cc
  kv/exchange_codec.cc kv/exchange_request.cc kv/exchange_permissions.cc kv/exchange_service.cc
  kv/exchange_stream.cc kv/key_values.cc kv/kv_reads.cc kv/kv_service.cc kv/range_stream.cc
  kv/session_clock.cc kv/session_evictor.cc kv/session_metrics.cc kv/session_service.cc
  kv/session_stamp.cc apply/session_census.cc doctor/session_checkup.cc
  kv/exchange_writes.cc kv/write_memory.cc kv/write_pacer.cc
  expiry/clock_votes.cc expiry/cluster_clock.cc expiry/expiry.cc expiry/part_sweeper.cc
  request/attribute_gate.cc
  watch/response_memory.cc
  watch/watch_catch_up.cc watch/watch_codec.cc watch/watch_hub.cc watch/watch_index.cc
  watch/watch_permissions.cc watch/watch_service.cc watch/watch_stream.cc watch/watching.cc
  lease/lease_clock.cc lease/lease_router.cc lease/lease_service.cc lease/lease_stream.cc
  lease/lease_table.cc lease/leases.cc lease/lessor.cc lease/lessor_core.cc
  lease/lease_ends.cc lease/peer_lease_service.cc
  mirror/approvals.cc mirror/load_stream.cc mirror/mirror_service.cc
  mirror/prefix_summaries.cc
  members/cluster_service.cc members/first_revision.cc
  members/member_answer.cc members/member_changer.cc members/member_rules.cc
  members/member_service.cc members/members.cc members/peer_member_service.cc members/publisher.cc
  members/history_check.cc members/own_store.cc members/revision_service.cc members/store_replacement.cc
  members/call_gate.cc members/new_store_gate.cc members/version_gate.cc members/store_record.cc members/store_service.cc
  maintenance/compactor.cc maintenance/divergence.cc maintenance/divergence_checker.cc
  maintenance/downgrade.cc maintenance/history_limits.cc maintenance/maintenance.cc
  maintenance/maintenance_service.cc maintenance/snapshot_export.cc maintenance/snapshot_stream.cc
  maintenance/reclaim_schedule.cc maintenance/space_guard.cc maintenance/state_hash.cc
  maintenance/backup_inquiry.cc maintenance/space_alarm.cc maintenance/space_plan.cc
  concurrency/caller_terms.cc concurrency/candidacy.cc concurrency/coordination.cc
  concurrency/election_service.cc concurrency/inner_client.cc
  concurrency/lock_service.cc concurrency/observation.cc concurrency/queue_wait.cc
  concurrency/retry_pause.cc concurrency/waiting_calls.cc
  auth/audit_file.cc auth/audit_log.cc auth/auth.cc auth/auth_handler.cc auth/auth_host.cc
  auth/auth_service.cc auth/call_audit.cc auth/auth_interceptor.cc auth/identities.cc
  auth/jwt_tokens.cc auth/logins.cc auth/root_password_file.cc auth/password_pool.cc
  auth/root_recovery.cc auth/rpc_permissions.cc auth/tokens.cc auth/auth_maintenance.cc
  auth/ended_tokens.cc auth/certificate_revocations.cc auth/reader_listing.cc
  members/version_raiser.cc
  changes/change_plan.cc changes/changed_keys.cc changes/changes_service.cc changes/differences.cc
  changes/history_list.cc changes/revision_lookup.cc changes/plan_warnings.cc
  changes/revocations.cc rollouts/steering_plan.cc
  apply/apply_proposal.cc apply/apply_staging.cc apply/marker_writes.cc apply/revision_metadata.cc
  apply/credential_prefixes.cc rollouts/failed_changes.cc rollouts/fleet_status.cc rollouts/steering.cc
  rollouts/chosen_mirrors.cc rollouts/trial_decision.cc rollouts/verdicts.cc
  rollouts/required_checks.cc rollouts/service_observer.cc rollouts/verdict_table.cc
  rollouts/proposals.cc
  apply/staging_records.cc
  apply/schema_check.cc apply/schema_rules.cc request/schema_checker.cc rollouts/schema_calls.cc
  apply/limit_check.cc apply/limit_rules.cc apply/prefix_counts.cc request/rule_approvals.cc
  doctor/accounts_checkup.cc doctor/history_checkup.cc doctor/restore_checkup.cc
  request/write_rates.cc rollouts/limit_plans.cc rollouts/limited_prefixes.cc
  rollouts/rollout_cache.cc rollouts/census_rounds.cc rollouts/check_ins.cc rollouts/controller.cc
  rollouts/driver.cc rollouts/past_rollouts.cc rollouts/plans.cc rollouts/rollout_writer.cc
  rollouts/rollouts_service.cc rollouts/rules.cc
  tls/auto_tls.cc tls/browser_rules.cc tls/exposure.cc tls/member_tls.cc
  http/client_port.cc http/descriptor_plan.cc http/health.cc http/turn_away_rule.cc
  doctor/cause_finder.cc doctor/endpoint_coverage.cc doctor/site_coverage.cc doctor/problem_summary.cc doctor/store_usage.cc
  doctor/client_census.cc ui/overview_service.cc ui/page_files.cc ui/shared_rounds.cc
  ui/deleted_live_keys.cc ui/write_status.cc doctor/checkup.cc doctor/client_diagnosis.cc doctor/diagnosis.cc
  request/client_access.cc request/slow_requests.cc request/visibility.cc
  start/backup_reader.cc start/fatal.cc start/first_identity.cc start/force_new_cluster.cc
  start/identity.cc start/join.cc start/repair.cc start/restore_import.cc start/thread_policy.cc
  start/founding.cc
  start/outdated_store.cc start/shrinking_backup.cc
  peer_metrics.cc replica.cc server.cc ${page_bytes})
target_link_libraries(holdfast_server
  PUBLIC holdfast_server_config holdfast_load_admission holdfast_deny_file
         holdfast_workers_kv holdfast_wire_link
         holdfast_messages holdfast_mvcc holdfast_raft_log holdfast_raft holdfast_recovery_request
         holdfast_certificate holdfast_json_schema
         absl::any_invocable absl::flat_hash_set absl::function_ref absl::hash
         absl::inlined_vector absl::span
  PRIVATE holdfast_deps::prometheus-cpp-core OpenSSL::Crypto holdfast_deps::xxhash)

# Unlike a program's own source, an object library uses the precompiled headers.
add_library(holdfastd_main OBJECT main.cc)
target_link_libraries(holdfastd_main PRIVATE holdfast_deps::jemalloc holdfast_server)
add_executable(holdfastd $<TARGET_OBJECTS:holdfastd_main>)
# jemalloc first, so that RocksDB, gRPC and we all allocate through it.
target_link_libraries(holdfastd PRIVATE holdfast_deps::jemalloc holdfast_server)
