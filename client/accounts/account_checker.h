// Verifies passwords, API keys and login sessions against a mirror of the accounts, and issues
// login sessions. AccountSnapshot decides what a verified credential allows. The results are those
// of holdfast/accounts.h. This class is thread-safe, and also safe in a forked child.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "client/accounts/account_snapshot.h"
#include "client/accounts/verification_cache.h"
#include "client/disk/last_good.h"
#include "client/mirror/mirror_impl.h"
#include "holdfast/accounts.h"

namespace holdfast::internal {

enum class CredentialKind : uint8_t { kPassword, kApiKey, kSession };

struct Credential {
  CredentialKind kind = CredentialKind::kPassword;
  std::string_view secret = {};
  std::string_view name = {};  // Only a password has one.
};

// What one credential's check carries from its first attempt to its second (Accounts U11).
struct CheckProgress {
  // Set if the last attempt ended in a refusal that newer records could end. It is the first
  // confirmation that would bring those.
  std::optional<Confirmations::Id> confirmation = std::nullopt;
  // The hash that the password was last compared with, which is empty for a user without one.
  std::optional<std::string> hash = std::nullopt;
  bool matches_hash = false;
};

class AccountChecker {
 public:
  // `keys` is the mirror of the signing prefix, or the reason why there is none.
  AccountChecker(const MirrorImpl* records, absl::StatusOr<MirrorImpl*> keys);

  const MirrorImpl& mirror() const { return *mirror_; }
  absl::Time Now() const { return machine_.wall().now; }

  // Makes one attempt, and never waits for the network.
  absl::StatusOr<Identity> Attempt(const Credential& credential, CheckProgress& progress);
  // Makes the second attempt. `awaited` is the confirmation that has ended since the first, if any.
  absl::StatusOr<Identity> AttemptAgain(const Credential& credential, CheckProgress& progress,
                                        std::optional<Confirmations::Id> awaited);
  // Makes both attempts if it needs them, and blocks in between.
  absl::StatusOr<Identity> Check(const Credential& credential, CheckProgress& progress);

  absl::StatusOr<std::string> IssueSession(const Identity& who, absl::Duration life);

 private:
  // The data that one attempt works on.
  struct View {
    AccountSnapshot snapshot;
    std::optional<RejectedRecords> rejected;
    bool clock_synchronized = false;
    int64_t boot_ns = 0;

    AccountSnapshot WithRejectedUpdate() const;
  };

  absl::Status MentionRejectedUpdate(const absl::Status& status) const;
  WallReading ReadWall(int64_t boot_ns);
  absl::StatusOr<View> CurrentView();
  absl::StatusOr<Identity> CheckPassword(const View& view, const Credential& given,
                                         CheckProgress& progress);
  absl::StatusOr<Identity> CheckApiKey(const View& view, std::string_view key) const;
  absl::StatusOr<Identity> CheckSession(const View& view, std::string_view token);
  absl::StatusOr<Identity> Admit(const View& view, AccountGrant grant,
                                 const absl::StatusOr<CredentialRecords>& credential) const;

  const MirrorImpl* const mirror_;
  const absl::StatusOr<MirrorImpl*> signing_;
  const Surroundings machine_;
  const bool has_real_clock_;
  const uint64_t id_;
  std::atomic<bool> is_synchronized_ = false;
  std::atomic<int64_t> synchronized_until_ns_ = 0;
  // These are separate caches, so that many login sessions cannot evict a password, which is 500
  // times as expensive to check.
  VerificationCache passwords_;
  VerificationCache signatures_;
  RecordMemos memos_;
  ParseMemo<std::string> headers_;
  ParseMemo<AccountGrant> claims_;
};

}  // namespace holdfast::internal
