// Checks the net effect of one write against the size limits and guards of its prefixes, before
// anything is written (Limits L3, L4). It is part of the state machine, and so are its messages,
// which write sessions store.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "holdfast/command.pb.h"
#include "server/apply/prefix_counts.h"

namespace holdfast::server {

class LimitCheck {
 public:
  // As with the guards of mirrors, a smaller prefix may grow freely, and lose all keys but one.
  static constexpr int64_t kGrowthGuardBytesMin = 4096;
  static constexpr int64_t kDeleteGuardKeysMin = 10;
  // The most by which a revocation grows an account's record.
  static constexpr int64_t kRevocationBytesMax = 256;

  // Returns false if the command passes whatever it writes. `counts` may be null.
  static bool IsNeeded(const command::v1::Command& command, const PrefixCounts* counts);

  // The arguments of all methods must outlive this object.
  LimitCheck(const command::v1::Command& command, const PrefixCounts& counts,
             const storage::MvccStore::Writer& writer);

  // Call these for the operations of the write, in their order, and then Finish. An error rejects
  // the write, unless it is also disk_status().
  void Add(const etcdserverpb::PutRequest& put);
  absl::Status Add(const etcdserverpb::DeleteRangeRequest& deletion);
  void Add(const ChangeSet& changes);
  absl::Status Finish();

  const absl::Status& disk_status() const { return disk_status_; }

 private:
  struct NewRecord {
    std::string_view key;
    std::string_view value;
    std::string_view metadata = {};
  };
  // What the write does to one prefix.
  struct Effect {
    int64_t keys = 0;
    int64_t bytes = 0;
    int64_t deleted_keys = 0;   // Those that the deletion guard counts.
    int64_t largest_value = 0;  // Among the values that are new or grow.
    std::string_view largest_key = {};
  };

  static absl::Status CheckSizes(const v1::PrefixLimits& limits, const PrefixCount& count,
                                 const Effect& effect);
  static absl::Status CheckGuards(const v1::PrefixLimits& limits, const PrefixCount& count,
                                  const Effect& effect);
  void AddChange(const storage::KeyValue* before, const NewRecord* after, std::string_view key);
  absl::Status AddRanges();
  absl::Status CheckLargeRange(const LimitRules::Rule* rule, const storage::KeySpan& range);

  const PrefixCounts& counts_;
  const storage::MvccStore::Writer& writer_;
  const bool passes_guards_;
  bool is_revocation_;
  bool may_be_rejected_ = false;
  absl::Status disk_status_;
  std::map<std::string_view, std::optional<NewRecord>> keys_;  // These override ranges_.
  std::vector<storage::KeySpan> ranges_;
  std::map<const LimitRules::Rule*, Effect> effects_;  // The rules lie in one sorted array.
};

}  // namespace holdfast::server
