# What keeps a member in order: compaction, space, hashes, backups, the check of the members against
# each other.
holdfast_test(maint_test server
  DETERMINISTIC check_digest_test.cc compaction_schedule_test.cc divergence_test.cc
    history_limits_test.cc maint_parts_test.cc state_hash_test.cc reclaim_schedule_test.cc
    rest_schedule_test.cc space_plan_test.cc ../../storage/mvcc/mvcc_test_util.cc
  REAL_TIME compactor_test.cc snapshot_stream_test.cc
  LIBS holdfast_server OpenSSL::Crypto)
# Its fakes bring a namespace `testing` that would hide GoogleTest's from the others.
set_property(SOURCE compactor_test.cc PROPERTY SKIP_UNITY_BUILD_INCLUSION ON)
