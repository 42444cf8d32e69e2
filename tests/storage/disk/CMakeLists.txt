# A program of its own, since it takes the place of some of the C library's calls.
holdfast_test(disk_test storage
  DETERMINISTIC gentle_removal_test.cc info_log_test.cc table_reads_test.cc table_writes_test.cc
    ../mvcc/mvcc_test_util.cc
  LIBS holdfast_mvcc)
holdfast_tests_on_disk(disk_test)
