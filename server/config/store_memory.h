// The memory budget of a member's store, and how it is divided (docs/run/sizing.md#memory).
//
// All of it is a limit. The caches and buffers take memory only as data arrives.
#pragma once

#include <cstdint>
#include <optional>

#include "server/config/config.h"

namespace holdfast::server {

struct StoreMemory {
  uint64_t budget = 0;
  uint64_t record_cache = 0;
  uint64_t block_cache = 0;
  uint64_t write_buffer = 0;  // Each of up to three; a fold needs as much again.
  uint64_t memtables = 0;     // RocksDB's, which hold as much again during a flush.
};

// The budget without --store-memory-bytes. `limit` is that of the process's cgroup.
uint64_t DefaultStoreMemory(uint64_t machine_bytes, std::optional<uint64_t> limit);

// `default_budget` applies unless `config` has a budget.
StoreMemory DivideStoreMemory(const Config& config, uint64_t default_budget);

// The same on this machine.
StoreMemory DivideStoreMemory(const Config& config);

}  // namespace holdfast::server
