// Keeps a RightsTable in the file `agent.readers`, so that a restart in an outage locks nobody out
// and lets nobody back in. The file has digests of tokens, never a token.
// Threads: one at a time, except where noted.
#pragma once

#include <atomic>
#include <cstddef>
#include <optional>
#include <string>

#include "agent/store/rights_table.h"
#include "base/log_limit.h"
#include "base/runtime.h"
#include "client/disk/last_good.h"
#include "client/disk/record_log.h"
#include "holdfast/agent.pb.h"

namespace holdfast::agent {

class RightsFile {
 public:
  // With an empty `dir` nothing is kept.
  RightsFile(base::Runtime* runtime, const std::string& dir);

  void Load(RightsTable* table);
  // Nothing is written before the first Rewrite, or after Close.
  void Rewrite(RightsTable& table);
  void Close() { open_ = false; }
  void Remove();
  // As RightsTable::Listener. If it cannot be written, the outdated file is removed.
  void Append(const Reader* reader, const Era& era, const Said* said);
  // It has grown to several times the table's size, or could not be written.
  bool wants_rewrite() const;
  // These two from any thread.
  void SyncIfChanged();
  bool failing() const { return failing_; }

  // For a hand-over, where the tokens go along.
  void Bequeath(RightsTable& table, v1::AgentEstate* out) const;
  void Take(const v1::AgentEstate::Rights& record, RightsTable* table) const;

 private:
  v1::AgentEstate::Rights ToRecord(const Reader* reader, const Era& era, const Said* said) const;
  void Conclude(const absl::Status& written);

  base::Runtime* const runtime_;
  const internal::Surroundings machine_ = internal::Surroundings::OfThisMachine();
  const bool kept_;
  const internal::RecordLog log_;
  bool open_ = false;
  size_t rewritten_ = 0;  // records
  size_t appended_ = 0;
  std::atomic<bool> changed_ = false;
  std::atomic<bool> failing_ = false;
  base::LogLimit warnings_;
};

}  // namespace holdfast::agent
