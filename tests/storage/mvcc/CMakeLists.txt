holdfast_test(mvcc_test storage
  DETERMINISTIC expiry_test.cc key_index_test.cc mvcc_codec_test.cc mvcc_concurrency_test.cc
    mvcc_durability_test.cc mvcc_quickcheck_test.cc mvcc_range_test.cc mvcc_test_util.cc
    mvcc_torn_kill_test.cc mvcc_writer_test.cc read_errors_test.cc record_cache_test.cc
    segments_crash_test.cc segments_test.cc deleted_keys_test.cc
  REAL_TIME folds_test.cc level0_pressure_test.cc mvcc_rewrite_test.cc mvcc_torn_test.cc
  LIBS holdfast_mvcc holdfast_fault_file_system RocksDB::rocksdb-shared)
holdfast_optimized_sources(holdfast_mvcc_twin SOURCES mvcc_twin.cc LIBS holdfast_mvcc GTest::gtest)
holdfast_link_first(mvcc_test holdfast_mvcc_twin)
