// How a member divides its memory between its store and its other work (docs/run/sizing.md#memory).
//
// All values are upper limits, in bytes. The caches and buffers allocate memory only as data
// arrives.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "server/config/config.h"

namespace holdfast::server {

struct StoreMemory {
  uint64_t budget = 0;  // The total that is divided among the fields below.
  // The store's own cache of keys' records, and RocksDB's block cache.
  uint64_t record_cache = 0;
  uint64_t block_cache = 0;
  // The size of each of up to three write buffers, in which the store collects writes before
  // RocksDB gets them. Flushing one into RocksDB needs as much again.
  uint64_t write_buffer = 0;
  // The size of RocksDB's memtables. They use twice as much during a flush.
  uint64_t memtables = 0;
};

// Returns the budget to use without --store-memory-bytes. `machine_bytes` is the physical memory.
// `limit` is the memory limit of the process's cgroup, or nullopt if it has none.
uint64_t DefaultStoreMemory(uint64_t machine_bytes, std::optional<uint64_t> limit);

// Divides the budget in `config`, or `default_budget` if `config` has none. A nonzero
// Config::cache_bytes replaces the block cache's share, so the sum may then exceed the budget.
StoreMemory DivideStoreMemory(const Config& config, uint64_t default_budget);

// The same, with the default budget for this machine.
StoreMemory DivideStoreMemory(const Config& config);

// What a memory limit leaves for the work outside the store. Each part also has a limit of its own,
// and the lower one applies.
struct WorkMemory {
  uint64_t response = UINT64_MAX;     // The keys and values of one read.
  uint64_t responses = UINT64_MAX;    // Those of all large reads together.
  uint64_t connections = UINT64_MAX;  // Requests, and responses that are not sent yet.
  uint64_t watch_queue = UINT64_MAX;  // Each of the three stages in which events wait.
  uint64_t log_entries = UINT64_MAX;  // Committed entries of the Raft log.
  // Applying one write. This is rare and brief, so it has no share of its own.
  uint64_t write = UINT64_MAX;
  // While the whole process uses this much, the shares shrink (base/memory_pressure.h).
  uint64_t high = UINT64_MAX;
};

// Divides what `limit` leaves beside the store's budget.
WorkMemory DivideWorkMemory(uint64_t store_budget, std::optional<uint64_t> limit);
// The same, for this process's cgroup.
WorkMemory DivideWorkMemory(const Config& config);

// Returns by how much to multiply the limits on clients' reports and check-ins, which are set for
// a member with 1 GiB. `memory_bytes` is the memory limit, or else the machine's memory.
size_t ClientLimitFactor(uint64_t memory_bytes);
size_t ClientLimitFactor();

}  // namespace holdfast::server
