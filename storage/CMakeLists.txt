add_compile_options(${HOLDFAST_MEMBER_OPTIONS})

add_library(holdfast_damage STATIC damage.cc)
target_link_libraries(holdfast_damage PUBLIC holdfast_base)
add_library(holdfast_file STATIC file.cc file_shrinking.cc)
target_link_libraries(holdfast_file PUBLIC holdfast_base)
add_library(holdfast_mvcc STATIC
  history_appender.cc history_codec.cc history_files.cc history_reader.cc
  mvcc_events.cc mvcc_folds.cc mvcc_layer.cc mvcc_sight.cc mvcc_record_cache.cc mvcc_env.cc mvcc_table_file.cc
  mvcc_codec.cc mvcc_database.cc mvcc_import.cc mvcc_notes.cc mvcc_options.cc mvcc_range.cc mvcc_reader.cc mvcc_rewrite.cc
  mvcc_store.cc mvcc_view.cc mvcc_writer.cc)
target_link_libraries(holdfast_mvcc
  PUBLIC holdfast_damage holdfast_file holdfast_base PRIVATE RocksDB::rocksdb-shared lz4)
add_library(holdfast_raft_log STATIC log_index.cc log_record.cc log_recovery.cc log_scan.cc
  log_segment.cc memory_log.cc segmented_log.cc)
target_link_libraries(holdfast_raft_log PUBLIC holdfast_damage holdfast_file holdfast_base)
