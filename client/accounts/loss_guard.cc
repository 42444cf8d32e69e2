#include "client/accounts/loss_guard.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/versions/version_store.h"
#include "holdfast/account_records.h"
#include "holdfast/policy.h"

namespace holdfast::internal {
namespace {

// The change to one folder of the prefix: either the users or the API keys.
template <class Record>
struct FolderChange {
  std::string_view prefix;
  const MirrorSnapshot& before;
  const MirrorSnapshot& after;
  const ApprovedChanges& approved_changes;
  std::string folder;
  double share;
  std::vector<EntryView> touched = {};  // The changed records, in their old state.

  // Returns true if losing `lost` records exceeds the limit. It counts the existing records only as
  // far as necessary.
  bool TooMany(size_t lost) const {
    size_t had = std::ranges::count_if(approved_changes, [this](const auto& one) {
      return one.first.starts_with(folder) && one.second.bytes.has_value();
    });
    const auto exceeds = [&] {
      return static_cast<double>(lost) > share * static_cast<double>(had);
    };
    before.Scan(folder, [&](const EntryView& entry) {
      if (!approved_changes.contains(entry.key)) ++had;
      return exceeds();
    });
    const bool everybody = std::is_same_v<Record, accounts::User> && lost == had && had > 1;
    return (everybody || had >= Policy::kDeleteGuardFloor) && exceeds();
  }

  // Returns true if enough of the `approved` number of records are still valid. This is checked
  // because a service that was down may see an approval and a later accident as one update.
  bool Approved(int64_t approved) const {
    const double needed = (1 - share) * static_cast<double>(approved);
    double valid = 0;
    after.Scan(folder, [&](const EntryView& entry) {
      if (accounts::Parse<Record>(entry).ok()) ++valid;
      return valid < needed;
    });
    return valid >= needed;
  }

  // Returns the reason for rejecting the change, or an empty string if it is acceptable. `missed`
  // returns whether the deletion of a record counts as a loss.
  std::string RejectionReason(std::optional<int64_t> approved,
                              absl::FunctionRef<bool(const EntryView&)> missed) const {
    if (!TooMany(touched.size()) || (approved.has_value() && Approved(*approved))) return "";
    absl::Status damage;
    int64_t intentional = 0;
    const auto lost = std::ranges::count_if(touched, [&](const EntryView& was) {
      const std::optional<EntryView> is = after.Find(was.key);
      if (!is.has_value()) {
        if (!missed(was)) return false;
        if (RemovedOnPurpose(prefix, was.key, before, after)) ++intentional;
        return true;
      }
      const absl::Status status = accounts::Parse<Record>(*is).status();
      damage.Update(status);
      return !status.ok();
    });
    // Intentional removals count if there are other losses too. Otherwise, locking out one of the
    // lost users could lift the rejection.
    if (lost == intentional || !TooMany(lost)) return "";
    return fmt::format(
        "{} records of \"{}\" were deleted{}", lost, folder,
        damage.ok() ? "" : fmt::format(" or are invalid ({})", base::Message(damage)));
  }
};

// Returns the approval that arrived with this update, if any. An older one refers to another
// update.
std::optional<accounts::Approval> NewApproval(const std::string& key, const MirrorSnapshot& before,
                                              const MirrorSnapshot& after) {
  const std::optional<EntryView> was = before.Find(key);
  const std::optional<EntryView> is = after.Find(key);
  if (!is.has_value()) return std::nullopt;
  const auto approval = accounts::Parse<accounts::Approval>(*is);
  if (!approval.ok()) return std::nullopt;
  if (!was.has_value()) return *approval;
  const auto last = accounts::Parse<accounts::Approval>(*was).value_or(accounts::Approval());
  // Compare the dates first, because a cluster that was bootstrapped again restarts its revisions.
  const bool later =
      std::pair(approval->at, is->mod_revision) > std::pair(last.at, was->mod_revision);
  return later ? std::optional(*approval) : std::nullopt;
}

}  // namespace

bool RemovedOnPurpose(std::string_view prefix, std::string_view key, const MirrorSnapshot& before,
                      const MirrorSnapshot& after) {
  if (after.size() == 0) return false;
  const std::string tombstone = accounts::RemovalPath(prefix, key);
  const std::optional<EntryView> is = after.Find(tombstone);
  return is.has_value() &&
         is->mod_revision != before.Find(tombstone).value_or(EntryView()).mod_revision;
}

bool IsDeliberateChange(std::string_view prefix, std::string_view key, const MirrorSnapshot& before,
                        const MirrorSnapshot& after) {
  if (RemovedOnPurpose(prefix, key, before, after)) return true;
  const std::optional<EntryView> is = after.Find(key);
  if (!is.has_value()) return false;
  if (key.starts_with(accounts::UserPath(prefix, "")))
    return accounts::Parse<accounts::User>(*is).ok();
  if (key.starts_with(accounts::ApiKeyPath(prefix, "")))
    return accounts::Parse<accounts::ApiKey>(*is).ok();
  return accounts::Parse<accounts::Signer>(*is).ok();
}

absl::Status CheckSigningLosses(const MirrorSnapshot& before, const MirrorSnapshot& after,
                                const ApprovedChanges& approved_changes) {
  if (after.size() > 0 || CountKeysWith(before, approved_changes) == 0) return absl::OkStatus();
  return absl::FailedPreconditionError(
      "all private keys were deleted: restore them, or create a new one with `holdfastctl accounts "
      "signer`");
}

absl::Status CheckAccountLosses(std::string_view prefix, double share, const MirrorSnapshot& before,
                                const MirrorSnapshot& after,
                                const ApprovedChanges& approved_changes) {
  if (share >= 1) return absl::OkStatus();
  FolderChange<accounts::User> users{
      prefix, before, after, approved_changes, accounts::UserPath(prefix, ""), share};
  FolderChange<accounts::ApiKey> keys{
      prefix, before, after, approved_changes, accounts::ApiKeyPath(prefix, ""), share};
  const auto touch = [&](const EntryView& was) {
    if (was.key.starts_with(users.folder)) users.touched.push_back(was);
    if (was.key.starts_with(keys.folder)) keys.touched.push_back(was);
  };
  VersionStore::Diff(
      before, after, SIZE_MAX,
      [&](std::string_view key, const EntryView* was, const EntryView* is) {
        if (was == nullptr || (is != nullptr && is->value == was->value &&
                               is->lease == was->lease && is->expires == was->expires))
          return;
        if (!approved_changes.contains(key)) touch(*was);
      });
  for (const auto& [key, change] : approved_changes) {
    const std::optional<EntryView> is = after.Find(key);
    if (!change.bytes.has_value() || (is.has_value() && is->mod_revision <= change.revision))
      continue;
    // The value at the time of the approval is not kept, so use the served record instead, if there
    // is one.
    touch(before.Find(key).value_or(EntryView{.key = key}));
  }
  const auto approval = NewApproval(accounts::ApprovalPath(prefix), before, after);
  std::string why = users.RejectionReason(approval ? std::optional(approval->users) : std::nullopt,
                                          [](const EntryView&) { return true; });
  // API keys that are removed with their user are not counted, however many they are.
  const auto user_stays = [&](const EntryView& was) {
    const auto key = accounts::Parse<accounts::ApiKey>(was);
    return key.ok() && after.Find(users.folder + key->user).has_value();
  };
  if (why.empty())
    why = keys.RejectionReason(approval ? std::optional(approval->keys) : std::nullopt, user_stays);
  if (why.empty() && after.size() == 0 && CountKeysWith(before, approved_changes) > 1)
    why = "all records were deleted";
  if (why.empty()) return absl::OkStatus();
  return absl::FailedPreconditionError(
      fmt::format("{} (hold_if_deletes is {}). Restore them. If intended: `holdfastctl accounts "
                  "approve --prefix {}`",
                  why, share, prefix));
}

}  // namespace holdfast::internal
