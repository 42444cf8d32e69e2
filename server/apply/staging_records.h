// Reads the values of the keys in staging_keys.h. Pure. Threads: any.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "holdfast/rollouts.pb.h"
#include "server/apply/staging_keys.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

inline constexpr size_t kRulesMax = 256;
// Of one proposal. They are part of the state machine, so they are not settings.
inline constexpr int64_t kProposalKeysMax = 10'000;
inline constexpr int64_t kProposalBytesMax = int64_t{4} << 20;
inline constexpr int kProposalRangesMax = 128;

// nullopt: no member has written this value under this key.
std::optional<v1::Rule> DecodeRule(std::string_view key, std::string_view value);
// A record cannot name the revision that writes it, so that is filled in from `mod_revision`.
std::optional<v1::Rollout> DecodeRollout(std::string_view value, int64_t mod_revision);

inline bool IsInProgress(const v1::Rollout& rollout) {
  return rollout.state() == v1::Rollout::TRYING || rollout.state() == v1::Rollout::WATCHING;
}
// Such as "rollout 47 of ann".
std::string NameOfRollout(const v1::Rollout& rollout);

// The new value of each key; nullopt: it is deleted.
using ChangeSet = std::map<std::string, std::optional<std::string>, std::less<>>;
std::string EncodeSetEntry(const std::optional<std::string>& value);

// The Range method of a view or of a writer.
using RangeReader =
    absl::FunctionRef<absl::Status(const storage::RangeOptions&, storage::RangeResult*)>;
template <class Store>
auto RangesOf(const Store& store) {
  return [&store](const storage::RangeOptions& options, storage::RangeResult* result) {
    return store.Range(options, result);
  };
}

// Errors: the disk's.
absl::StatusOr<ChangeSet> ReadChangeSet(RangeReader read, int64_t rollout);

// The rules in force. They do not nest.
class RuleTable {
 public:
  using Rules = std::map<std::string, v1::Rule, std::less<>>;

  // Errors: the disk's.
  static absl::StatusOr<RuleTable> Read(RangeReader read);

  // The first rule that applies to any of the keys; null: none does.
  const v1::Rule* Find(const storage::KeySpan& keys) const;
  const Rules& rules() const { return rules_; }

 private:
  Rules rules_;
};

}  // namespace holdfast::server
