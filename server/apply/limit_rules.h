// The limits of all prefixes, as an immutable table (Limits L1). Limited prefixes may nest.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "holdfast/rollouts.pb.h"
#include "server/apply/staging_records.h"

namespace holdfast::server {

// The most prefixes with limits. Adding another one fails with ResourceExhausted.
inline constexpr size_t kLimitedPrefixesMax = 4096;

inline bool HasRate(const v1::PrefixLimits& limits) {
  return limits.max_writes_per_second() > 0 || limits.max_bytes_per_second() > 0;
}

class LimitRules {
 public:
  struct Rule {
    v1::PrefixLimits limits;
    int64_t mod_revision = 0;
    const Rule* outer = nullptr;  // The rule of the next shorter prefix that contains this one.

    const std::string& prefix() const { return limits.prefix(); }
    // An approval lifts both guards of a mirror, so only such a rule gives one (Limits L6).
    bool has_both_guards() const {
      return limits.has_max_delete_percent() && limits.has_max_growth();
    }
  };
  using Shared = std::shared_ptr<const LimitRules>;

  LimitRules() = default;
  LimitRules(const LimitRules&) = delete;
  LimitRules& operator=(const LimitRules&) = delete;

  // Records that `known`, a table of the same store, already has are not parsed again. Returns an
  // error if the disk read fails.
  static absl::StatusOr<Shared> Read(RangeReader read, const LimitRules& known);

  // Returns the rule of the longest prefix of `key`, or null. Follow `outer` for the others.
  const Rule* Find(std::string_view key) const;
  const Rule* FindExactly(std::string_view prefix) const;
  // Returns the rules whose prefixes may contain one of the keys.
  std::vector<const Rule*> FindAll(const storage::KeySpan& keys) const;
  const std::vector<Rule>& rules() const { return rules_; }  // Sorted by prefix.

 private:
  std::vector<Rule>::const_iterator FirstAfter(std::string_view key) const;

  std::vector<Rule> rules_;
};

}  // namespace holdfast::server
