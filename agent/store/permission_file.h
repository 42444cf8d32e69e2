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
  // The file is in `dir`. If `dir` is empty, nothing is persisted.
  PermissionFile(base::Runtime* runtime, const std::string& dir);

  // Adds the file's records to `cache`. A file that is unreadable or corrupt is ignored as a whole,
  // because the lost part may hold a revocation.
  void Load(PermissionCache* cache);
  // Replaces the file with the content of `cache`. Append writes nothing before the first Rewrite,
  // or after Close.
  void Rewrite(PermissionCache& cache);
  void Close() { open_ = false; }
  // Deletes the file, and ignores errors.
  void Remove();
  // Appends one change, as the cache reports it to its listener: `entry` is the token, or null for
  // a change of the cluster's auth version, and `result` is null for a removal. `era` identifies
  // the history of users and roles that it belongs to. It does not sync. If the write fails, the
  // outdated file is removed.
  void Append(const TokenEntry* entry, const AuthEra& era, const AuthResult* result);
  // Returns true if the file has grown to several times the size of the cache, or could not be
  // written.
  bool wants_rewrite() const;
  // Any thread may call these two. SyncIfChanged syncs the file if it was written since the last
  // call. failing() is true from a failed write or sync until the next successful Rewrite.
  void SyncIfChanged();
  bool failing() const { return failing_; }

  // Adds `cache` to `out`, the handoff state that a graceful reload passes to the next agent
  // process. Unlike the file, that state includes the tokens.
  void SaveForReload(PermissionCache& cache, v1::AgentEstate* out) const;
  // Applies one record of the file or of the handoff state to `cache`.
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
