// Reads and writes the account records in the cluster, for one write of Accounts or one command of
// `holdfastctl accounts`. It is not thread-safe.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "holdfast/client.h"

namespace holdfast::internal {

// Many records are written in transactions of about this many operations. A member allows 128.
inline constexpr size_t kWritesPerTxn = 100;

// The result points into `entry`.
EntryView ViewOfEntry(const Entry& entry);
// Returns a compare that holds while `entry` is unchanged. If only its key is set, the compare
// requires the key to be absent.
Compare CompareUnchanged(const EntryView& entry);

class AccountStore {
 public:
  struct Options {
    std::string prefix;
    int64_t now = 0;  // In Unix seconds.
    // The consistency of every read, and the deadline of every read and write.
    ReadOptions read = ReadOptions::Linearizable();
    std::string why = {};  // The reason that the history records for every write.
    // All writes of an operator are pushes, and each has the whole deadline. A service's write is a
    // push only if it may revoke access, so that sign-ups cannot use up the reserve of a full
    // store.
    bool is_operator = false;
    const Mirror* mirror = nullptr;  // If it is not null, it saves scans of the cluster.
  };
  enum class Effect : uint8_t {
    kAdds,       // It takes no access away.
    kMayRevoke,  // It must take effect at once, even under a staged prefix (Rollout S12).
    kAccepted,   // It also passes the guards of the prefix, whatever its shape (Limits L4).
  };

  AccountStore(Client* client, Options options);

  const std::string& prefix() const { return options_.prefix; }
  int64_t now() const { return options_.now; }

  // Reads `key`. The first returns nullopt if it does not exist, and the second NOT_FOUND.
  absl::StatusOr<std::optional<Entry>> Find(const std::string& key);
  absl::StatusOr<Entry> Fetch(const std::string& key);
  // Calls `visit` for each key under `prefix`, all at one revision. That is no older than the last
  // key that was read.
  absl::Status ForEachEntry(const std::string& prefix,
                            absl::FunctionRef<void(const EntryView&)> visit);
  // Returns the operations that delete the record at `key` and write its tombstone (Accounts U4).
  std::vector<Op> RemovalOps(const std::string& key) const;
  // Commits `txn`, unless it would write a record that services consider invalid. Returns ABORTED
  // if a compare fails.
  absl::Status Commit(const Txn& txn, Effect effect = Effect::kMayRevoke);
  // Returns true once after a compare has failed.
  bool TakeConflict();

  // Calls `attempt`, which returns a Status or a StatusOr, until it ends without a conflict.
  template <class Attempt>
  auto RepeatOnConflict(Attempt attempt) {
    for (int count = 1;; ++count) {
      auto result = attempt();
      if (!TakeConflict() || count == kAttemptsMax) return result;
    }
  }

  // What has been committed so far, and its last revision.
  const std::vector<Op>& written() const { return written_; }
  uint64_t written_revision() const { return written_revision_; }
  bool is_stale() const { return is_stale_; }  // Whether a scan returned data that may be stale.

 private:
  // Each conflict means that another writer of the same user has succeeded.
  static constexpr int kAttemptsMax = 100;

  absl::Duration TimeLeft() const;
  absl::Status Reported(const absl::Status& status) const;

  Client& client_;
  const Options options_;
  const std::chrono::steady_clock::time_point began_ = std::chrono::steady_clock::now();
  Token last_read_;
  std::vector<Op> written_;
  uint64_t written_revision_ = 0;
  bool has_conflict_ = false;
  bool is_stale_ = false;
};

}  // namespace holdfast::internal
