// Persists the agent's cache of token permissions in the file `agent.readers`. A restart during an
// outage therefore neither locks out a known caller nor readmits a revoked one. The file contains
// digests of tokens, and never the tokens themselves.
//
// Only one thread at a time may use this class, except where noted.
#pragma once

#include <atomic>
#include <cstddef>
#include <optional>
#include <string>

#include "agent/store/permission_cache.h"
#include "base/log_limit.h"
#include "base/runtime.h"
#include "client/disk/last_good.h"
#include "client/disk/record_log.h"
#include "holdfast/agent.pb.h"

namespace holdfast::agent {

class PermissionFile {
 public:
  // If `dir` is empty, nothing is persisted.
  PermissionFile(base::Runtime* runtime, const std::string& dir);

  void Load(PermissionCache* cache);
  // Replaces the file with the content of `cache`. Nothing is written before the first Rewrite, or
  // after Close.
  void Rewrite(PermissionCache& cache);
  void Close() { open_ = false; }
  void Remove();
  // Appends one change, with the arguments of PermissionCache::Listener. If the write fails, the
  // outdated file is removed.
  void Append(const TokenEntry* entry, const AuthEra& era, const AuthResult* result);
  // Returns true if the file has grown to several times the size of the cache, or could not be
  // written.
  bool wants_rewrite() const;
  // Any thread may call these two.
  void SyncIfChanged();
  bool failing() const { return failing_; }

  // Adds `cache` to the handoff state of a graceful reload. Unlike the file, that state includes
  // the tokens.
  void SaveForReload(PermissionCache& cache, v1::AgentEstate* out) const;
  void ApplyRecord(const v1::AgentEstate::Rights& record, PermissionCache* cache) const;

 private:
  v1::AgentEstate::Rights ToRecord(const TokenEntry* entry, const AuthEra& era,
                                   const AuthResult* result) const;
  void OnWritten(const absl::Status& written);

  base::Runtime* const runtime_;
  const internal::Surroundings machine_ = internal::Surroundings::OfThisMachine();
  const bool enabled_;
  const internal::RecordLog log_;
  bool open_ = false;
  size_t rewritten_ = 0;  // The number of records in the last rewrite.
  size_t appended_ = 0;
  std::atomic<bool> changed_ = false;
  std::atomic<bool> failing_ = false;
  base::LogLimit warnings_;
};

}  // namespace holdfast::agent
