# Microbenchmarks are built by their names, or all of them as `micro_benchmarks`.
add_custom_target(micro_benchmarks)
function(holdfast_micro_bench name)
  add_executable(${name} EXCLUDE_FROM_ALL ${name}.cc)
  target_link_libraries(${name} PRIVATE ${ARGN} benchmark::benchmark_main)
  add_dependencies(micro_benchmarks ${name})
endfunction()
# jemalloc first, as in holdfastd.
holdfast_micro_bench(mvcc_bench holdfast_mvcc holdfast_deps::jemalloc RocksDB::rocksdb-shared)
holdfast_micro_bench(history_bench holdfast_mvcc holdfast_deps::jemalloc RocksDB::rocksdb-shared)
holdfast_micro_bench(apply_bench holdfast_server holdfast_deps::jemalloc)
holdfast_micro_bench(log_bench holdfast_raft_log RocksDB::rocksdb-shared)
holdfast_micro_bench(core_bench holdfast_raft)
# jemalloc first, as in holdfastd.
holdfast_micro_bench(replication_bench holdfast_server holdfast_deps::jemalloc)
holdfast_micro_bench(mirror_bench holdfast_client holdfast_base absl::flat_hash_map)

# What a call of the client library costs.
add_executable(client_bench EXCLUDE_FROM_ALL client_bench.cc)
target_link_libraries(client_bench PRIVATE
  holdfast::holdfast holdfast_base holdfast_api CLI11::CLI11 gRPC::grpc++ holdfast_warnings)
add_dependencies(micro_benchmarks client_bench)
