// The log of one cache file (docs/internals/disk-cache.md, "The log"). It begins with its base,
// which describes the data of the cache file. Each step leads to later data, and carries the claim
// for that data.
//
// Every record says to which data it applies, and all readers ignore one that has come too late.
// Any process may therefore append at any time, and then reads what has become of its record.
// Only one thread at a time may use a ChangeLog.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/disk/cache_directory.h"
#include "client/disk/cached_state.h"
#include "client/disk/changed_keys.h"
#include "client/disk/log_file.h"

namespace holdfast::internal {

class ChangeLog {
 public:
  struct Step {
    uint64_t offset = 0;
    // The step also removes each record of a later revision than this, unless it lists the key.
    uint64_t keeps_up_to = ChangedKeys::kNoRevision;
    bool is_good = false;
  };

  // Reads the base of the log `number`. Returns NotFound if the file or its base is missing.
  static absl::StatusOr<ChangeLog> Open(const CachePlace& place, uint64_t number);
  // Gives the log `base.id.number` this base, unless another process has been faster.
  static absl::Status Create(const CachePlace& place, const CachedState& base, bool continues);

  // Returns true if the base has the data of `before`, and then takes over what it does not store.
  // Call it before ReadOn.
  bool Continue(const CachedState& before);
  // Reads what was appended since the last call, but no step after `last_step`.
  absl::Status ReadOn(uint32_t last_step = kAllSteps);

  // These describe what ReadOn has found.
  const CachedState& state() const { return state_; }
  bool HasBase(const protocol::StoreId& store, const protocol::RecordDigest& digest) const {
    return base_store_ == store && base_digest_ == digest;
  }
  // Returns true if the base was the newest data of the log before, when it was written.
  bool continues() const { return continues_; }
  const std::vector<Step>& steps() const { return steps_; }  // The base is step 0.
  // Returns the number of the log that continues this one, or 0 while this one takes steps.
  uint64_t next() const { return next_; }
  // Returns true if a record is missing that was synced.
  bool is_damaged() const { return is_damaged_; }
  uint64_t bytes() const { return offset_; }
  // These count the steps and withdrawals: all of them, and those that are known to be synced.
  uint32_t changes() const { return changes_; }
  uint32_t synced_changes() const { return synced_changes_; }
  // Returns when the log was last synced or created, by the BOOTTIME of the process that did it.
  int64_t synced_at_ns() const { return synced_at_ns_; }
  // Visits each changed key with its new record, which is null for a deletion.
  using Visitor = absl::FunctionRef<void(uint32_t step, std::string_view key, const EntryView*)>;
  absl::Status VisitChanges(Visitor visit) const;
  // Returns true if `update` has withdrawals, or a `may_revoke`, that state() lacks.
  bool LacksWithdrawalsOf(const CacheUpdate& update) const;

  // Returns the record that leads to `update`, or nullopt if that is larger than `bytes_max`. If
  // `changed` is null, it has only what LacksWithdrawalsOf is about.
  std::optional<std::string> EncodeStep(const CacheUpdate& update, const StoredClaim& claim,
                                        const ChangedKeys* changed, uint64_t bytes_max) const;
  // The same for a step that replaces all records, and thus needs no changed keys.
  std::optional<std::string> EncodeWholeStep(const CacheUpdate& update, const StoredClaim& claim,
                                             ChangedKeys::Order order, uint64_t bytes_max) const;
  // These do not sync, and do not change what the other methods return.
  absl::Status Append(std::string_view step) const { return file_.Append(tag_, step); }
  absl::Status RenewClaim(const StoredClaim& claim) const;
  absl::Status MarkGood(const CachedId& id) const;
  absl::Status NoteSynced(uint32_t changes, int64_t now_ns,
                          const std::vector<SnapshotSummary>& held_before) const;
  absl::Status End(uint64_t next) const;

  LogFile& file() { return file_; }

 private:
  // A claim that only other claims follow.
  struct ClaimSlot {
    uint64_t offset = 0;
    size_t bytes = 0;
    uint64_t sequence = 0;
  };

  explicit ChangeLog(LogFile file) : file_(std::move(file)) {}
  CachedState DataOfStep(const CacheUpdate& update, const StoredClaim& claim) const;
  void TakeStep(ByteDecoder& in, uint64_t offset, uint32_t last_step);
  void TakeClaim(ByteDecoder& in, ClaimSlot slot);
  void TakeSync(ByteDecoder& in);

  LogFile file_;
  uint64_t tag_ = 0;
  uint64_t offset_ = 0;  // Behind the last record that is not a claim.
  protocol::StoreId base_store_;
  protocol::RecordDigest base_digest_;
  CachedState state_;
  std::vector<Step> steps_;
  std::vector<ClaimSlot> claim_slots_;
  uint64_t claim_sequence_ = 0;  // Of `state_.renewed`.
  uint32_t changes_ = 0;
  uint32_t synced_changes_ = 0;
  int64_t synced_at_ns_ = 0;
  uint64_t next_ = 0;
  bool continues_ = false;
  bool is_past_last_step_ = false;
  bool is_damaged_ = false;
};

}  // namespace holdfast::internal
