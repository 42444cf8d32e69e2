// Decodes the records of staged rollouts (rules, rollouts and change sets), which are stored under
// the keys in staging_keys.h. A rule makes a prefix staged, and a rollout tries a change set on
// some clients before it commits it. The functions are pure and thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "holdfast/rollouts.pb.h"
#include "server/apply/staging_keys.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

class SchemaRules;

// The most rules in a cluster. Adding another one fails with ResourceExhausted.
inline constexpr size_t kRulesMax = 256;
// The limits of one proposal, which is a write that is stored for a rollout instead of executed.
// They are not configurable, because they are part of the state machine and must be the same on all
// members. They limit the changed keys, the bytes of those keys and their new values, and the range
// deletions. A proposal that exceeds one fails with ResourceExhausted.
inline constexpr int64_t kProposalKeysMax = 10'000;
inline constexpr int64_t kProposalBytesMax = int64_t{4} << 20;
inline constexpr int kProposalRangesMax = 128;

// Parses the JSON of a record. Returns false if it is malformed.
bool ParseStagingRecord(std::string_view json, google::protobuf::Message* record);
// Returns nullopt unless the value is a valid rule that a member would have written under this key.
std::optional<v1::Rule> DecodeRule(std::string_view key, std::string_view value);
std::optional<v1::Schema> DecodeSchema(std::string_view key, std::string_view value);  // The same.
// Decodes the value of a rollout's key, whose mod_revision is `mod_revision`. A record cannot
// contain the revision that writes it, so the revision of a commit or a revert is filled in from
// `mod_revision`. Returns nullopt if the value is not a valid record.
std::optional<v1::Rollout> DecodeRollout(std::string_view value, int64_t mod_revision);

// Returns true while clients try the change, or while it is committed but may still be reverted.
inline bool IsInProgress(const v1::Rollout& rollout) {
  return rollout.state() == v1::Rollout::TRYING || rollout.state() == v1::Rollout::WATCHING;
}
// Returns a name for messages, such as "rollout 47 of ann".
std::string NameOfRollout(const v1::Rollout& rollout);

// Maps each changed key to its new value, or to nullopt if the key is deleted.
using ChangeSet = std::map<std::string, std::optional<std::string>, std::less<>>;
// Returns the stored form of one change: "+" and the new value, or "-" for a deletion.
std::string EncodeChangeSetEntry(const std::optional<std::string>& value);

// Calls the Range method of a store's view or writer. It does not own its callable, so pass
// RangesOf(store) directly as an argument instead of keeping a RangeReader variable. `store` must
// outlive the result of RangesOf.
using RangeReader =
    absl::FunctionRef<absl::Status(const storage::RangeOptions&, storage::RangeResult*)>;
template <class Store>
auto RangesOf(const Store& store) {
  return [&store](const storage::RangeOptions& options, storage::RangeResult* result) {
    return store.Range(options, result);
  };
}

// Reads the changes of the rollout with the id `rollout`. Returns an error if the disk read fails.
absl::StatusOr<ChangeSet> ReadChangeSet(RangeReader read, int64_t rollout);

// The current rules, by staged prefix, and the schemas. One staged prefix never contains another.
class RuleTable {
 public:
  using Rules = std::map<std::string, v1::Rule, std::less<>>;

  // Schemas that `known`, a table of the same store, already has are not parsed again. Returns an
  // error if the disk read fails.
  static absl::StatusOr<RuleTable> Read(RangeReader read, const SchemaRules* known = nullptr);

  // Returns the first rule that applies to any of the keys, or null if there is none.
  const v1::Rule* Find(const storage::KeySpan& keys) const;
  const Rules& rules() const { return rules_; }
  const std::shared_ptr<const SchemaRules>& schemas() const { return schemas_; }  // Null if none.

 private:
  Rules rules_;
  std::shared_ptr<const SchemaRules> schemas_;
};

// Returns FailedPrecondition if a client has stored a key where rules and rollouts are kept. Call
// it before raising the cluster version for staged rollouts.
absl::Status CheckNoForeignKeys(const storage::MvccStore::View& view);

}  // namespace holdfast::server
