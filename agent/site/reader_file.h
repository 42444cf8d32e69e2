// Keeps a site agent's table of readers in the file `site.readers`, so that a restart in an outage
// neither locks out a reader nor admits one that was revoked (Site S3). The file is either the
// newest table or absent: a table that cannot be saved removes it.
//
// Only one thread at a time may use this class, except for failing().
#pragma once

#include <atomic>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>

#include "agent/site/reader_table.h"
#include "base/log_limit.h"
#include "client/common/claim.h"
#include "client/disk/last_good.h"
#include "client/disk/record_log.h"

namespace holdfast::agent {

// A table with the proof of its freshness.
struct ProvenTable {
  std::shared_ptr<const ReaderTable> table;
  internal::Claim freshness;
};

class ReaderFile {
 public:
  explicit ReaderFile(const std::string& dir) : log_(dir + "/site.readers") {}

  // Returns nullopt if the file is missing or damaged, or if an earlier process may have been
  // unable to remove it.
  std::optional<ProvenTable> Load();
  // A new table is synced before this returns. A new proof for the saved table is only appended.
  void Save(const ProvenTable& state);
  void Remove();
  // Returns true from a failed write until the next successful one.
  bool failing() const { return failing_; }

 private:
  absl::Status Rewrite(const ProvenTable& state);
  std::string EncodeRecord(const ProvenTable& state, bool with_table) const;

  const internal::Surroundings machine_ = internal::Surroundings::OfThisMachine();
  const internal::RecordLog log_;
  std::shared_ptr<const ReaderTable> saved_;
  size_t appended_ = 0;
  std::atomic<bool> failing_ = false;
  base::LogLimit warnings_;
};

}  // namespace holdfast::agent
