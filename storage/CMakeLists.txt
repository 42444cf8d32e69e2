add_library(holdfast_damage STATIC damage.cc)
target_link_libraries(holdfast_damage PUBLIC holdfast_base)
add_library(holdfast_file STATIC file.cc file_shrinking.cc)
target_link_libraries(holdfast_file PUBLIC holdfast_base)
add_library(holdfast_mvcc STATIC
  mvcc/history_appender.cc mvcc/history_codec.cc mvcc/history_files.cc mvcc/history_reader.cc
  mvcc/mvcc_events.cc mvcc/mvcc_expiry.cc mvcc/mvcc_folds.cc mvcc/mvcc_write_buffer.cc mvcc/mvcc_merged_view.cc mvcc/mvcc_record_cache.cc mvcc/mvcc_env.cc mvcc/mvcc_table_file.cc
  mvcc/compaction_space.cc mvcc/level0_pressure.cc
  mvcc/mvcc_codec.cc mvcc/mvcc_database.cc mvcc/mvcc_import.cc mvcc/mvcc_notes.cc mvcc/mvcc_options.cc mvcc/mvcc_range.cc mvcc/mvcc_reader.cc mvcc/mvcc_rewrite.cc
  mvcc/empty_spans.cc mvcc/live_count.cc
  mvcc/count_blocks.cc mvcc/key_count.cc mvcc/key_index.cc mvcc/page_counts.cc mvcc/mvcc_store.cc mvcc/mvcc_view.cc mvcc/mvcc_writer.cc)
target_link_libraries(holdfast_mvcc
  PUBLIC holdfast_damage holdfast_file holdfast_base PRIVATE RocksDB::rocksdb-shared holdfast_deps::lz4)
add_library(holdfast_raft_log STATIC log/log_index.cc log/log_record.cc log/log_recovery.cc log/log_scan.cc
  log/log_segment.cc log/memory_log.cc log/segmented_log.cc)
target_link_libraries(holdfast_raft_log PUBLIC holdfast_damage holdfast_file holdfast_base)
